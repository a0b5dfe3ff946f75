/** The follower's side of replication (Raft paper 5.3). It acknowledges only durable entries that match the leader. */
import { readConfiguration } from './configuration.js';
import { sendWhenDurable } from './durability.js';
import { advanceCommit, appendBatch, truncateLog } from './entries.js';
import {
  decodeEntryBatch,
  type EntryBatch,
  EntryBatchError,
  lastIndexOf,
  retainBatch,
  sliceBatch,
} from './entry-batch.js';
import { checkRepairComplete, requestRepairTarget } from './repair.js';
import { becomeFollower, type RaftState, resetElectionTimer, send } from './state.js';
import { type AppendReply, type AppendRequest, InvariantError, invariant, type NodeId } from './types.js';

export function onLeaderContact(s: RaftState, from: NodeId, term: number): void {
  const knownLeader = term === s.term ? s.leader : '';
  if (knownLeader !== '' && knownLeader !== from)
    throw new InvariantError(`two leaders in term ${term}: ${knownLeader} and ${from}`);
  if (term > s.term || s.leader !== from) becomeFollower(s, term, from, `${from} leads term ${term}`);
  else {
    s.leaderContactAt = s.now;
    resetElectionTimer(s);
  }
  s.electionAttempts = 0;
}

/** @throws EntryBatchError if an entry batch is malformed. Nothing changes, and the caller must close the link. */
export function onAppend(s: RaftState, from: NodeId, message: AppendRequest): void {
  if (message.term < s.term) {
    // Reply only once the current term is durable, or the sender would enter a term that cannot elect a leader yet.
    sendWhenDurable(s, from, makeReply(s, true, message.previousIndex, 0, 0));
    return;
  }
  const batches = decodeBatches(s, message);
  onLeaderContact(s, from, message.term);
  // Also a rejected append shows how far behind this replica is.
  s.knownCommit = Math.max(s.knownCommit, message.commit);
  const { start } = s.log;
  // Entries up to the log's start are committed, so they match the leader's without a check.
  if (message.previousIndex >= start.index && s.log.termAt(message.previousIndex) !== message.previousTerm) {
    const hint = s.log.lastPossibleMatch(message.previousIndex, message.previousTerm);
    send(s, from, makeReply(s, true, message.previousIndex, hint, s.log.termAt(hint) ?? 0));
    return;
  }
  for (const batch of batches) mergeBatch(s, batch);
  const lastBatch = batches.at(-1);
  // Only the entries that this append covers are verified. The rest of the log may still differ from the leader's.
  const verified = Math.max(start.index, lastBatch === undefined ? message.previousIndex : lastIndexOf(lastBatch));
  s.leaderMatchIndex = Math.max(s.leaderMatchIndex, verified);
  advanceCommit(s, Math.min(message.commit, verified));
  s.owesAckToLeader = true;
  if (s.log.durable >= s.leaderMatchIndex) acknowledgeEntries(s);
  requestRepairTarget(s);
  checkRepairComplete(s);
}

/** If an acknowledgement is owed, sends the leader the highest durable, verified index. Called after each write. */
export function acknowledgeEntries(s: RaftState): void {
  if (!s.owesAckToLeader || s.leader === '') return;
  const match = Math.min(s.log.durable, s.leaderMatchIndex);
  if (match === s.leaderMatchIndex) s.owesAckToLeader = false;
  sendWhenDurable(s, s.leader, makeReply(s, false, match, 0, 0));
}

function makeReply(s: RaftState, rejected: boolean, match: number, hintIndex: number, hintTerm: number): AppendReply {
  const { group, term } = s;
  const repairing = s.repair !== null;
  return { kind: 'append_reply', group, term, rejected, match, hintIndex, hintTerm, repairing };
}

function decodeBatches(s: RaftState, message: AppendRequest): EntryBatch[] {
  let next = message.previousIndex + 1;
  let term = message.previousTerm;
  return message.runs.map((bytes) => {
    const batch = decodeEntryBatch(bytes);
    if (batch.group !== s.group || batch.first !== next || batch.term < term || batch.term > message.term)
      throw new EntryBatchError(
        `an entry batch (Raft group ${batch.group}, first index ${batch.first}, term ${batch.term}) cannot follow entry ${next - 1} of term ${term}`,
      );
    readConfiguration(batch);
    next = lastIndexOf(batch) + 1;
    term = batch.term;
    return batch;
  });
}

// Appends the batch's new entries. Only a conflict removes entries, so reordered appends are harmless (paper 5.3).
function mergeBatch(s: RaftState, batch: EntryBatch): void {
  const { start } = s.log;
  const last = lastIndexOf(batch);
  if (batch.first <= start.index && start.index <= last)
    invariant(
      batch.term === start.term,
      `entry ${start.index} was applied with term ${start.term}, but the leader sent it with term ${batch.term}`,
    );
  let index = Math.max(batch.first, start.index + 1);
  while (index <= last) {
    const existing = s.log.batchAt(index);
    if (existing === undefined || existing.term !== batch.term) break;
    index = lastIndexOf(existing) + 1;
  }
  if (index > last) return;
  if (index <= s.log.last) truncateLog(s, index);
  const suffix = sliceBatch(batch, index, last);
  appendBatch(s, suffix === batch ? retainBatch(batch, s.group) : suffix);
}

/** The follower's side of replication: paper 5.3. What a follower acknowledges is durable, and equal to the leader's log. */
import { configurationIn } from './configuration.js';
import { sendDurably } from './durability.js';
import { advanceCommit, append, truncate } from './entries.js';
import { askForTarget, settleRepair } from './repair.js';
import { decodeRun, keptRun, lastOf, type Run, RunError, sliceRun } from './run.js';
import { armElection, follow, type State, send } from './state.js';
import { type Append, type AppendReply, invariant, type NodeId } from './types.js';

/** This replica has heard from the leader of `term`. */
export function heardLeader(s: State, from: NodeId, term: number): void {
  const known = term === s.term ? s.leader : '';
  invariant(known === '' || known === from, `two leaders in term ${term}: ${known} and ${from}`);
  if (term > s.term || s.leader !== from) follow(s, term, from, `${from} leads term ${term}`);
  else {
    s.contactAt = s.now;
    armElection(s);
  }
  s.attempts = 0;
}

/** Appends entries from the leader. @throws RunError when a run is malformed: nothing has changed then, and the link has to be closed */
export function onAppend(s: State, from: NodeId, message: Append): void {
  if (message.term < s.term) {
    // The answer waits until this term is durable: otherwise the sender would enter a term in which nobody can be elected yet.
    sendDurably(s, from, reply(s, true, message.previousIndex, 0, 0));
    return;
  }
  const runs = decode(s, message);
  heardLeader(s, from, message.term);
  const { start } = s.log;
  // Entries up to the start are known to be committed, so this leader has the same ones.
  if (message.previousIndex >= start.index && s.log.termAt(message.previousIndex) !== message.previousTerm) {
    const hint = s.log.lastAtOrBelow(message.previousIndex, message.previousTerm);
    send(s, from, reply(s, true, message.previousIndex, hint, s.log.termAt(hint) ?? 0));
    return;
  }
  for (const run of runs) merge(s, run);
  const last = runs.at(-1);
  // Only entries that this message verified count: the rest of the log may still differ from the leader's.
  const verified = Math.max(start.index, last === undefined ? message.previousIndex : lastOf(last));
  s.verified = Math.max(s.verified, verified);
  s.told = Math.max(s.told, message.commit);
  advanceCommit(s, Math.min(message.commit, verified));
  s.ackOwed = true;
  if (s.log.durable >= s.verified) acknowledge(s);
  askForTarget(s);
  settleRepair(s);
}

/** Tells the leader up to which of its entries this log is durable, if an answer is owed. Called after every save. */
export function acknowledge(s: State): void {
  if (!s.ackOwed || s.leader === '') return;
  const match = Math.min(s.log.durable, s.verified);
  if (match === s.verified) s.ackOwed = false;
  sendDurably(s, s.leader, reply(s, false, match, 0, 0));
}

function reply(s: State, rejected: boolean, match: number, hintIndex: number, hintTerm: number): AppendReply {
  const { group, term } = s;
  const repairing = s.repair !== null;
  return { kind: 'append_reply', group, term, rejected, match, hintIndex, hintTerm, repairing };
}

function decode(s: State, message: Append): Run[] {
  let next = message.previousIndex + 1;
  let term = message.previousTerm;
  return message.runs.map((bytes) => {
    const run = decodeRun(bytes);
    if (run.group !== s.group || run.first !== next || run.term < term || run.term > message.term)
      throw new RunError(
        `an entry batch (Raft group ${run.group}, first index ${run.first}, term ${run.term}) cannot follow entry ${next - 1} of term ${term}`,
      );
    configurationIn(run);
    next = lastOf(run) + 1;
    term = run.term;
    return run;
  });
}

// Entries that are here already stay, whatever the order of messages: only a conflict removes entries (paper 5.3). Purged entries are skipped.
function merge(s: State, run: Run): void {
  const { start } = s.log;
  const last = lastOf(run);
  if (run.first <= start.index && start.index <= last)
    invariant(
      run.term === start.term,
      `entry ${start.index} was applied with term ${start.term}, but the leader sent it with term ${run.term}`,
    );
  let index = Math.max(run.first, start.index + 1);
  while (index <= last) {
    const present = s.log.runAt(index);
    if (present === undefined || present.term !== run.term) break;
    index = lastOf(present) + 1;
  }
  if (index > last) return;
  if (index <= s.log.last) truncate(s, index);
  const rest = sliceRun(run, index, last);
  append(s, rest === run ? keptRun(run) : rest);
}

/** The leader's side of replication (Raft paper 5.3, 5.4.2). It writes its own log in parallel (thesis 10.2.1). */
import { advanceCommit, appendBatch } from './entries.js';
import { type EntryBatch, encodeEntryBatch } from './entry-batch.js';
import type { FollowerProgress } from './progress.js';
import { quorumValue } from './quorum.js';
import { activeConfiguration, becomeFollower, clusterTime, configurationOf, type RaftState, send } from './state.js';
import { type AppendReply, CONFIGURATION_ENTRY, InvariantError, type NodeId, type Proposal } from './types.js';

/** Each Raft group is guaranteed 1/64 of a link's flow control window, regardless of other groups' traffic. */
const GROUP_SHARES_PER_WINDOW = 64;

/** Appends entries to the leader's log, split into entry batches of limited size. Returns the first entry's index. */
export function appendAsLeader(s: RaftState, entries: readonly Proposal[]): number {
  const first = s.log.last + 1;
  const time = clusterTime(s);
  let from = 0;
  while (from < entries.length) {
    const to = findBatchEnd(entries, from, s.settings.run_bytes_max);
    const batch = encodeEntryBatch(s.group, s.term, s.log.last + 1, time, entries.slice(from, to));
    s.uncommittedBytes += batch.size;
    appendBatch(s, batch);
    from = to;
  }
  return first;
}

/**
 * Sends a follower its missing entries, within the flow control limits. A voter must not learn of its removal before
 * the commit: it would stop campaigning while its log may be needed to elect a leader (thesis 4.2.2, figure 4.6).
 */
export function replicate(s: RaftState, to: NodeId): void {
  const progress = s.progress.get(to);
  if (progress === undefined || s.now < (progress.deferredUntil ?? s.now)) return;
  progress.deferredUntil = null;
  if (progress.isLeaving && s.commit < activeConfiguration(s).index) return;
  const { appends_in_flight_max, append_bytes_in_flight_max, append_bytes_max, append_runs_max } = s.settings;
  while (
    progress.next <= s.log.last &&
    progress.canSend(appends_in_flight_max, append_bytes_in_flight_max) &&
    hasLinkCapacity(s, to, progress)
  ) {
    if (progress.next < s.log.first) {
      sendProbe(s, to, progress.next);
      return;
    }
    const slice = s.log.slice(progress.next, append_bytes_max, append_runs_max);
    if (slice.batchesToLoad.length > 0) {
      progress.isLoading = true;
      for (const batch of slice.batchesToLoad) requestLoad(s, batch);
      return;
    }
    sendAppend(s, to, progress.next, slice.batches);
    progress.onSent(slice.last, slice.bytes, s.now);
  }
}

/**
 * All Raft groups share one flow control window per link. Each group can exceed it by one append, because only an
 * acknowledgement resumes its sending. Entries within the group's share, such as a lock's, never wait for their turn.
 */
function hasLinkCapacity(s: RaftState, to: NodeId, progress: FollowerProgress): boolean {
  const { append_bytes_in_flight_max: window, append_runs_max } = s.settings;
  const share = window / GROUP_SHARES_PER_WINDOW;
  // This call also registers the group as a sender on the link.
  const isWindowOpen = s.bytesInFlightTo(to) < window;
  if (progress.bytesInFlight > share) return isWindowOpen;
  if (isWindowOpen || s.takeLinkTurn(to) || progress.next < s.log.first) return true;
  const { last, bytes } = s.log.slice(progress.next, share, append_runs_max);
  return last === s.log.last && bytes <= share;
}

/** Sends a member its entries immediately, including those that thrifty replication has deferred. */
export function replicateNow(s: RaftState, to: NodeId): void {
  const progress = s.progress.get(to);
  if (progress === undefined) return;
  progress.deferredUntil = null;
  replicate(s, to);
}

export function replicateAll(s: RaftState): void {
  for (const id of s.progress.keys()) replicate(s, id);
}

/** Caches an entry batch that was read from disk, and resumes the followers that were waiting for a read. */
export function onBatchLoaded(s: RaftState, batch: EntryBatch, bytes: Buffer): void {
  s.loadingBatches.delete(batch);
  s.log.load(batch, bytes);
  for (const [id, progress] of s.progress) {
    if (!progress.isLoading) continue;
    progress.isLoading = false;
    replicate(s, id);
  }
}

/**
 * Searches for a follower's match index with one append from `next` on, which can be empty. If `next` is compacted,
 * probes at the log's first entry, because the follower may have advanced through another leader or a snapshot.
 */
export function sendProbe(s: RaftState, to: NodeId, next: number): void {
  const progress = s.progress.get(to);
  if (progress === undefined) return;
  progress.becomeProbe(Math.max(next, s.log.first));
  if (!progress.isConnected) return;
  if (progress.next <= s.log.last) replicate(s, to);
  else {
    sendAppend(s, to, progress.next, []);
    progress.onSent(progress.next - 1, 0, s.now);
  }
}

/**
 * Sends an empty append after the appends in flight, if there are any. A follower that lacks them rejects it. A
 * follower that is still writing them to a slow disk does not have to receive them again.
 */
export function tryQueryInFlight(s: RaftState, to: NodeId, progress: FollowerProgress): boolean {
  if (progress.state !== 'replicate' || progress.appendsInFlight === 0 || progress.next < s.log.first) return false;
  sendAppend(s, to, progress.next, []);
  progress.awaitingReplySince = s.now;
  return true;
}

/** Returns true if the follower's match index has advanced. */
export function onAppendReply(s: RaftState, from: NodeId, reply: AppendReply): boolean {
  if (reply.term > s.term) {
    becomeFollower(s, reply.term, '', `${from} is in term ${reply.term}`);
    return false;
  }
  const progress = s.progress.get(from);
  // A reply from an earlier term does not refer to this leader's log.
  if (s.role !== 'leader' || reply.term !== s.term || progress === undefined) return false;
  progress.isRepairing = reply.repairing;
  if (reply.rejected) {
    onRejection(s, from, progress, reply);
    return false;
  }
  if (reply.match > s.log.last)
    throw new InvariantError(
      `${from} acknowledged entry ${reply.match}, but the leader's log ends at entry ${s.log.last}`,
    );
  const hasAdvanced = progress.onAcknowledged(reply.match, s.now);
  if (hasAdvanced) {
    commitQuorumIndex(s);
    if (progress.isLeaving && progress.match >= activeConfiguration(s).index) s.progress.delete(from);
  }
  replicate(s, from);
  return hasAdvanced;
}

/** Commits the highest index that is durable on a quorum, if its entry is of the current term (paper, figure 8). */
export function commitQuorumIndex(s: RaftState): void {
  if (s.role !== 'leader') return;
  const index = quorumValue(configurationOf(s), (id) =>
    id === s.self ? s.log.durable : (s.progress.get(id)?.match ?? 0),
  );
  if (index > s.commit && s.log.termAt(index) === s.term) {
    const wasChangePending = s.commit < activeConfiguration(s).index;
    advanceCommit(s, index);
    if (!wasChangePending || s.commit < activeConfiguration(s).index) return;
    // The configuration is now committed, so removed members can learn of their removal.
    replicateAll(s);
    s.out.hasStateChanged = true;
  }
}

function onRejection(s: RaftState, from: NodeId, progress: FollowerProgress, reply: AppendReply): void {
  // A member under repair can reject entries that it once acknowledged, which invalidates its match index.
  if (reply.repairing && reply.match <= progress.match) progress.resetMatch();
  if (progress.isStaleRejection(reply.match)) return;
  const possibleMatch = s.log.lastPossibleMatch(Math.min(reply.hintIndex, reply.match), reply.hintTerm);
  if (possibleMatch >= s.log.start.index) sendProbe(s, from, possibleMatch + 1);
  else if (progress.isLeaving) s.progress.delete(from);
  else {
    progress.becomeSnapshot(s.log.first);
    s.out.snapshotTargets.push(from);
  }
}

// Requests a disk read of an entry batch only once, even if several followers need the batch.
function requestLoad(s: RaftState, batch: EntryBatch): void {
  if (s.loadingBatches.has(batch)) return;
  s.loadingBatches.add(batch);
  s.out.batchesToLoad.push(batch);
}

function sendAppend(s: RaftState, to: NodeId, next: number, batches: Buffer[]): void {
  const previousTerm = s.log.termAt(next - 1);
  if (previousTerm === undefined)
    throw new InvariantError(`cannot send an append: the term of the preceding entry ${next - 1} is unknown`);
  send(s, to, {
    kind: 'append',
    group: s.group,
    term: s.term,
    previousIndex: next - 1,
    previousTerm,
    commit: s.commit,
    runs: batches,
  });
}

// Returns the end (exclusive) of the entry batch that begins at `from`. Only a single entry can exceed `bytes_max`. A
// configuration is always alone in its batch.
function findBatchEnd(entries: readonly Proposal[], from: number, bytes_max: number): number {
  let to = from + 1;
  if (entries[from]?.kind === CONFIGURATION_ENTRY) return to;
  let bytes = entries[from]?.payload.length ?? 0;
  for (let entry = entries[to]; entry !== undefined && entry.kind !== CONFIGURATION_ENTRY; entry = entries[++to]) {
    bytes += entry.payload.length;
    if (bytes > bytes_max) break;
  }
  return to;
}

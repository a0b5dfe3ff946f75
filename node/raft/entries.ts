/** Changes a replica's log, and updates the unsaved entries, active configuration and commit index to match. */
import { readConfiguration } from './configuration.js';
import { type EntryBatch, lastIndexOf } from './entry-batch.js';
import { FollowerProgress } from './progress.js';
import { activeConfiguration, adoptLeaderTime, onConfigurationChanged, otherMembers, type RaftState } from './state.js';
import { InvariantError, invariant } from './types.js';

export function appendBatch(s: RaftState, batch: EntryBatch): void {
  s.log.append(batch);
  s.appendTimes.record(s.log.last, s.now);
  s.unsavedBatches.push(batch);
  adoptLeaderTime(s, batch.term, batch.time);
  activateConfiguration(s, batch);
}

export function truncateLog(s: RaftState, index: number): void {
  invariant(index > s.commit, `entry ${index} is committed (${s.commit}) and must not be truncated`);
  invariant(
    index > s.leaderMatchIndex,
    `entry ${index} matches the leader's log (${s.leaderMatchIndex}) and must not be truncated`,
  );
  s.history.onTruncated(index, s.log.last, s.term);
  s.log.truncate(index);
  s.appendTimes.truncate(index);
  s.durableTimes.truncate(index);
  // Pending disk writes must not mark truncated entries as durable, because later writes may overwrite those entries.
  for (const write of s.pendingWrites) write.last = Math.min(write.last, index - 1);
  s.unsavedBatches = s.unsavedBatches.filter((batch) => batch.first < index);
  if (activeConfiguration(s).index < index) return;
  while (activeConfiguration(s).index >= index) s.configurations.pop();
  onConfigurationChanged(s);
}

export function advanceCommit(s: RaftState, index: number): void {
  if (index <= s.commit) return;
  if (index > s.log.last) throw new InvariantError(`cannot commit entry ${index}: the log ends at entry ${s.log.last}`);
  if (s.role === 'leader') {
    releaseCommittedBytes(s, index);
    s.commitTimes.record(index, s.now);
  }
  s.commit = index;
  s.knownCommit = Math.max(s.knownCommit, index);
  assignReadIndexes(s);
}

/** Returns the index for a read, or -1 until the leader has committed an entry in its term and holds no reads. */
export function readIndexOf(s: RaftState): number {
  return s.commit >= s.termStartIndex && !s.holdsReads ? s.commit : -1;
}

export function assignReadIndexes(s: RaftState): void {
  for (const read of s.reads) if (read.index < 0) read.index = readIndexOf(s);
}

/**
 * Makes the leader track the members of the active configuration. New members are sent entries from `next` on. A
 * removed member stays tracked while it is connected, until it has learned of its removal.
 */
export function syncFollowerProgress(s: RaftState, next: number): void {
  const members = otherMembers(s);
  for (const [id, progress] of s.progress) {
    progress.isLeaving = !members.includes(id);
    if (progress.isLeaving && !progress.isConnected) s.progress.delete(id);
  }
  for (const id of members)
    if (!s.progress.has(id)) s.progress.set(id, new FollowerProgress(next, s.now, s.connectedPeers.has(id)));
}

// A configuration is active as soon as it is in the log, and until it is truncated (Raft paper, section 6).
function activateConfiguration(s: RaftState, batch: EntryBatch): void {
  const configuration = readConfiguration(batch);
  if (configuration === null) return;
  s.configurations.push({ index: batch.first, configuration });
  onConfigurationChanged(s);
  if (s.role === 'leader') syncFollowerProgress(s, batch.first);
}

function releaseCommittedBytes(s: RaftState, commit: number): void {
  let index = Math.max(s.commit + 1, s.termStartIndex);
  while (index <= commit) {
    const batch = s.log.batchAt(index);
    if (batch === undefined) return;
    if (lastIndexOf(batch) <= commit) s.uncommittedBytes -= batch.size;
    index = lastIndexOf(batch) + 1;
  }
}

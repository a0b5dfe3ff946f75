/**
 * Log compaction and snapshot installation (thesis 5). A follower that needs compacted entries gets a snapshot. The
 * snapshot's rows are transferred outside the consensus core, so this file changes only the log.
 */
import { advanceCommit } from './entries.js';
import type { LogStart } from './raft-log.js';
import { replicate, sendProbe } from './replication.js';
import { adoptLeaderTime, configurationOf, onConfigurationChanged, type RaftState } from './state.js';
import { type Configuration, invariant, type NodeId } from './types.js';

export interface RaftCheckpoint {
  readonly index: number;
  readonly term: number;
  /** Cluster time of the last applied entry, in ms. */
  readonly time: number;
  /** The configuration that is active at the last applied entry. It can be joint. */
  readonly configuration: Configuration;
}

export interface RaftSnapshot extends RaftCheckpoint {
  /** The sending leader's term. Every leader of this or a later term has all entries that the snapshot covers. */
  readonly leaderTerm: number;
}

/** Removes whole entry batches up to `index`. `checkpoint` is the index of a flushed checkpoint. */
export function compactLog(s: RaftState, index: number, checkpoint: number): void {
  invariant(checkpoint <= s.applied, `checkpoint index ${checkpoint} exceeds applied index ${s.applied}`);
  invariant(
    index <= checkpoint,
    `cannot compact the log up to entry ${index}, past the checkpoint at entry ${checkpoint}`,
  );
  s.checkpointIndex = Math.max(s.checkpointIndex, checkpoint);
  s.log.compact(index);
  pruneConfigurations(s);
  cancelObsoleteLoads(s);
}

export function configurationAt(s: RaftState, index: number): Configuration {
  invariant(
    index >= s.log.start.index,
    `cannot find the Raft configuration at entry ${index}: the log is compacted up to entry ${s.log.start.index}`,
  );
  const active = s.configurations.findLast((entry) => entry.index <= index);
  return active?.configuration ?? configurationOf(s);
}

/** Resumes replication after a follower has installed a snapshot. The probe detects any further compaction. */
export function onSnapshotSent(s: RaftState, to: NodeId, index: number): void {
  if (s.progress.get(to)?.state !== 'snapshot') return;
  invariant(
    index <= s.log.last,
    `the leader sent a snapshot at index ${index}, but its log ends at index ${s.log.last}`,
  );
  sendProbe(s, to, index + 1);
}

/** Records a failed snapshot. The leader retries once the follower has answered heartbeats for a while. */
export function onSnapshotFailed(s: RaftState, to: NodeId): void {
  const progress = s.progress.get(to);
  if (progress?.state !== 'snapshot') return;
  progress.isSendingSnapshot = false;
  progress.awaitingReplySince = s.now;
}

/**
 * True if a snapshot, whose rows are durable but not yet in use, can replace this replica's state. The sending leader's
 * term must be durable here. Otherwise the replica could follow a deposed leader after a restart, and append that
 * leader's entries to a state which that leader never had.
 */
export function canInstallSnapshot(s: RaftState, index: number, leaderTerm: number): boolean {
  return index > s.commit && s.role !== 'leader' && s.repair?.phase !== 'asking' && s.durableTerm >= leaderTerm;
}

/**
 * True if this replica can delete its state to make space for the snapshot of a leader's checkpoint at `offered`. If its
 * log lacks that entry, a majority without this replica has committed it, and so has everything that the state
 * contains. Otherwise, this replica and the leader could be the only ones that do. The replica keeps its log and its
 * vote, so elections are unaffected. Its term must be durable, as for any checkpoint.
 */
export function canDiscardState(s: RaftState, offered: LogStart): boolean {
  const lacksEntry = s.log.termAt(offered.index) !== offered.term;
  return lacksEntry && offered.index > s.commit && s.durableTerm === s.term;
}

/**
 * Returns false, and changes nothing, if the replica has already applied as far as the snapshot. While the rows were
 * being stored, the replica may have committed that far or been elected. The snapshot then matches its log.
 */
export function installSnapshot(s: RaftState, snapshot: RaftSnapshot): boolean {
  const { index, term, time, configuration, leaderTerm } = snapshot;
  if (index <= s.applied || s.durableTerm < leaderTerm || s.repair?.phase === 'asking') return false;
  invariant(
    term <= leaderTerm,
    `the leader of term ${leaderTerm} sent a snapshot whose last entry has the later term ${term}`,
  );
  const matchesLog = s.log.moveStart({ index, term });
  invariant(
    matchesLog || (s.role !== 'leader' && s.commit < index),
    `entry ${index} conflicts with a snapshot of term ${term}`,
  );
  if (matchesLog) trimUnsavedToStart(s);
  else {
    // The current leader has all committed entries, so no entry that it verified can conflict with the snapshot.
    invariant(
      s.leaderMatchIndex < index,
      `entry ${index} matches the leader's log (${s.leaderMatchIndex}), but conflicts with the snapshot`,
    );
    s.unsavedBatches = [];
    // Pending writes contain discarded entries, so they must not make indexes after the snapshot durable.
    for (const write of s.pendingWrites) write.last = Math.min(write.last, index);
  }
  s.unsavedStart = { index, term };
  s.configurations.splice(
    0,
    s.configurations.length,
    { index, configuration },
    ...(matchesLog ? s.configurations.filter((entry) => entry.index > index) : []),
  );
  onConfigurationChanged(s);
  s.checkpointIndex = index;
  if (s.log.lastTerm === term) adoptLeaderTime(s, term, time);
  advanceCommit(s, index);
  s.applied = index;
  cancelObsoleteLoads(s);
  return true;
}

// Entries that the snapshot covers must not be written, because they would follow the new start record on disk.
function trimUnsavedToStart(s: RaftState): void {
  s.unsavedBatches = s.unsavedBatches.filter((batch) => s.log.contains(batch));
  const [firstBatch] = s.unsavedBatches;
  if (firstBatch !== undefined && firstBatch.first < s.log.first) s.unsavedBatches[0] = s.log.trimFirstBatch();
}

// Of the configurations up to the log's start, only the last can become active again.
function pruneConfigurations(s: RaftState): void {
  while ((s.configurations[1]?.index ?? Number.POSITIVE_INFINITY) <= s.log.start.index) s.configurations.shift();
}

// Cancels disk reads of removed entry batches. Followers that were waiting for them now need a snapshot.
function cancelObsoleteLoads(s: RaftState): void {
  for (const batch of s.loadingBatches) if (!s.log.contains(batch)) s.loadingBatches.delete(batch);
  for (const [id, progress] of s.progress) {
    if (!progress.isLoading) continue;
    progress.isLoading = false;
    replicate(s, id);
  }
}

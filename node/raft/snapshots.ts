/**
 * How a log is replaced: entries are removed once a checkpoint holds them, and followers that still need them get a snapshot (thesis 5). The rows of a snapshot
 * travel outside of the core; this file only changes the logs.
 */
import { advanceCommit } from './entries.js';
import { replicate, sendProbe } from './replication.js';
import { adoptLeaderTime, configurationOf, onConfigurationChanged, type RaftState } from './state.js';
import { type Configuration, invariant, type NodeId } from './types.js';

/** Describes the state as of an entry. */
export interface RaftCheckpoint {
  /** The last applied entry, and its term. */
  readonly index: number;
  readonly term: number;
  /** Cluster time of that entry, ms. */
  readonly time: number;
  /** The configuration in force at that entry, joint or not. */
  readonly configuration: Configuration;
}

/** A checkpoint that came from another replica. */
export interface RaftSnapshot extends RaftCheckpoint {
  /** The term of the leader that sent the snapshot: every leader of that or a later term has all entries that the snapshot covers. */
  readonly leaderTerm: number;
}

// --- everybody ----------------------------------------------------------------------------------------------------------------------

/** Removes entries up to `index`, in whole runs. `checkpoint` is the index of a flushed checkpoint. */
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

/** The configuration in force at an entry that is not purged, for a checkpoint there. */
export function configurationAt(s: RaftState, index: number): Configuration {
  invariant(
    index >= s.log.start.index,
    `cannot find the Raft configuration at entry ${index}: the log is compacted up to entry ${s.log.start.index}`,
  );
  const active = s.configurations.findLast((entry) => entry.index <= index);
  return active?.configuration ?? configurationOf(s);
}

// --- the leader ---------------------------------------------------------------------------------------------------------------------

/** A follower has installed a snapshot as of `index`: it is sent the entries behind it. If more entries were purged meanwhile, the probe finds that out. */
export function onSnapshotSent(s: RaftState, to: NodeId, index: number): void {
  if (s.progress.get(to)?.state !== 'snapshot') return;
  invariant(
    index <= s.log.last,
    `the leader sent a snapshot at index ${index}, but its log ends at index ${s.log.last}`,
  );
  sendProbe(s, to, index + 1);
}

/** A snapshot has failed. Another one begins when the follower has answered heartbeats for a while. */
export function onSnapshotFailed(s: RaftState, to: NodeId): void {
  const progress = s.progress.get(to);
  if (progress?.state !== 'snapshot') return;
  progress.isSendingSnapshot = false;
  progress.waitingSince = s.now;
}

// --- the follower -------------------------------------------------------------------------------------------------------------------

/**
 * Whether the rows of a snapshot may replace this replica's state. Asked when they are durable, before they are used. The leader's term has to be durable here:
 * otherwise, after a restart, the replica could listen to a deposed leader and put that leader's entries behind a state which that leader never had.
 */
export function canInstallSnapshot(s: RaftState, index: number, leaderTerm: number): boolean {
  return index > s.commit && s.role !== 'leader' && s.repair?.phase !== 'asking' && s.durableTerm >= leaderTerm;
}

/**
 * Makes the state of a snapshot the one of this replica. False, and nothing has changed, when as much is applied already. While the rows were being committed,
 * entries up to there may have been committed too, or this replica elected: then the snapshot agrees with its log.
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
    // A leader of this term has every entry that was committed before, so entries that it verified cannot be among those that are dropped.
    invariant(
      s.verified < index,
      `entry ${index} matches the leader's log (${s.verified}), but conflicts with the snapshot`,
    );
    s.unsaved = [];
    // Running saves no longer prove what will be at those indexes.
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

// Entries that the snapshot covers must not be saved any more: they would come behind the record of the new start.
function trimUnsavedToStart(s: RaftState): void {
  s.unsaved = s.unsaved.filter((batch) => s.log.contains(batch));
  const [firstBatch] = s.unsaved;
  if (firstBatch !== undefined && firstBatch.first < s.log.first) s.unsaved[0] = s.log.trimFirstBatch();
}

// Of the configurations up to the start, only the last one can ever be in force again.
function pruneConfigurations(s: RaftState): void {
  while ((s.configurations[1]?.index ?? Number.POSITIVE_INFINITY) <= s.log.start.index) s.configurations.shift();
}

// Followers that waited for a removed run need a snapshot now.
function cancelObsoleteLoads(s: RaftState): void {
  for (const batch of s.loadingBatches) if (!s.log.contains(batch)) s.loadingBatches.delete(batch);
  for (const [id, progress] of s.progress) {
    if (!progress.isLoading) continue;
    progress.isLoading = false;
    replicate(s, id);
  }
}

/**
 * One node of the Raft simulation: a disk that survives crashes, pending writes, and a state machine that records every
 * entry.
 */
import { readConfiguration } from '../../../node/raft/configuration.js';
import { forEachEntry, lastIndexOf } from '../../../node/raft/entry-batch.js';
import { RaftGroup } from '../../../node/raft/group.js';
import { MultiRaft } from '../../../node/raft/multi-raft.js';
import type { LogWrite, RandomSource, ReadIndexResult } from '../../../node/raft/state.js';
import type { Configuration, NodeId, RaftSettings } from '../../../node/raft/types.js';
import { InvariantViolation } from '../../simulation/checkers/invariant-violation.js';
import { ReplicaDisk, type StoredCheckpoint } from './raft-disk.js';
import type { CheckedNode } from './raft-safety-checker.js';

/** A read request and, once it completes, its result. */
export interface SimulatedRead {
  readonly node: NodeId;
  /** The highest committed index when the read was requested. A result below this index is stale. */
  readonly minIndex: number;
  result: ReadIndexResult | null;
}

export interface RaftNodeOptions {
  readonly groups: readonly string[];
  readonly configuration: Configuration;
  readonly settings: RaftSettings;
  readonly random: RandomSource;
}

interface PendingWrite {
  readonly group: RaftGroup;
  readonly logWrite: LogWrite;
  /** The bytes of the entry batches when the write began, because a batch can be truncated during the write. */
  readonly bytes: (Buffer | null)[];
}

export class SimulatedRaftNode implements CheckedNode {
  readonly id: NodeId;
  readonly disk = new Map<string, ReplicaDisk>();
  /** The node's Raft replicas, or null while the node is down. */
  multi: MultiRaft | null = null;
  /** Latency of a disk write. With Infinity, writes hang. */
  disk_ms = 1;
  writeDoneAt = Number.POSITIVE_INFINITY;
  /** Events that arrived while the node was paused, in order. Null if the node is not paused. */
  pausedEvents: (() => void)[] | null = null;
  /** Reads requested since the last start. As on a real node, read contexts restart from 1. */
  reads: SimulatedRead[] = [];
  readonly #options: RaftNodeOptions;
  #pendingWrites: PendingWrite[] = [];
  /** The applied entries of each Raft group, from index 1. */
  readonly #appliedByGroup = new Map<string, string[]>();
  /** Raft groups that are receiving a snapshot, and therefore apply no entries. */
  readonly #suspendedGroups = new Set<string>();
  /** Checkpoints that are being written, by Raft group. */
  readonly #flushingCheckpoints = new Map<string, StoredCheckpoint>();

  constructor(id: NodeId, options: RaftNodeOptions) {
    this.id = id;
    this.#options = options;
    for (const group of options.groups) this.disk.set(group, new ReplicaDisk());
  }

  start(now: number): void {
    this.multi = new MultiRaft(this.id, this.#options.settings);
    this.reads = [];
    for (const group of this.#options.groups) this.multi.add(this.#recover(group, now));
  }

  /** Discards all volatile state. Writes in progress are persisted completely if `written`, and are otherwise lost. */
  crash(written: boolean): void {
    if (written) {
      this.#persistWrites();
      for (const [group, checkpoint] of this.#flushingCheckpoints) this.diskOf(group).checkpoint = checkpoint;
    }
    this.multi = null;
    this.pausedEvents = null;
    this.#pendingWrites = [];
    this.#suspendedGroups.clear();
    this.#flushingCheckpoints.clear();
    this.writeDoneAt = Number.POSITIVE_INFINITY;
  }

  /** The time of the node's next timer or disk completion. */
  get nextDeadline(): number {
    if (this.pausedEvents !== null) return Number.POSITIVE_INFINITY;
    const { nextHeartbeatAt, nextTickAt } = this.multi ?? {
      nextHeartbeatAt: Number.POSITIVE_INFINITY,
      nextTickAt: Number.POSITIVE_INFINITY,
    };
    return Math.min(this.writeDoneAt, nextHeartbeatAt, nextTickAt);
  }

  /** The writes in progress. */
  get pendingWrites(): readonly LogWrite[] {
    return this.#pendingWrites.map(({ logWrite }) => logWrite);
  }

  diskOf(group: string): ReplicaDisk {
    const disk = this.disk.get(group);
    if (disk === undefined) throw new Error(`no group ${group}`);
    return disk;
  }

  appliedEntries(group: string): readonly string[] {
    return this.#appliedByGroup.get(group) ?? [];
  }

  setDiskLatency(ms: number, now: number): void {
    this.disk_ms = ms;
    if (this.#pendingWrites.length > 0) this.writeDoneAt = now + ms;
  }

  /** Starts a disk write of the pending changes of all Raft groups, unless a write is in progress. */
  startWrite(now: number): void {
    if (this.#pendingWrites.length > 0) return;
    for (const group of this.multi?.groups.values() ?? []) {
      const logWrite = group.takeWrite(now);
      if (logWrite !== null)
        this.#pendingWrites.push({ group, logWrite, bytes: logWrite.batches.map(({ bytes }) => bytes) });
    }
    if (this.#pendingWrites.length > 0) this.writeDoneAt = now + this.disk_ms;
  }

  /** Completes the disk write in progress, and notifies the Raft groups. */
  finishWrite(now: number): void {
    this.#persistWrites();
    this.writeDoneAt = Number.POSITIVE_INFINITY;
    for (const { group, logWrite } of this.#pendingWrites.splice(0)) group.onWriteDurable(logWrite.sequence, now);
  }

  /** Applies the committed entries of `raft`, unless it is receiving a snapshot. */
  apply(raft: RaftGroup): void {
    const state = this.#appliedByGroup.get(raft.id) ?? [];
    this.#appliedByGroup.set(raft.id, state);
    const paused = this.#suspendedGroups.has(raft.id);
    while (!paused && state.length < raft.commit) {
      const batch = raft.log.batchAt(state.length + 1);
      if (batch === undefined)
        throw new InvariantViolation(`${this.id}: entry ${state.length + 1} must be applied but is not in the log`);
      const bytes = batch.bytes ?? (batch.location as Buffer);
      const { term } = batch;
      forEachEntry(bytes, state.length + 1, Math.min(raft.commit, lastIndexOf(batch)), (_, entry) =>
        state.push(`${term}:${entry.toString('base64')}`),
      );
    }
    if (paused) raft.evictUnapplied();
    else raft.onApplied(state.length);
  }

  // --- checkpoints and snapshots ---

  /**
   * Captures the applied state as a checkpoint. Returns null if nothing new was applied, a snapshot is arriving, the
   * current term is not durable, or the last applied entry's term is unknown.
   */
  captureCheckpoint(raft: RaftGroup): StoredCheckpoint | null {
    const applied = this.appliedEntries(raft.id);
    const index = applied.length;
    const term = raft.log.termAt(index);
    if (index <= (this.diskOf(raft.id).checkpoint?.index ?? 0) || this.#suspendedGroups.has(raft.id)) return null;
    if (raft.durableTerm < raft.term || term === undefined) return null;
    return {
      index,
      term,
      time: raft.clusterTimeAt(0),
      configuration: raft.configurationAt(index),
      applied: [...applied],
    };
  }

  /** Starts writing a checkpoint to disk. */
  startFlush(group: string, checkpoint: StoredCheckpoint): void {
    this.#flushingCheckpoints.set(group, checkpoint);
  }

  /**
   * Completes a checkpoint write, unless a newer checkpoint replaced it. Compacts the log, keeping `tail` entries
   * before the checkpoint.
   */
  finishFlush(raft: RaftGroup, tail: number): void {
    const checkpoint = this.#flushingCheckpoints.get(raft.id);
    const disk = this.diskOf(raft.id);
    this.#flushingCheckpoints.delete(raft.id);
    if (checkpoint === undefined || checkpoint.index <= (disk.checkpoint?.index ?? 0)) return;
    disk.checkpoint = checkpoint;
    raft.compact(Math.max(0, checkpoint.index - tail), checkpoint.index);
    disk.compact(raft.log.start.index);
  }

  /** Stops applying entries of `group` while it receives a snapshot. */
  suspend(group: string): void {
    this.#suspendedGroups.add(group);
  }

  resume(group: string): void {
    this.#suspendedGroups.delete(group);
  }

  /** Installs a durable snapshot. Returns false if the replica has advanced and no longer accepts it. */
  installSnapshot(raft: RaftGroup, checkpoint: StoredCheckpoint, leaderTerm: number, now: number): boolean {
    this.#suspendedGroups.delete(raft.id);
    if (!raft.canInstall(checkpoint.index, leaderTerm)) return false;
    this.#flushingCheckpoints.delete(raft.id);
    this.diskOf(raft.id).checkpoint = checkpoint;
    const { index, term, time, configuration } = checkpoint;
    if (!raft.installSnapshot({ index, term, time, configuration, leaderTerm }, now))
      throw new InvariantViolation('Raft rejected a snapshot that it had allowed');
    this.#appliedByGroup.set(raft.id, [...checkpoint.applied]);
    return true;
  }

  #persistWrites(): void {
    for (const { group, logWrite, bytes } of this.#pendingWrites) this.diskOf(group.id).write(logWrite, bytes);
  }

  #recover(group: string, now: number): RaftGroup {
    const { configuration, settings, random } = this.#options;
    const { hardState, checkpoint, repairing } = this.diskOf(group);
    const batches = this.diskOf(group).recoverLog();
    this.#appliedByGroup.set(group, [...(checkpoint?.applied ?? [])]);
    const configurations = batches.flatMap((batch) => {
      const found = readConfiguration({ ...batch, bytes: batch.location as Buffer });
      return found === null ? [] : [{ index: batch.first, configuration: found }];
    });
    return new RaftGroup({
      group,
      self: this.id,
      groupNumber: this.#options.groups.indexOf(group),
      configuration,
      settings,
      random,
      hardState,
      batches,
      configurations,
      checkpoint,
      repairing,
      now,
    });
  }
}

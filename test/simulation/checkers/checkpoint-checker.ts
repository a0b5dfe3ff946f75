/**
 * Checks checkpoints as they reach a disk, whether written locally or received as a snapshot. A state machine that
 * loads a checkpoint's rows must equal one that applied all entries up to the checkpoint's index.
 */

import type { StoredMetadata } from '../../../node/environment/state-store.js';
import {
  createCoordinationMachine,
  createShardMachine,
  type MachineLimits,
} from '../../../node/state-machine/create-machines.js';
import type { GroupMachine } from '../../../node/state-machine/group-machine.js';
import { decodeStoredMetadata } from '../../../node/storage/checkpoint-metadata.js';
import { StorageError } from '../../../node/storage/errors.js';
import { COORDINATION_GROUP } from '../../../protocol/schema/routing.js';
import { readVerifiedValue, type StoreContent } from '../environment/store-content.js';
import { InvariantViolation } from './invariant-violation.js';
import type { CommittedEntry } from './log-replay.js';

/** Log entries with a lower kind byte belong to the Raft core, not to the state machine. */
const FIRST_APPLICATION_KIND = 16;
/** Approximate number of rows that the checker may load per applied entry. Limits the cost of frequent checkpoints. */
const ROWS_PER_ENTRY = 4;

/** A reference state machine that applies all committed entries of a Raft group. */
interface ReferenceMachine {
  readonly machine: GroupMachine;
  appliedIndex: number;
  /** Remaining number of checkpoint rows that the checker may load for this Raft group. */
  rowBudget: number;
}

export class CheckpointChecker {
  /** Number of checkpoints that were compared. */
  comparedCount = 0;
  readonly #committedEntries: (group: string, from: number, to: number) => readonly CommittedEntry[];
  readonly #limits: MachineLimits;
  readonly #referenceByGroup = new Map<string, ReferenceMachine>();

  /**
   * `entries` returns a Raft group's committed entries after `from`, up to `to`. `limits` must match the nodes' limits.
   */
  constructor(
    groups: readonly string[],
    entries: (group: string, from: number, to: number) => readonly CommittedEntry[],
    limits: MachineLimits = {},
  ) {
    this.#committedEntries = entries;
    this.#limits = limits;
    for (const group of groups)
      this.#referenceByGroup.set(group, { machine: createMachine(group, limits), appliedIndex: 0, rowBudget: 0 });
  }

  /** Checks a checkpoint once its metadata and rows are on the disk of node `id`. @throws InvariantViolation */
  onCheckpointWritten(id: string, { group, bytes }: StoredMetadata, { spaces }: StoreContent): void {
    const reference = this.#referenceByGroup.get(group);
    const metadata = decodeStoredMetadata(bytes);
    // Replicas write checkpoints independently. The reference state machine cannot rewind, so skip a checkpoint that is
    // older than its state.
    if (reference === undefined || metadata.isDiscarded || metadata.index < reference.appliedIndex) return;
    const rows = spaces.get(metadata.space) ?? [];
    const entries = this.#committedEntries(group, reference.appliedIndex, metadata.index);
    if (reference.rowBudget + ROWS_PER_ENTRY * entries.length < rows.length) return;
    this.#advanceReference(reference, entries, metadata.index);
    reference.rowBudget -= rows.length;
    const machine = createMachine(group, this.#limits);
    try {
      for (const row of rows) machine.loadRow(row.key, readVerifiedValue(metadata.space, row, id));
    } catch (error) {
      if (error instanceof StorageError) return;
      throw error;
    }
    machine.onRestored(metadata.time);
    this.comparedCount++;
    if (machine.fingerprint() !== reference.machine.fingerprint())
      throw new InvariantViolation(
        `${id} ${group}: the checkpoint's rows do not match the state at entry ${metadata.index}`,
      );
  }

  #advanceReference(reference: ReferenceMachine, entries: readonly CommittedEntry[], index: number): void {
    for (const { entry, at } of entries)
      if ((entry[0] ?? 0) >= FIRST_APPLICATION_KIND) reference.machine.applyEntry(entry, at);
    reference.rowBudget += ROWS_PER_ENTRY * entries.length;
    reference.appliedIndex = index;
  }
}

function createMachine(group: string, limits: MachineLimits): GroupMachine {
  return group === COORDINATION_GROUP
    ? createCoordinationMachine(undefined, limits).machine
    : createShardMachine(group, undefined, limits);
}

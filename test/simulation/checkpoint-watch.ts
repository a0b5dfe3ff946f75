/**
 * Checks every checkpoint that reaches a disk, whether the node has written it itself or got it as a snapshot: a machine that loads its rows has to have the
 * same state as one that has applied all entries up to the index of the checkpoint.
 */

import type { GroupMachine } from '../../node/services/group-machine.js';
import { createCoordinationMachine, createShardMachine, type MachineLimits } from '../../node/services/machines.js';
import { decodeCheckpointMetadata } from '../../node/storage/checkpoint-head.js';
import { StorageError } from '../../node/storage/errors.js';
import type { StoredMetadata } from '../../node/world/state-store.js';
import { COORDINATION_GROUP } from '../../protocol/groups.js';
import { BrokenPromise } from './promise.js';
import type { CommittedEntry } from './shadow.js';
import { checkedValue, type State } from './store-state.js';

/** Entries of lower kinds belong to the core. */
const FIRST_APPLICATION_KIND = 16;
/** Rows that may be loaded for each applied entry, roughly: states are small, and there are many checkpoints of them. */
const ROWS_PER_ENTRY = 4;

/** A machine that applies all committed entries of a group. */
interface Shadow {
  readonly machine: GroupMachine;
  applied: number;
  /** Rows that may still be loaded. */
  rows: number;
}

export class CheckpointWatch {
  /** Number of checkpoints that were compared. */
  compared = 0;
  readonly #entries: (group: string, from: number, to: number) => readonly CommittedEntry[];
  readonly #limits: MachineLimits;
  readonly #shadows = new Map<string, Shadow>();

  /** `entries` returns the committed entries of a group behind `from`, up to `to`. `limits`: those of the nodes. */
  constructor(
    groups: readonly string[],
    entries: (group: string, from: number, to: number) => readonly CommittedEntry[],
    limits: MachineLimits = {},
  ) {
    this.#entries = entries;
    this.#limits = limits;
    for (const group of groups) this.#shadows.set(group, { machine: newMachine(group, limits), applied: 0, rows: 0 });
  }

  /** Called when a head and its rows are on the disk of a node. @throws BrokenPromise */
  written(id: string, { group, bytes }: StoredMetadata, { spaces }: State): void {
    const shadow = this.#shadows.get(group);
    const head = decodeCheckpointMetadata(bytes);
    // Replicas write their checkpoints in no common order. One that is older than the last one cannot be compared.
    if (shadow === undefined || head.index < shadow.applied) return;
    const rows = spaces.get(head.space) ?? [];
    const entries = this.#entries(group, shadow.applied, head.index);
    if (shadow.rows + ROWS_PER_ENTRY * entries.length < rows.length) return;
    this.#advance(shadow, entries, head.index);
    shadow.rows -= rows.length;
    const machine = newMachine(group, this.#limits);
    try {
      for (const row of rows) machine.loadRow(row.key, checkedValue(head.space, row, id));
    } catch (error) {
      if (error instanceof StorageError) return;
      throw error;
    }
    machine.onRestored(head.time);
    this.compared++;
    if (machine.fingerprint() !== shadow.machine.fingerprint())
      throw new BrokenPromise(`${id} ${group}: the checkpoint's rows do not match the state at entry ${head.index}`);
  }

  #advance(shadow: Shadow, entries: readonly CommittedEntry[], index: number): void {
    for (const { entry, at } of entries)
      if ((entry[0] ?? 0) >= FIRST_APPLICATION_KIND) shadow.machine.applyEntry(entry, at);
    shadow.rows += ROWS_PER_ENTRY * entries.length;
    shadow.applied = index;
  }
}

function newMachine(group: string, limits: MachineLimits): GroupMachine {
  return group === COORDINATION_GROUP
    ? createCoordinationMachine(undefined, limits).machine
    : createShardMachine(group, undefined, limits);
}

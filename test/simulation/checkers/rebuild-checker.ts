/**
 * Checks that a state machine can be rebuilt from its checkpoint views. While the machine applies committed entries, it
 * writes one view after another, in slices so small that its state changes in between. Periodically, a second machine
 * is built from the written rows. It applies all entries since the last view, and must match the original both when it
 * is built and when the next one replaces it.
 */

import { RULES_V6 } from '../../../node/engine/rules.js';
import type { LogPosition } from '../../../node/engine/service.js';
import type { CheckpointView } from '../../../node/engine/tables/checkpoint-view.js';
import type { GroupMachine } from '../../../node/state-machine/group-machine.js';
import { InvariantViolation } from './invariant-violation.js';

/** Number of entries before the first comparison. The entry count doubles between comparisons. */
const ENTRIES_BEFORE_FIRST_COMPARISON = 16;
/** Bytes that a checkpoint in progress writes to the store after each applied log entry: one or two rows. */
const SLICE_BYTES = 128;
/** The value length that marks a deleted row. */
const DELETED_ROW_LENGTH = 0xffffffff;

/** Periodically rebuilds a state machine from its checkpoint rows, and compares the copy with the original. */
export class RebuildChecker {
  readonly #machine: GroupMachine;
  readonly #createMachine: () => GroupMachine;
  /** The rows that were written so far, by key in hex. */
  readonly #rowsByKey = new Map<string, Buffer>();
  #view: { readonly rows: CheckpointView; readonly time: number } | undefined;
  /** The entries that were applied since the current checkpoint view was taken. */
  #entriesSinceView: { readonly entry: Buffer; readonly at: LogPosition }[] = [];
  #rebuiltMachine: GroupMachine | undefined;
  #appliedCount = 0;
  #nextComparisonAt = ENTRIES_BEFORE_FIRST_COMPARISON;

  /** `createMachine` returns a state machine of the same kind as `machine`, with empty tables. */
  constructor(machine: GroupMachine, createMachine: () => GroupMachine) {
    this.#machine = machine;
    this.#createMachine = createMachine;
  }

  /** Writes the next slice of the checkpoint view after an entry has been applied. @throws InvariantViolation */
  onApplied(entry: Buffer, at: LogPosition): void {
    this.#appliedCount++;
    this.#rebuiltMachine?.applyEntry(entry, at);
    const { work, rules } = this.#rebuiltMachine ?? this.#machine;
    if (rules.version >= RULES_V6 && work.spent !== this.#machine.work.spent)
      throw new InvariantViolation('Replicas: a state machine that was rebuilt from checkpoint rows counts other work');
    this.#entriesSinceView.push({ entry, at });
    if (this.#view !== undefined && this.#writeSlice(this.#view)) this.#view = undefined;
    if (this.#view !== undefined) return;
    this.#view = { rows: this.#machine.beginCheckpoint(), time: at.time };
    this.#entriesSinceView = [];
  }

  /**
   * Writes one slice of the checkpoint view, and compares the machines if that is due. Returns true once the view is
   * complete.
   */
  #writeSlice({ rows, time }: { readonly rows: CheckpointView; readonly time: number }): boolean {
    const slice = rows.next(SLICE_BYTES);
    if (slice !== null) {
      this.#storeSlice(slice);
      return false;
    }
    rows.onFlushed();
    if (this.#appliedCount < this.#nextComparisonAt) return true;
    this.#nextComparisonAt = 2 * this.#appliedCount;
    const fingerprint = this.#machine.fingerprint();
    const previous = this.#rebuiltMachine;
    this.#rebuiltMachine = this.#rebuild(time);
    for (const machine of [previous, this.#rebuiltMachine])
      if (machine !== undefined && machine.fingerprint() !== fingerprint)
        throw new InvariantViolation(
          'Replicas: a state machine that was rebuilt from checkpoint rows has a different state',
        );
    return true;
  }

  #rebuild(time: number): GroupMachine {
    const machine = this.#createMachine();
    for (const key of [...this.#rowsByKey.keys()].sort())
      machine.loadRow(Buffer.from(key, 'hex'), this.#rowsByKey.get(key) as Buffer);
    machine.onRestored(time);
    for (const { entry, at } of this.#entriesSinceView) machine.applyEntry(entry, at);
    return machine;
  }

  #storeSlice(slice: Buffer): void {
    for (let at = 0; at < slice.length;) {
      const start = at + 8;
      const end = start + slice.readUInt32BE(at);
      const length = slice.readUInt32BE(at + 4);
      const key = slice.toString('hex', start, end);
      at = length === DELETED_ROW_LENGTH ? end : end + length;
      if (length === DELETED_ROW_LENGTH) this.#rowsByKey.delete(key);
      else this.#rowsByKey.set(key, slice.subarray(end, at));
    }
  }
}

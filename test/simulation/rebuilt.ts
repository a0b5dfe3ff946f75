/**
 * Checks cuts. A machine begins one cut after the other while it applies committed entries. The rows are written in such small pieces that the machine changes
 * meanwhile. Now and then, another machine is built from all rows that were written so far. It applies the entries since the last cut, and further ones until
 * the next such machine replaces it. At both ends it has to have the same state.
 */
import type { CheckpointView } from '../../node/services/cut.js';
import type { GroupMachine } from '../../node/services/group-machine.js';
import type { LogPosition } from '../../node/services/machine.js';
import { InvariantViolation } from './promise.js';

/** Entries before the first comparison. Each further one comes after twice as many. */
const FIRST_COMPARISON_ENTRIES = 16;
/** Bytes of a cut that are written after each entry: a row or two. */
const SLICE_BYTES = 128;
/** A value length that means a deleted row. */
const DELETED_ROW_LENGTH = 0xffffffff;

/** Watches a machine while it applies entries. */
export class RebuildChecker {
  readonly #machine: GroupMachine;
  readonly #createMachine: () => GroupMachine;
  /** The rows that were written so far. Keys are in hex. */
  readonly #store = new Map<string, Buffer>();
  #view: { readonly rows: CheckpointView; readonly time: number } | undefined;
  /** Entries since the cut. */
  #entriesSinceView: { readonly entry: Buffer; readonly at: LogPosition }[] = [];
  #rebuilt: GroupMachine | undefined;
  #onApplied = 0;
  #nextComparisonAt = FIRST_COMPARISON_ENTRIES;

  /** `make` returns a machine of the same kind with empty tables. */
  constructor(machine: GroupMachine, createMachine: () => GroupMachine) {
    this.#machine = machine;
    this.#createMachine = createMachine;
  }

  /** An entry has been applied. @throws BrokenPromise */
  onApplied(entry: Buffer, at: LogPosition): void {
    this.#onApplied++;
    this.#rebuilt?.applyEntry(entry, at);
    this.#entriesSinceView.push({ entry, at });
    if (this.#view !== undefined && this.#writeSlice(this.#view)) this.#view = undefined;
    if (this.#view !== undefined) return;
    this.#view = { rows: this.#machine.beginCheckpoint(), time: at.time };
    this.#entriesSinceView = [];
  }

  /** True when the whole cut was written. */
  #writeSlice({ rows, time }: { readonly rows: CheckpointView; readonly time: number }): boolean {
    const slice = rows.next(SLICE_BYTES);
    if (slice !== null) {
      this.#storeSlice(slice);
      return false;
    }
    rows.onFlushed();
    if (this.#onApplied < this.#nextComparisonAt) return true;
    this.#nextComparisonAt = 2 * this.#onApplied;
    const fingerprint = this.#machine.fingerprint();
    const previous = this.#rebuilt;
    this.#rebuilt = this.#rebuild(time);
    for (const machine of [previous, this.#rebuilt])
      if (machine !== undefined && machine.fingerprint() !== fingerprint)
        throw new InvariantViolation(
          'Replicas: a state machine that was rebuilt from checkpoint rows has a different state',
        );
    return true;
  }

  #rebuild(time: number): GroupMachine {
    const machine = this.#createMachine();
    for (const key of [...this.#store.keys()].sort())
      machine.loadRow(Buffer.from(key, 'hex'), this.#store.get(key) as Buffer);
    machine.onRestored(time);
    for (const { entry, at } of this.#entriesSinceView) machine.applyEntry(entry, at);
    return machine;
  }

  #storeSlice(slice: Buffer): void {
    for (let at = 0; at < slice.length; ) {
      const start = at + 8;
      const end = start + slice.readUInt32BE(at);
      const length = slice.readUInt32BE(at + 4);
      const key = slice.toString('hex', start, end);
      at = length === DELETED_ROW_LENGTH ? end : end + length;
      if (length === DELETED_ROW_LENGTH) this.#store.delete(key);
      else this.#store.set(key, slice.subarray(end, at));
    }
  }
}

/**
 * Checks cuts. A machine begins one cut after the other while it applies committed entries. The rows are written in such small pieces that the machine changes
 * meanwhile. Now and then, another machine is built from all rows that were written so far. It applies the entries since the last cut, and further ones until
 * the next such machine replaces it. At both ends it has to have the same state.
 */
import type { CheckpointView } from '../../node/services/cut.js';
import type { GroupMachine } from '../../node/services/group-machine.js';
import type { LogPosition } from '../../node/services/machine.js';
import { BrokenPromise } from './promise.js';

/** Entries before the first comparison. Each further one comes after twice as many. */
const FIRST_COMPARISON = 16;
/** Bytes of a cut that are written after each entry: a row or two. */
const SLICE_BYTES = 128;
/** A value length that means a deleted row. */
const GONE = 0xffffffff;

/** Watches a machine while it applies entries. */
export class Rebuilt {
  readonly #machine: GroupMachine;
  readonly #make: () => GroupMachine;
  /** The rows that were written so far. Keys are in hex. */
  readonly #store = new Map<string, Buffer>();
  #cut: { readonly rows: CheckpointView; readonly time: number } | undefined;
  /** Entries since the cut. */
  #since: { readonly entry: Buffer; readonly at: LogPosition }[] = [];
  #rebuilt: GroupMachine | undefined;
  #applied = 0;
  #compareAt = FIRST_COMPARISON;

  /** `make` returns a machine of the same kind with empty tables. */
  constructor(machine: GroupMachine, make: () => GroupMachine) {
    this.#machine = machine;
    this.#make = make;
  }

  /** An entry has been applied. @throws BrokenPromise */
  applied(entry: Buffer, at: LogPosition): void {
    this.#applied++;
    this.#rebuilt?.applyEntry(entry, at);
    this.#since.push({ entry, at });
    if (this.#cut !== undefined && this.#tell(this.#cut)) this.#cut = undefined;
    if (this.#cut !== undefined) return;
    this.#cut = { rows: this.#machine.beginCheckpoint(), time: at.time };
    this.#since = [];
  }

  /** True when the whole cut was written. */
  #tell({ rows, time }: { readonly rows: CheckpointView; readonly time: number }): boolean {
    const slice = rows.next(SLICE_BYTES);
    if (slice !== null) {
      this.#keep(slice);
      return false;
    }
    rows.onFlushed();
    if (this.#applied < this.#compareAt) return true;
    this.#compareAt = 2 * this.#applied;
    const print = this.#machine.fingerprint();
    const before = this.#rebuilt;
    this.#rebuilt = this.#beBorn(time);
    for (const machine of [before, this.#rebuilt])
      if (machine !== undefined && machine.fingerprint() !== print)
        throw new BrokenPromise(
          'Replicas: a state machine that was rebuilt from checkpoint rows has a different state',
        );
    return true;
  }

  #beBorn(time: number): GroupMachine {
    const reborn = this.#make();
    for (const key of [...this.#store.keys()].sort())
      reborn.loadRow(Buffer.from(key, 'hex'), this.#store.get(key) as Buffer);
    reborn.onRestored(time);
    for (const { entry, at } of this.#since) reborn.applyEntry(entry, at);
    return reborn;
  }

  #keep(slice: Buffer): void {
    for (let at = 0; at < slice.length; ) {
      const start = at + 8;
      const end = start + slice.readUInt32BE(at);
      const length = slice.readUInt32BE(at + 4);
      const key = slice.toString('hex', start, end);
      at = length === GONE ? end : end + length;
      if (length === GONE) this.#store.delete(key);
      else this.#store.set(key, slice.subarray(end, at));
    }
  }
}

/**
 * Simulated state stores. Their content outlives processes, like that of a simulated disk. A commit is first written, so that a new process may find it, and
 * then flushed, so that it survives a power cut. Latencies come from a seed. Faults are those of the node's disk, for the path of the state store's file:
 * `sync` for transactions, `open` for openings, and the room of the disk.
 */

import type { StateStore, StateStoreProvider, StoredMetadata } from '../../node/world/state-store.js';
import type { Callback } from '../../node/world/world.js';
import type { Random, Scheduler } from '../../protocol/env.js';
import type { Faults } from './faults.js';
import { type Deliver, later, type Machine, type Medium, SimStore } from './state-store.js';
import { checkedValue, EMPTY, type State } from './store-state.js';

/** The file of a state store: faults find the store by its path. */
const FILE = 'data.mdb';

/** Longest duration of an opening, ms. */
const OPEN_MS_MAX = 30;

export interface SimStoresOptions {
  readonly scheduler: Scheduler;
  /** For random latencies. */
  readonly random: Random;
  /** The faults of the disk with the state stores. */
  readonly faults: Faults;
  /** Called when a head was written, and everything that was committed before it: from now on it may survive a power cut. */
  readonly written?: (head: StoredMetadata, state: State) => void;
}

/** All state stores of one machine. */
export class SimStores {
  readonly #options: SimStoresOptions;
  readonly #media = new Map<string, Medium>();
  /** Counts processes: handles of an earlier one are dead. */
  #life = 0;

  constructor(options: SimStoresOptions) {
    this.#options = options;
  }

  /** The state stores for a new process, until `kill` or `crash`. `deliver` passes the results of its calls on. */
  mount(deliver: Deliver = (task) => task()): StateStoreProvider {
    const life = this.#life;
    const alive = () => this.#life === life;
    const machine: Machine = { ...this.#options, alive, deliver };
    return {
      open: (folder, done) => {
        if (alive()) openStore(machine, this.#medium(folder), done);
      },
      verify: (folder, done) => {
        if (alive())
          later(machine, OPEN_MS_MAX, () => machine.deliver(() => done(null, isSound(this.#medium(folder)))));
      },
      quarantine: (folder, done) => {
        if (alive()) later(machine, OPEN_MS_MAX, () => machine.deliver(() => done(null, this.#setAside(folder))));
      },
    };
  }

  /** The process is killed: a transaction that was not written is lost, one that was written stays, flushed or not. */
  kill(): void {
    this.#life++;
  }

  /** The power fails. A transaction that was written but not flushed is lost or kept: as `fate` says, or else at random. */
  crash({ random, fate }: { readonly random: Random; readonly fate?: 'lost' | 'kept' }): void {
    this.kill();
    for (const medium of this.#media.values()) {
      if (medium.written === medium.flushed) continue;
      const met = fate ?? (random.uint32() % 2 === 0 ? 'lost' : 'kept');
      if (met === 'lost') this.#options.faults.count('un-flushed transaction lost');
      medium.flushed = met === 'lost' ? medium.flushed : medium.written;
      medium.written = medium.flushed;
    }
  }

  /** Lets a bit of a stored row rot, on the medium and for all further reads; false when there is no row. */
  rot(folder: string, random: Random): boolean {
    const rows = [...this.#medium(folder).written.spaces.values()].flat();
    const row = rows[random.uint32() % Math.max(1, rows.length)];
    if (row === undefined) return false;
    const bit = random.uint32() % (row.sealed.length * 8);
    row.sealed[bit >>> 3] = (row.sealed[bit >>> 3] ?? 0) ^ (1 << (bit & 7));
    this.#options.faults.count('row rotted');
    return true;
  }

  /** The state of a folder after a power cut. */
  flushed(folder: string): State {
    return this.#media.get(folder)?.flushed ?? EMPTY;
  }

  /** Folders with a state store, sorted. */
  folders(): string[] {
    return [...this.#media.keys()].sort();
  }

  /** Like `SimulatedDisk.copy`, for the state store in a folder. */
  copy(folder: string): () => void {
    const { path, written, bytes } = this.#medium(folder);
    return () => {
      this.erase(folder);
      this.#options.faults.free_bytes -= bytes;
      this.#media.set(folder, { path, written, flushed: written, bytes });
    };
  }

  /** Removes a folder with everything in it. */
  erase(folder: string): void {
    const medium = this.#media.get(folder);
    if (medium !== undefined) this.#options.faults.free_bytes += medium.bytes;
    this.#media.delete(folder);
  }

  #setAside(folder: string): string | null {
    const medium = this.#media.get(folder);
    if (medium === undefined) return null;
    let number = 1;
    while (this.#media.has(`${folder}.damaged-${number}`)) number++;
    const path = `${folder}.damaged-${number}`;
    this.#media.delete(folder);
    this.#media.set(path, { ...medium, path: `${path}/${FILE}` });
    return path;
  }

  #medium(folder: string): Medium {
    const found = this.#media.get(folder) ?? { path: `${folder}/${FILE}`, written: EMPTY, flushed: EMPTY, bytes: 0 };
    this.#media.set(folder, found);
    return found;
  }
}

/** Opens a state store. What an earlier process has written is flushed before the new one sees it. */
function openStore(machine: Machine, medium: Medium, done: Callback<StateStore | null>): void {
  const failure = machine.faults.failureOf({ operation: 'open', path: medium.path });
  later(machine, OPEN_MS_MAX, () => {
    if (failure === null) medium.flushed = medium.written;
    machine.deliver(() => (failure ? done(failure, null) : done(null, new SimStore(machine, medium))));
  });
}

function isSound({ path, written }: Medium): boolean {
  try {
    for (const [space, rows] of written.spaces) for (const row of rows) checkedValue(space, row, path);
    return true;
  } catch {
    return false;
  }
}

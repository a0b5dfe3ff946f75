/**
 * Simulated state stores. Their content outlives processes, like that of a simulated disk. A commit is first written, so that a new process may find it, and
 * then flushed, so that it survives a power cut. Latencies come from a seed. Faults are those of the node's disk, for the path of the state store's file:
 * `sync` for transactions, `open` for openings, and the room of the disk.
 */

import type { StateStore, StateStoreProvider, StoredMetadata } from '../../node/world/state-store.js';
import type { Callback } from '../../node/world/world.js';
import type { Random, Scheduler } from '../../protocol/env.js';
import type { DiskFaults } from './faults.js';
import {
  type DeliverCallback,
  runAfterRandomDelay,
  SimulatedStateStore,
  type StoreFile,
  type StoreHost,
} from './state-store.js';
import { EMPTY_CONTENT, type StoreContent, unsealValue } from './store-state.js';

/** The file of a state store: faults find the store by its path. */
const STATE_STORE_FILE = 'data.mdb';

/** Longest duration of an opening, ms. */
const OPEN_MS_MAX = 30;

export interface SimulatedStateStoresOptions {
  readonly scheduler: Scheduler;
  /** For random latencies. */
  readonly random: Random;
  /** The faults of the disk with the state stores. */
  readonly faults: DiskFaults;
  /** Called when a head was written, and everything that was committed before it: from now on it may survive a power cut. */
  readonly onCheckpointWritten?: (metadata: StoredMetadata, state: StoreContent) => void;
}

/** All state stores of one machine. */
export class SimulatedStateStores {
  readonly #options: SimulatedStateStoresOptions;
  readonly #files = new Map<string, StoreFile>();
  /** Counts processes: handles of an earlier one are dead. */
  #generation = 0;

  constructor(options: SimulatedStateStoresOptions) {
    this.#options = options;
  }

  /** The state stores for a new process, until `kill` or `crash`. `deliver` passes the results of its calls on. */
  mount(deliver: DeliverCallback = (task) => task()): StateStoreProvider {
    const generation = this.#generation;
    const isAlive = () => this.#generation === generation;
    const host: StoreHost = { ...this.#options, isAlive, deliver };
    return {
      open: (directory, done) => {
        if (isAlive()) openStore(host, this.#getOrCreateFile(directory), done);
      },
      verify: (directory, done) => {
        if (isAlive())
          runAfterRandomDelay(host, OPEN_MS_MAX, () =>
            host.deliver(() => done(null, isIntact(this.#getOrCreateFile(directory)))),
          );
      },
      quarantine: (directory, done) => {
        if (isAlive())
          runAfterRandomDelay(host, OPEN_MS_MAX, () => host.deliver(() => done(null, this.#quarantine(directory))));
      },
    };
  }

  /** The process is killed: a transaction that was not written is lost, one that was written stays, flushed or not. */
  kill(): void {
    this.#generation++;
  }

  /** The power fails. A transaction that was written but not flushed is lost or kept: as `fate` says, or else at random. */
  crash({ random, fate }: { readonly random: Random; readonly fate?: 'lost' | 'kept' }): void {
    this.kill();
    for (const file of this.#files.values()) {
      if (file.written === file.flushed) continue;
      const outcome = fate ?? (random.uint32() % 2 === 0 ? 'lost' : 'kept');
      if (outcome === 'lost') this.#options.faults.onFault('un-flushed transaction lost');
      file.flushed = outcome === 'lost' ? file.flushed : file.written;
      file.written = file.flushed;
    }
  }

  /** Lets a bit of a stored row rot, on the medium and for all further reads; false when there is no row. */
  corruptRow(directory: string, random: Random): boolean {
    const rows = [...this.#getOrCreateFile(directory).written.spaces.values()].flat();
    const row = rows[random.uint32() % Math.max(1, rows.length)];
    if (row === undefined) return false;
    const bit = random.uint32() % (row.sealed.length * 8);
    row.sealed[bit >>> 3] = (row.sealed[bit >>> 3] ?? 0) ^ (1 << (bit & 7));
    this.#options.faults.onFault('row rotted');
    return true;
  }

  /** The state of a folder after a power cut. */
  flushedContent(directory: string): StoreContent {
    return this.#files.get(directory)?.flushed ?? EMPTY_CONTENT;
  }

  /** Folders with a state store, sorted. */
  directories(): string[] {
    return [...this.#files.keys()].sort();
  }

  /** Like `SimulatedDisk.copy`, for the state store in a folder. */
  snapshot(directory: string): () => void {
    const { path, written, bytes } = this.#getOrCreateFile(directory);
    return () => {
      this.erase(directory);
      this.#options.faults.free_bytes -= bytes;
      this.#files.set(directory, { path, written, flushed: written, bytes });
    };
  }

  /** Removes a folder with everything in it. */
  erase(directory: string): void {
    const file = this.#files.get(directory);
    if (file !== undefined) this.#options.faults.free_bytes += file.bytes;
    this.#files.delete(directory);
  }

  #quarantine(directory: string): string | null {
    const file = this.#files.get(directory);
    if (file === undefined) return null;
    let number = 1;
    while (this.#files.has(`${directory}.damaged-${number}`)) number++;
    const path = `${directory}.damaged-${number}`;
    this.#files.delete(directory);
    this.#files.set(path, { ...file, path: `${path}/${STATE_STORE_FILE}` });
    return path;
  }

  #getOrCreateFile(directory: string): StoreFile {
    const found = this.#files.get(directory) ?? {
      path: `${directory}/${STATE_STORE_FILE}`,
      written: EMPTY_CONTENT,
      flushed: EMPTY_CONTENT,
      bytes: 0,
    };
    this.#files.set(directory, found);
    return found;
  }
}

/** Opens a state store. What an earlier process has written is flushed before the new one sees it. */
function openStore(host: StoreHost, file: StoreFile, done: Callback<StateStore | null>): void {
  const failure = host.faults.failureOf({ operation: 'open', path: file.path });
  runAfterRandomDelay(host, OPEN_MS_MAX, () => {
    if (failure === null) file.flushed = file.written;
    host.deliver(() => (failure ? done(failure, null) : done(null, new SimulatedStateStore(host, file))));
  });
}

function isIntact({ path, written }: StoreFile): boolean {
  try {
    for (const [space, rows] of written.spaces) for (const row of rows) unsealValue(space, row, path);
    return true;
  } catch {
    return false;
  }
}

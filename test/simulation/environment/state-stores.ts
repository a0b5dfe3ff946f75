/**
 * The simulated state stores of one machine, whose content outlives processes. A commit is first written, so that a new
 * process can find it, and then flushed, so that it survives a power failure. Latencies are random. The disk's faults
 * apply to the store's file: `sync` faults to transactions, `open` faults to opening it, and the free space limit to
 * its growth.
 */

import type { Callback } from '../../../node/environment/environment.js';
import type { StateStore, StateStoreProvider, StoredMetadata } from '../../../node/environment/state-store.js';
import type { Random, Scheduler } from '../../../protocol/platform/env.js';
import type { DiskFaults } from './disk-faults.js';
import {
  type DeliverCallback,
  removeCopy,
  runAfterRandomDelay,
  SimulatedStateStore,
  type StoreFile,
  type StoreHost,
} from './state-store.js';
import { EMPTY_CONTENT, readVerifiedValue, type StoreContent } from './store-content.js';

/** File name of a state store. Disk faults select the store by this path. */
const STATE_STORE_FILE = 'data.mdb';

/** Maximum time to open a state store, in ms. */
const OPEN_LATENCY_MS_MAX = 30;

export interface SimulatedStateStoresOptions {
  readonly scheduler: Scheduler;
  /** Source of the random latencies. */
  readonly random: Random;
  /** The injected faults of the disk that holds the state stores. */
  readonly faults: DiskFaults;
  /** Called when checkpoint metadata and all earlier commits have been written, and so may survive a power failure. */
  readonly onCheckpointWritten?: (metadata: StoredMetadata, state: StoreContent) => void;
}

/** All state stores of one machine. */
export class SimulatedStateStores {
  readonly #options: SimulatedStateStoresOptions;
  readonly #filesByDirectory = new Map<string, StoreFile>();
  /** Incremented whenever the node's process dies, which invalidates the state stores that the process had open. */
  #processGeneration = 0;

  constructor(options: SimulatedStateStoresOptions) {
    this.#options = options;
  }

  /** Returns the state stores for a new process, valid until `kill` or `crash`. `deliver` runs its callbacks. */
  mount(deliver: DeliverCallback = (task) => task()): StateStoreProvider {
    const generation = this.#processGeneration;
    const isAlive = () => this.#processGeneration === generation;
    const host: StoreHost = { ...this.#options, isAlive, deliver };
    return {
      open: (directory, done) => {
        if (isAlive()) openStore(host, this.#getOrCreateFile(directory), done);
      },
      verify: (directory, done) => {
        if (isAlive())
          runAfterRandomDelay(host, OPEN_LATENCY_MS_MAX, () =>
            host.deliver(() => done(null, isIntact(this.#getOrCreateFile(directory)))),
          );
      },
      quarantine: (directory, done) => {
        if (isAlive())
          runAfterRandomDelay(host, OPEN_LATENCY_MS_MAX, () =>
            host.deliver(() => done(null, this.#quarantine(directory))),
          );
      },
    };
  }

  /**
   * Simulates a process kill: unwritten transactions are lost, and written ones survive even if they are not flushed.
   */
  kill(): void {
    this.#processGeneration++;
  }

  /**
   * Simulates a power failure. A written but unflushed transaction is randomly lost or kept, unless `fate` sets the
   * outcome.
   */
  crash({ random, fate }: { readonly random: Random; readonly fate?: 'lost' | 'kept' }): void {
    this.kill();
    for (const file of this.#filesByDirectory.values()) {
      if (file.written === file.flushed) continue;
      const outcome = fate ?? (random.uint32() % 2 === 0 ? 'lost' : 'kept');
      if (outcome === 'lost') this.#options.faults.onFault('un-flushed transaction lost');
      file.flushed = outcome === 'lost' ? file.flushed : file.written;
      file.written = file.flushed;
    }
  }

  /** Flips a bit in a random stored row, for all further reads. Returns false if there are no rows. */
  corruptRow(directory: string, random: Random): boolean {
    const rows = [...this.#getOrCreateFile(directory).written.spaces.values()].flat();
    const row = rows[random.uint32() % Math.max(1, rows.length)];
    if (row === undefined) return false;
    const bit = random.uint32() % (row.sealed.length * 8);
    row.sealed[bit >>> 3] = (row.sealed[bit >>> 3] ?? 0) ^ (1 << (bit & 7));
    this.#options.faults.onFault('row rotted');
    return true;
  }

  /** Returns the content of the state store in `directory` that is certain to survive a power failure. */
  flushedContent(directory: string): StoreContent {
    return this.#filesByDirectory.get(directory)?.flushed ?? EMPTY_CONTENT;
  }

  /** Returns the directories that contain a state store, sorted. */
  directories(): string[] {
    return [...this.#filesByDirectory.keys()].sort();
  }

  /** Copies the state store in `directory`, and returns a function that restores the copy. */
  snapshot(directory: string): () => void {
    const { path, written, bytes } = this.#getOrCreateFile(directory);
    return () => {
      this.erase(directory);
      this.#options.faults.free_bytes -= bytes;
      this.#filesByDirectory.set(directory, { path, written, flushed: written, bytes, copyBytes: 0 });
    };
  }

  /** Deletes the state store in `directory`, and frees its disk space. */
  erase(directory: string): void {
    const file = this.#filesByDirectory.get(directory);
    if (file !== undefined) this.#options.faults.free_bytes += file.bytes + file.copyBytes;
    this.#filesByDirectory.delete(directory);
  }

  #quarantine(directory: string): string | null {
    const file = this.#filesByDirectory.get(directory);
    if (file === undefined) return null;
    let number = 1;
    while (this.#filesByDirectory.has(`${directory}.damaged-${number}`)) number++;
    const path = `${directory}.damaged-${number}`;
    this.#filesByDirectory.delete(directory);
    this.#filesByDirectory.set(path, { ...file, path: `${path}/${STATE_STORE_FILE}` });
    return path;
  }

  #getOrCreateFile(directory: string): StoreFile {
    const found = this.#filesByDirectory.get(directory) ?? {
      path: `${directory}/${STATE_STORE_FILE}`,
      written: EMPTY_CONTENT,
      flushed: EMPTY_CONTENT,
      bytes: 0,
      copyBytes: 0,
    };
    this.#filesByDirectory.set(directory, found);
    return found;
  }
}

/** Opens a state store. Transactions that an earlier process wrote are flushed before the new process sees them. */
function openStore(host: StoreHost, file: StoreFile, done: Callback<StateStore | null>): void {
  const failure = host.faults.failureOf({ operation: 'open', path: file.path });
  runAfterRandomDelay(host, OPEN_LATENCY_MS_MAX, () => {
    if (failure === null) file.flushed = file.written;
    removeCopy(file, host.faults);
    host.deliver(() => (failure ? done(failure, null) : done(null, new SimulatedStateStore(host, file))));
  });
}

function isIntact({ path, written }: StoreFile): boolean {
  try {
    for (const [space, rows] of written.spaces) for (const row of rows) readVerifiedValue(space, row, path);
    return true;
  } catch {
    return false;
  }
}

/**
 * The simulated machine of one node. It keeps the disk across process restarts, and tracks the faults injected into it.
 */

import type { Environment, FileError } from '../../../node/environment/environment.js';
import type { Node } from '../../../node/process/server/node.js';
import { NEWEST_ENTRY_VERSION } from '../../../node/raft/entry-batch.js';
import { type CheckpointMetadata, decodeStoredMetadata } from '../../../node/storage/checkpoint-metadata.js';
import type { Identity } from '../../../node/storage/identity.js';
import { parseSegmentName } from '../../../node/storage/segment.js';
import type { Random } from '../../../protocol/platform/env.js';
import { ALLOWED_ERRORS } from '../checkers/allowed-errors.js';
import type { SimulatedDisk } from '../environment/disk.js';
import type { SimulatedNetwork } from '../environment/network.js';
import type { SimulatedStateStores } from '../environment/state-stores.js';
import { bytesOf, EMPTY_CONTENT } from '../environment/store-content.js';
import type { SimulatedProcess } from '../environment/time.js';
import { asOlderRelease } from './older-release.js';

/** A machine's disk and the state stores on it, which are replaced together. */
export interface MachineStorage {
  readonly disk: SimulatedDisk;
  readonly stores: SimulatedStateStores;
}

/** Error codes with which a node exits when it detects corrupt or rolled-back data. */
const CORRUPTION_CODES: ReadonlySet<string> = new Set(['ROT', 'OLDER_COPY']);

export class SimulatedMachine {
  readonly id: string;
  address: string;
  /** If set, the node listens on this address, and only advertises `address`. */
  listen: string | undefined;
  /** True if the node joins an existing cluster instead of being an initial member. */
  isJoiner: boolean;
  /** True if the node runs on an empty disk under the name of a lost member. */
  isImpostor = false;
  /**
   * True if the data directory was rolled back and the node has not detected that yet. Its data then does not reflect
   * the votes and acknowledgements that it has sent.
   */
  isRolledBack = false;
  /** The highest entry format version that the node advertises. Lower it to simulate an older release. */
  entriesVersion = NEWEST_ENTRY_VERSION;
  /** True if the node has ever simulated an older release, so peers may know its boot IDs in that release's format. */
  #ranOlderRelease = false;
  /** Offset of the machine's wall clock from the true time, in ms. */
  clockError_ms = 0;
  process: SimulatedProcess | null = null;
  node: Node | null = null;
  /** The error with which the node's process last exited, or null if it was killed or stopped. */
  exitError: Error | null = null;
  disk: SimulatedDisk;
  stores: SimulatedStateStores;
  /** Error codes with which the node is allowed to exit, or 'any'. Any other exit violates an invariant. */
  readonly #allowedExitCodes: Set<string>;
  readonly #wallTime: () => number;
  /**
   * Number of corruptions injected into the disk. `#detectedCorruptions` counts the resulting exits, and must not
   * exceed it.
   */
  #injectedCorruptions = 0;
  #detectedCorruptions = 0;

  /** `wallTime` returns the true wall-clock time, in ms since 1970. */
  constructor(id: string, address: string, isJoiner: boolean, storage: MachineStorage, wallTime: () => number) {
    this.id = id;
    this.address = address;
    this.isJoiner = isJoiner;
    this.#wallTime = wallTime;
    this.disk = storage.disk;
    this.stores = storage.stores;
    // A joining node contacts the cluster as a client, so it can fail with any error that a client can get.
    this.#allowedExitCodes = new Set(isJoiner ? ALLOWED_ERRORS : []);
  }

  replaceDisk({ disk, stores }: MachineStorage): void {
    this.disk = disk;
    this.stores = stores;
  }

  /** The time on the node process's clock, in ms, or 0 if the node is down. */
  get now(): number {
    return this.process?.now() ?? 0;
  }

  get isCorrupted(): boolean {
    return this.#injectedCorruptions > 0;
  }

  /** Allows the node to exit with one of these error codes from now on, or with any error if none is given. */
  allowExit(...codes: readonly string[]): void {
    for (const code of codes.length === 0 ? ['any'] : codes) this.#allowedExitCodes.add(code);
  }

  /**
   * Records an injected disk corruption. The node may exit once because of it, and must repair it at the next start.
   */
  recordCorruption(): void {
    this.#injectedCorruptions++;
    this.allowExit(...CORRUPTION_CODES);
  }

  /** Records that the node has exited with an error. Returns false if no injected fault explains the error. */
  recordExit({ code = '' }: FileError): boolean {
    if (CORRUPTION_CODES.has(code)) this.#detectedCorruptions++;
    // A full disk may stop a node only during startup. A running node must wait for free space.
    if (code === 'ENOSPC' && this.node === null) return true;
    return (
      this.#allowedExitCodes.has('any') ||
      (this.#allowedExitCodes.has(code) && this.#detectedCorruptions <= this.#injectedCorruptions)
    );
  }

  /** Flips a bit in a random row of the state store. Returns false if there are no rows. */
  corruptRow(random: Random): boolean {
    return this.stores.corruptRow(this.#storePath, random);
  }

  /** Deletes a file or directory while the node is down. Deleting the state store's directory also erases the store. */
  erase(path: string): void {
    const { disk, stores } = this;
    disk.erase(path);
    if (path === this.#storePath) stores.erase(path);
  }

  /**
   * Copies the data directory while the node is down. The returned function restores the copy, and must also be called
   * only while the node is down.
   */
  snapshotData(): () => void {
    const copies = [this.disk.snapshot(), this.stores.snapshot(this.#storePath)];
    return () => {
      for (const restore of copies) restore();
      this.recordCorruption();
      // If the restored copy was already repairing all its Raft groups, the node has no rollback to detect.
      const { repairing = [], shards = 0 } = this.identity() ?? {};
      this.isRolledBack = repairing.length <= shards;
    };
  }

  /** Returns the identity file on the disk, or null if it is missing or unreadable. */
  identity(): Identity | null {
    const path = `/${this.id}/identity.json`;
    try {
      return this.disk.paths().includes(path) ? JSON.parse(this.disk.contents(path).toString()) : null;
    } catch {
      return null;
    }
  }

  /** Simulates `kill -9`: the page cache survives. */
  kill(): void {
    this.disk.kill();
    this.stores.kill();
  }

  cutPower(random: Random): void {
    this.disk.crash({ random });
    this.stores.crash({ random });
  }

  /** Returns the paths of the write-ahead log segments, oldest first. */
  segments(): string[] {
    const directory = `/${this.id}/log/`;
    const paths = this.disk.paths().filter((path) => path.startsWith(directory));
    return paths.filter((path) => parseSegmentName(path.slice(directory.length))?.isComplete);
  }

  /** Returns the metadata of the Raft group's checkpoint that would survive a power failure. */
  checkpoint(group: string): CheckpointMetadata | undefined {
    const bytes = this.stores.flushedContent(this.#storePath).metadataByGroup.get(group);
    return bytes && decodeStoredMetadata(bytes);
  }

  /** Returns the number of key spaces in the state store that belong to no checkpoint. */
  countOrphanedSpaces(): number {
    const { metadataByGroup: checkpoints, spaces } = this.stores.flushedContent(this.#storePath);
    const referenced = new Set([...checkpoints.values()].map((bytes) => decodeStoredMetadata(bytes).space));
    return [...spaces.keys()].filter((space) => !referenced.has(space)).length;
  }

  /** Returns the size of the largest key space in the state store, which can be an incomplete snapshot. */
  largestSpaceBytes(): number {
    const spaces = [...this.stores.flushedContent(this.#storePath).spaces];
    return Math.max(0, ...spaces.map((space) => bytesOf({ ...EMPTY_CONTENT, spaces: new Map([space]) })));
  }

  /** Creates the environment for a node process on this machine. */
  createEnvironment(process: SimulatedProcess, network: SimulatedNetwork, random: Random): Environment {
    const { disk, stores } = this;
    this.#ranOlderRelease ||= this.entriesVersion < NEWEST_ENTRY_VERSION;
    return {
      scheduler: process,
      network: this.#ranOlderRelease
        ? asOlderRelease(network.forProcess(process), this.entriesVersion)
        : network.forProcess(process),
      random,
      wall: () => this.#wallTime() + this.clockError_ms,
      files: disk.mount((task) => process.run(task)),
      stores: stores.mount((task) => process.run(task)),
    };
  }

  get #storePath(): string {
    return `/${this.id}/base`;
  }
}

/** The machine of a node: its disk outlives its processes. It also remembers what was done to the disk. */

import type { Node } from '../../node/node.js';
import { ENTRIES_VERSION } from '../../node/raft/run.js';
import { type CheckpointMetadata, decodeCheckpointMetadata } from '../../node/storage/checkpoint-head.js';
import type { Identity } from '../../node/storage/identity.js';
import { parseSegmentName } from '../../node/storage/segment.js';
import type { Environment, FileError } from '../../node/world/world.js';
import type { Random } from '../../protocol/env.js';
import { ALLOWED_ERRORS } from './fair.js';
import type { SimulatedDisk } from './files.js';
import type { SimulatedNetwork } from './network.js';
import { asOlderRelease } from './older-release.js';
import type { SimulatedStateStores } from './state-stores.js';
import type { SimulatedProcess } from './time.js';

/** What a machine loses with its disk. */
export interface MachineStorage {
  readonly disk: SimulatedDisk;
  /** State stores on the same disk. */
  readonly stores: SimulatedStateStores;
}

/** Errors of a node that finds damaged data. */
const CORRUPTION_CODES: ReadonlySet<string> = new Set(['ROT', 'OLDER_COPY']);

export class SimulatedMachine {
  readonly id: string;
  address: string;
  /** True for a node that joins an existing cluster. */
  isJoiner: boolean;
  /** True when the node has the name of another one, whose data is lost. */
  isImpostor = false;
  /** True when an older copy of its folder was put back, and the node has not found out yet: its data says nothing about what it had promised. */
  isRolledBack = false;
  /** The newest version of entries that the node understands, as far as others can tell (older-release.ts). */
  entriesVersion = ENTRIES_VERSION;
  /** True when others may know its starts by names that an older release gave. */
  #ranOlderRelease = false;
  /** The error of its wall clock, ms. */
  clockError_ms = 0;
  process: SimulatedProcess | null = null;
  node: Node | null = null;
  /** The error with which its process ended by itself last. */
  exitError: Error | null = null;
  disk: SimulatedDisk;
  stores: SimulatedStateStores;
  /** Codes of errors with which the node may end by itself, or 'any'. Another error breaks a promise. */
  readonly #allowedExitCodes: Set<string>;
  readonly #wallTime: () => number;
  /** How often its disk was damaged, and how often the node has ended because of that: each damage is found once. */
  #injectedCorruptions = 0;
  #detectedCorruptions = 0;

  /** `date` returns the true date, ms since 1970. */
  constructor(id: string, address: string, isJoiner: boolean, storage: MachineStorage, wallTime: () => number) {
    this.id = id;
    this.address = address;
    this.isJoiner = isJoiner;
    this.#wallTime = wallTime;
    this.disk = storage.disk;
    this.stores = storage.stores;
    // A node that joins asks like a client, so it may get the errors of clients.
    this.#allowedExitCodes = new Set(isJoiner ? ALLOWED_ERRORS : []);
  }

  /** The disk is replaced. */
  replaceDisk({ disk, stores }: MachineStorage): void {
    this.disk = disk;
    this.stores = stores;
  }

  /** The clock of its process, ms. */
  get now(): number {
    return this.process?.now() ?? 0;
  }

  get isCorrupted(): boolean {
    return this.#injectedCorruptions > 0;
  }

  /** From now on, the node may end by itself because of faults: with errors of these codes, or with any error. */
  allowExit(...codes: readonly string[]): void {
    for (const code of codes.length === 0 ? ['any'] : codes) this.#allowedExitCodes.add(code);
  }

  /** The disk was damaged: the node may end once because of that, and its next start has to repair it. */
  recordCorruption(): void {
    this.#injectedCorruptions++;
    this.allowExit(...CORRUPTION_CODES);
  }

  /** The node has ended by itself. False when it had no reason to. */
  recordExit({ code = '' }: FileError): boolean {
    if (CORRUPTION_CODES.has(code)) this.#detectedCorruptions++;
    // A full disk may stop a node only at its start. Later it waits for room.
    if (code === 'ENOSPC' && this.node === null) return true;
    return (
      this.#allowedExitCodes.has('any') ||
      (this.#allowedExitCodes.has(code) && this.#detectedCorruptions <= this.#injectedCorruptions)
    );
  }

  /** Lets a bit rot in a row of its state store; false when there is none. */
  corruptRow(random: Random): boolean {
    return this.stores.corruptRow(this.#storePath, random);
  }

  /** Removes a file or a folder while the node is down. If it is the folder of the state store, that is lost too. */
  erase(path: string): void {
    const { disk, stores } = this;
    disk.erase(path);
    if (path === this.#storePath) stores.erase(path);
  }

  /** Copies the data folder while the node is down. The returned function puts the copy back, and may be called only while the node is down again. */
  snapshot(): () => void {
    const copies = [this.disk.snapshot(), this.stores.snapshot(this.#storePath)];
    return () => {
      for (const restore of copies) restore();
      this.recordCorruption();
      // A node that refills all groups anyway has nothing to find out.
      const { repairing = [], shards = 0 } = this.identity() ?? {};
      this.isRolledBack = repairing.length <= shards;
    };
  }

  /** The identity on its disk; null when there is none that can be read. */
  identity(): Identity | null {
    const path = `/${this.id}/identity.json`;
    try {
      return this.disk.paths().includes(path) ? JSON.parse(this.disk.contents(path).toString()) : null;
    } catch {
      return null;
    }
  }

  /** kill -9: the page cache survives. */
  kill(): void {
    this.disk.kill();
    this.stores.kill();
  }

  cutPower(random: Random): void {
    this.disk.crash({ random });
    this.stores.crash({ random });
  }

  /** Paths of the segments of its log, oldest first. */
  segments(): string[] {
    const directory = `/${this.id}/log/`;
    const paths = this.disk.paths().filter((path) => path.startsWith(directory));
    return paths.filter((path) => parseSegmentName(path.slice(directory.length))?.isComplete);
  }

  /** The checkpoint of a group that the node would have after a power cut. */
  checkpoint(group: string): CheckpointMetadata | undefined {
    const bytes = this.stores.flushedContent(this.#storePath).heads.get(group);
    return bytes && decodeCheckpointMetadata(bytes);
  }

  /** Number of spaces in the state store whose rows belong to no checkpoint. */
  countOrphanedSpaces(): number {
    const { heads: checkpoints, spaces } = this.stores.flushedContent(this.#storePath);
    const referenced = new Set([...checkpoints.values()].map((bytes) => decodeCheckpointMetadata(bytes).space));
    return [...spaces.keys()].filter((space) => !referenced.has(space)).length;
  }

  /** The surroundings of a process on this machine. */
  createEnvironment(process: SimulatedProcess, network: SimulatedNetwork, random: Random): Environment {
    const { disk, stores } = this;
    this.#ranOlderRelease ||= this.entriesVersion < ENTRIES_VERSION;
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

/** The machine of a node: its disk outlives its processes. It also remembers what was done to the disk. */

import type { Node } from '../../node/node.js';
import { ENTRIES_VERSION } from '../../node/raft/run.js';
import { type CheckpointMetadata, decodeCheckpointMetadata } from '../../node/storage/checkpoint-head.js';
import type { Identity } from '../../node/storage/identity.js';
import { parseSegmentName } from '../../node/storage/segment.js';
import type { Environment, FileError } from '../../node/world/world.js';
import type { Random } from '../../protocol/env.js';
import { FAIR } from './fair.js';
import type { SimulatedDisk } from './files.js';
import type { SimulatedNetwork } from './network.js';
import { asOlderRelease } from './older-release.js';
import type { SimStores } from './state-stores.js';
import type { Process } from './time.js';

/** What a machine loses with its disk. */
export interface Storage {
  readonly disk: SimulatedDisk;
  /** State stores on the same disk. */
  readonly stores: SimStores;
}

/** Errors of a node that finds damaged data. */
const DAMAGED: ReadonlySet<string> = new Set(['ROT', 'OLDER_COPY']);

export class Machine {
  readonly id: string;
  address: string;
  /** True for a node that joins an existing cluster. */
  joined: boolean;
  /** True when the node has the name of another one, whose data is lost. */
  impostor = false;
  /** True when an older copy of its folder was put back, and the node has not found out yet: its data says nothing about what it had promised. */
  isOlder = false;
  /** The newest version of entries that the node understands, as far as others can tell (older-release.ts). */
  entries = ENTRIES_VERSION;
  /** True when others may know its starts by names that an older release gave. */
  #wasOlder = false;
  /** The error of its wall clock, ms. */
  wrong_ms = 0;
  process: Process | null = null;
  node: Node | null = null;
  /** The error with which its process ended by itself last. */
  end: Error | null = null;
  disk: SimulatedDisk;
  stores: SimStores;
  /** Codes of errors with which the node may end by itself, or 'any'. Another error breaks a promise. */
  readonly #excuses: Set<string>;
  readonly #date: () => number;
  /** How often its disk was damaged, and how often the node has ended because of that: each damage is found once. */
  #damages = 0;
  #found = 0;

  /** `date` returns the true date, ms since 1970. */
  constructor(id: string, address: string, joined: boolean, storage: Storage, date: () => number) {
    this.id = id;
    this.address = address;
    this.joined = joined;
    this.#date = date;
    this.disk = storage.disk;
    this.stores = storage.stores;
    // A node that joins asks like a client, so it may get the errors of clients.
    this.#excuses = new Set(joined ? FAIR : []);
  }

  /** The disk is replaced. */
  renew({ disk, stores }: Storage): void {
    this.disk = disk;
    this.stores = stores;
  }

  /** The clock of its process, ms. */
  get now(): number {
    return this.process?.now() ?? 0;
  }

  get isDamaged(): boolean {
    return this.#damages > 0;
  }

  /** From now on, the node may end by itself because of faults: with errors of these codes, or with any error. */
  mayEnd(...codes: readonly string[]): void {
    for (const code of codes.length === 0 ? ['any'] : codes) this.#excuses.add(code);
  }

  /** The disk was damaged: the node may end once because of that, and its next start has to repair it. */
  damaged(): void {
    this.#damages++;
    this.mayEnd(...DAMAGED);
  }

  /** The node has ended by itself. False when it had no reason to. */
  excuses({ code = '' }: FileError): boolean {
    if (DAMAGED.has(code)) this.#found++;
    // A full disk may stop a node only at its start. Later it waits for room.
    if (code === 'ENOSPC' && this.node === null) return true;
    return this.#excuses.has('any') || (this.#excuses.has(code) && this.#found <= this.#damages);
  }

  /** Lets a bit rot in a row of its state store; false when there is none. */
  rotRow(random: Random): boolean {
    return this.stores.rot(this.#store, random);
  }

  /** Removes a file or a folder while the node is down. If it is the folder of the state store, that is lost too. */
  lose(path: string): void {
    const { disk, stores } = this;
    disk.lose(path);
    if (path === this.#store) stores.erase(path);
  }

  /** Copies the data folder while the node is down. The returned function puts the copy back, and may be called only while the node is down again. */
  copy(): () => void {
    const copies = [this.disk.copy(), this.stores.copy(this.#store)];
    return () => {
      for (const putBack of copies) putBack();
      this.damaged();
      // A node that refills all groups anyway has nothing to find out.
      const { repairing = [], shards = 0 } = this.identity() ?? {};
      this.isOlder = repairing.length <= shards;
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
    const folder = `/${this.id}/log/`;
    const paths = this.disk.paths().filter((path) => path.startsWith(folder));
    return paths.filter((path) => parseSegmentName(path.slice(folder.length))?.isComplete);
  }

  /** The checkpoint of a group that the node would have after a power cut. */
  checkpoint(group: string): CheckpointMetadata | undefined {
    const bytes = this.stores.flushed(this.#store).heads.get(group);
    return bytes && decodeCheckpointMetadata(bytes);
  }

  /** Number of spaces in the state store whose rows belong to no checkpoint. */
  leftOver(): number {
    const { heads, spaces } = this.stores.flushed(this.#store);
    const named = new Set([...heads.values()].map((bytes) => decodeCheckpointMetadata(bytes).space));
    return [...spaces.keys()].filter((space) => !named.has(space)).length;
  }

  /** The surroundings of a process on this machine. */
  world(process: Process, network: SimulatedNetwork, random: Random): Environment {
    const { disk, stores } = this;
    this.#wasOlder ||= this.entries < ENTRIES_VERSION;
    return {
      scheduler: process,
      network: this.#wasOlder ? asOlderRelease(network.of(process), this.entries) : network.of(process),
      random,
      wall: () => this.#date() + this.wrong_ms,
      files: disk.mount((task) => process.run(task)),
      stores: stores.mount((task) => process.run(task)),
    };
  }

  get #store(): string {
    return `/${this.id}/base`;
  }
}

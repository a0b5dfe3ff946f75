/**
 * Runs real nodes in a simulated environment: starts, stops and crashes them, and checks the events that they report.
 */

import type { CacheSettings } from '../../../node/cache/node-cache.js';
import { decodeEntry } from '../../../node/engine/log-entries.js';
import type { FileError } from '../../../node/environment/environment.js';
import type { StoredMetadata } from '../../../node/environment/state-store.js';
import { createFaultyEnvironment } from '../../../node/faults/injection.js';
import type { FileSettings } from '../../../node/files/settings.js';
import type { Node } from '../../../node/process/server/node.js';
import { bootNode } from '../../../node/process/startup/boot.js';
import { type JoinOptions, join } from '../../../node/process/startup/join.js';
import { NEWEST_ENTRY_VERSION } from '../../../node/raft/entry-batch.js';
import { DEFAULT_RAFT_SETTINGS, type RaftSettings } from '../../../node/raft/types.js';
import type { StorageBudgets } from '../../../node/replication/checkpoints/checkpoints.js';
import type { Replica } from '../../../node/replication/replicas/replica.js';
import type { AuditLine } from '../../../node/requests/audit.js';
import type { MachineLimits } from '../../../node/state-machine/create-machines.js';
import type { NodeEvent } from '../../../node/stats/node-event.js';
import { decodeStoredMetadata } from '../../../node/storage/checkpoint-metadata.js';
import type { BufferLimits } from '../../../protocol/config/buffer-limits.js';
import type { Random, Scheduler } from '../../../protocol/platform/env.js';
import { COORDINATION_GROUP } from '../../../protocol/schema/routing.js';
import { shardGroupNames } from '../../../protocol/schema/shards.js';
import { decodeMessage } from '../../../protocol/wire/message-codec.js';
import { ALLOWED_ERRORS } from '../checkers/allowed-errors.js';
import { InvariantViolation } from '../checkers/invariant-violation.js';
import { RaftChecker } from '../checkers/raft-checker.js';
import { SimulatedDisk } from '../environment/disk.js';
import { SimulatedEnvironment } from '../environment/environment.js';
import { SimulatedStateStores } from '../environment/state-stores.js';
import type { StoreContent } from '../environment/store-content.js';
import type { ProcessClock, SimulatedProcess } from '../environment/time.js';
import { type MachineStorage, SimulatedMachine } from './machine.js';
import { isRejectedByOlderRelease } from './older-release.js';

/** The settings of a simulated cluster. */
export interface SimulationOptions {
  readonly nodeIds?: readonly string[];
  readonly raft?: Partial<RaftSettings>;
  /** Overrides of the Raft settings, by node ID. */
  readonly raftByNode?: Readonly<Record<string, Partial<RaftSettings>>>;
  /** Size of a write-ahead log segment. */
  readonly segment_bytes?: number;
  readonly budgets?: StorageBudgets;
  readonly buffers?: BufferLimits;
  /** The nodes' setting `connections`. Default: `connections_max`. */
  readonly connections?: number;
  /** Number of shards (default: 1). `copies` is the replication factor (default: 3). */
  readonly shards?: number;
  readonly copies?: number;
  /** The zone of each node that has one. */
  readonly zones?: Readonly<Record<string, string>>;
  /** Time after which an unresponsive member's replicas are moved to other nodes, in ms. Default: 5 min. */
  readonly replace_ms?: number;
  /** Interval between comparisons of each Raft group's replicas, ms. Default: 0 (only on demand). */
  readonly compare_ms?: number;
  /** The nodes' setting `avoid_slow_nodes`, which they read at each start. Default: true. */
  readonly avoid_slow_nodes?: boolean;
  /** If true, the test injects bugs, so a stopped or diverged replica does not fail it. Default: false. */
  readonly injectsBugs?: boolean;
  /** If true, the nodes accept the admin requests that inject faults, as with `--faults`. Default: false. */
  readonly allowsFaultInjection?: boolean;
  /** How often clients and the nodes' caches verify their waits, in ms. Default: that of a real client. */
  readonly verifyWaits_ms?: number;
  /** If true, the nodes run the quorum probe, as they do when they serve HTTP. Default: false. */
  readonly probesQuorum?: boolean;
  /** Approximate latency of a disk call, in ms. */
  readonly disk_ms?: number;
  /** Returns the capacity of a node's disk, in bytes. Default: unlimited. */
  readonly diskBytesOf?: (id: string) => number | undefined;
  /** Settings of the nodes' caches. Default: those of a real node. */
  readonly cache?: CacheSettings;
  /** Replaces `cache`, by node ID. */
  readonly cacheByNode?: Readonly<Record<string, CacheSettings>>;
  /** Settings of the nodes' file storage. Default: those of a real node. */
  readonly files?: FileSettings;
  /** Lower limits for the state machines. Default: those of a real node. */
  readonly limits?: MachineLimits;
  /** Returns the clock for each new node or client process. Default: true time. */
  readonly clock?: (random: Random) => ProcessClock;
  /** Returns the wall-clock error for each new machine, in ms. Default: no error. */
  readonly wrong_ms?: (random: Random) => number;
}

/** Called when a node sends a snapshot chunk. */
type SnapshotListener = (from: string, to: string, group: string) => void;

export const CLUSTER_NAME = 'sim';
/** Wall-clock time at which every simulation starts, in ms since 1970. */
const START_WALL_TIME = Date.UTC(2030, 0, 1);
/** Default latency of a disk call, in ms. */
const DISK_LATENCY_MS = 0.2;
/** Time after which a graceful shutdown becomes a kill, as in `concord-node`. */
const SHUTDOWN_MS_MAX = 4500;

/** The events by which a node reports a bug that it has contained. */
const BUG_EVENTS: ReadonlySet<NodeEvent> = new Set(['replica stopped', 'replicas differ', 'internal error']);

/** The nodes of a simulated cluster, with methods to start them and to inject faults. */
export class SimulatedNodes extends SimulatedEnvironment {
  /**
   * The cluster names, with their unique suffix, of which nodes have reported being a member. Each bootstrap produces a
   * distinct name.
   */
  readonly clusterNames = new Set<string>();
  /**
   * Pairs of a cache's session ID and that of its backup replica, as `owner/backup`, whose nodes ended in a way that
   * must not lose acknowledged cache writes.
   */
  readonly losslessCachePairs = new Set<string>();
  /** Called when a node's process has ended, with its fatal error, or with null if it was killed or stopped. */
  onNodeExit: (id: string, error: Error | null) => void = () => {};
  onAuditLine: (id: string, line: AuditLine) => void = () => {};
  /** Called when a checkpoint's metadata and rows have been written, and so may survive a power failure. */
  onCheckpointWritten: (id: string, metadata: StoredMetadata, state: StoreContent) => void = () => {};
  /** The `zone` setting of each node. A change takes effect at the node's next start. */
  readonly zones: Map<string, string>;
  protected readonly options: SimulationOptions;
  readonly #initialMembers: readonly string[];
  protected readonly machines = new Map<string, SimulatedMachine>();
  readonly #retiredNodes = new Set<string>();
  readonly #snapshotListeners: SnapshotListener[] = [];
  readonly #discardListeners: ((id: string) => void)[] = [];
  readonly #wallTimeSkips: { readonly at: number; readonly ms: number }[] = [];
  /** Replaces the file that the nodes of a temporary cluster share. A skip moves the true time, but no machine's clock. */
  readonly #skippedTime = {
    ids: new Set<number>(),
    total_ms: 0,
    has: (id: number): boolean => this.#skippedTime.ids.has(id),
    add: (id: number, ms: number): void => {
      this.#skippedTime.ids.add(id);
      this.#skippedTime.total_ms += ms;
      this.#moveWallTime(ms);
    },
  };
  readonly raftChecker: RaftChecker;
  protected failure: Error | null = null;

  constructor(seed: number, options: SimulationOptions = {}) {
    super(seed);
    this.options = options;
    this.zones = new Map(Object.entries(options.zones ?? {}));
    this.raftChecker = new RaftChecker({
      note: (line) => this.note(line),
      count: (eventName) => this.count(eventName),
      now: () => this.time.now(),
      wallTime: () => this.wallTime,
      clock: (id) => this.machine(id).now,
      election_ms: options.raft?.election_ms ?? DEFAULT_RAFT_SETTINGS.election_ms,
      checkpointIndex: (id, group) => this.machine(id).checkpoint(group)?.index ?? 0,
      isCorrupted: (id) => this.machine(id).isCorrupted,
      isRolledBack: (id) => this.machine(id).isRolledBack,
    });
    this.network.tap = (from, to, body) => this.#onFrameSent(from, to, body);
    this.#initialMembers = options.nodeIds ?? ['n1', 'n2', 'n3'];
    for (const id of this.#initialMembers) this.#createMachine(id, false);
  }

  get ids(): string[] {
    return [...this.machines.keys()];
  }

  /** The true wall-clock time, in ms since 1970. */
  get wallTime(): number {
    return this.wallTimeAt(this.time.now());
  }

  /** Returns the true wall-clock time at a given simulated time. */
  wallTimeAt(time: number): number {
    return this.#wallTimeSkips.reduce((date, { at, ms }) => (at <= time ? date + ms : date), START_WALL_TIME + time);
  }

  /** Advances wall-clock time without advancing simulated time. All nodes must be down. */
  skipWallTime(ms: number): void {
    const up = this.ids.filter((id) => this.isUp(id));
    if (up.length > 0) throw new Error(`cannot skip wall-clock time while ${up} are running`);
    this.#moveWallTime(ms);
  }

  /** The number of skips by `advance`. */
  get timeSkipCount(): number {
    return this.#skippedTime.ids.size;
  }

  #moveWallTime(ms: number): void {
    this.note(`wall-clock time skips ahead by ${ms} ms`);
    this.#wallTimeSkips.push({ at: this.time.now(), ms });
  }

  get groups(): [string, ...string[]] {
    return [COORDINATION_GROUP, ...shardGroupNames(this.options.shards ?? 1)];
  }

  start(...ids: readonly string[]): void {
    for (const id of ids) {
      const machine = this.machine(id);
      this.#startProcess(machine, machine.isJoiner ? [] : this.#initialMembers);
    }
  }

  /** Starts a new node that requests to join the cluster, and does so at every start until it is a member. */
  join(id: string): void {
    if (!this.machines.has(id)) this.#createMachine(id, true);
    this.start(id);
  }

  /** Starts a node with the given initial members, which can differ from those of the other nodes. */
  startWithMembers(id: string, members: readonly string[]): void {
    this.#startProcess(this.machine(id), members);
  }

  /** Simulates `kill -9`: the page cache survives. */
  kill(id: string): void {
    this.#terminateProcess(id, 'is killed');
  }

  /** Simulates a power failure of the node's machine. */
  cutPower(id: string): void {
    this.#terminateProcess(id, 'loses power', true);
  }

  /** Shuts a node down gracefully, like SIGTERM: it transfers its leaderships and exits. Then calls `done`. */
  stop(id: string, done: () => void = () => {}): void {
    const { node, process } = this.machine(id);
    if (node === null || process === null) return;
    this.note(`${id} is shutting down`);
    const end = () => {
      if (!process.alive) return;
      this.#terminateProcess(id, 'has stopped');
      done();
    };
    process.after(SHUTDOWN_MS_MAX, end);
    node.stop(end);
    // `stop` can append entries. In a paused node, the checker would otherwise date them to the end of the pause.
    if (process.alive && process.paused) this.raftChecker.checkNode(id, node);
  }

  pause(id: string): void {
    this.note(`${id} is paused`);
    this.machine(id).process?.pause();
  }

  resume(id: string): void {
    this.note(`${id} is resumed`);
    this.machine(id).process?.resume();
  }

  /** Calls `action` once, when the next snapshot chunk is sent. */
  onSnapshot(action: SnapshotListener): void {
    this.#snapshotListeners.push(action);
  }

  /** Calls `action` once, when a node next writes that it has discarded a shard's state, before that is flushed. */
  onDiscard(action: (id: string) => void): void {
    this.#discardListeners.push(action);
  }

  /** Kills a node or its impostor and prevents its restart, to simulate its permanent loss. */
  retire(id: string): void {
    const machine = this.machine(id);
    if (this.#retiredNodes.has(id) && !machine.isImpostor) return;
    machine.isImpostor = false;
    this.note(`${id} is permanently lost`);
    this.count('node lost for good');
    this.#retiredNodes.add(id);
    this.kill(id);
  }

  isRetired(id: string): boolean {
    return this.#retiredNodes.has(id);
  }

  /** Starts a node with an empty disk under the name of a lost member. The cluster must reject it. */
  startImpostor(id: string): void {
    const machine = this.machine(id);
    // Unlike `replaceDisk`, keep the Raft checker's record of the lost node's acknowledgements, because its messages
    // may still be in flight.
    machine.replaceDisk(this.#createStorage(id));
    machine.isJoiner = true;
    machine.isImpostor = true;
    machine.allowExit('NAME_TAKEN', ...ALLOWED_ERRORS);
    this.start(id);
  }

  /** True if a committed entry has removed the member. */
  isRemoved(id: string): boolean {
    return this.raftChecker.entries(COORDINATION_GROUP).some(({ entry }) => {
      const decoded = decodeEntry(entry);
      return decoded?.kind === 'gone' && decoded.members.some(([member]) => member === id);
    });
  }

  /** Records an invariant violation, which the cluster's next check throws. */
  fail(error: Error): void {
    this.failure ??= error;
  }

  isUp(id: string): boolean {
    return this.machine(id).process !== null;
  }

  node(id: string): Node {
    const { node } = this.machine(id);
    if (node === null) throw new Error(`${id} is not up`);
    return node;
  }

  /** Returns a node's replica of a Raft group, or undefined while the node is down. */
  replica(id: string, group: string): Replica | undefined {
    return this.machine(id).node?.groups.replica(group);
  }

  machine(id: string): SimulatedMachine {
    const machine = this.machines.get(id);
    if (machine === undefined) throw new Error(`no machine ${id}`);
    return machine;
  }

  address(id: string): string {
    return this.machine(id).address;
  }

  disk(id: string): SimulatedDisk {
    return this.machine(id).disk;
  }

  /** Replaces the disk of a stopped node with an empty one. */
  replaceDisk(id: string): void {
    this.note(`${id} loses its disk`);
    this.machine(id).replaceDisk(this.#createStorage(id));
    this.raftChecker.forgetNode(id);
  }

  /** Blocks all messages between `id` and the other nodes, in both directions. */
  isolate(id: string): void {
    this.note(`${id} is isolated`);
    for (const other of this.ids) {
      this.network.block(id, other);
      this.network.block(other, id);
    }
  }

  heal(): void {
    this.note('the network is healed');
    this.network.heal();
  }

  #startProcess(machine: SimulatedMachine, members: readonly string[]): void {
    const { id } = machine;
    if (machine.process !== null || (this.#retiredNodes.has(id) && !machine.isImpostor)) return;
    const process = this.time.createProcess(id, false, this.options.clock?.(this.streams.get(`clock ${id}`)));
    machine.process = process;
    machine.exitError = null;
    this.note(`${id} starts`);
    this.network.onPowerOn(id);
    const env = {
      ...machine.createEnvironment(process, this.network, this.streams.get(`node ${id}`)),
      verifyWaits_ms: this.options.verifyWaits_ms,
    };
    const options = {
      id,
      cluster: CLUSTER_NAME,
      listen: machine.listen ?? machine.address,
      ...(machine.listen !== undefined && { advertise: machine.address }),
      data: `/${id}`,
      members: new Map(members.map((member) => [member, this.address(member)])),
      shards: this.options.shards ?? 1,
      copies: this.options.copies ?? 3,
      zone: this.zones.get(id) ?? '',
      replace_ms: this.options.replace_ms ?? 300_000,
      compare_ms: this.options.compare_ms ?? 0,
      avoid_slow_nodes: this.options.avoid_slow_nodes ?? true,
      raft: { ...DEFAULT_RAFT_SETTINGS, ...this.options.raft, ...this.options.raftByNode?.[id] },
      segment_bytes: this.options.segment_bytes ?? 256 << 10,
      budgets: this.options.budgets ?? { memory_budget: 256 << 20, log_budget: 512 << 20 },
      ...(this.options.buffers && { buffers: this.options.buffers }),
      ...(this.options.connections && { connections: this.options.connections }),
      ...(this.options.cache && { cache: this.options.cache }),
      ...(this.options.cacheByNode?.[id] && { cache: this.options.cacheByNode[id] }),
      ...(this.options.files && { files: this.options.files }),
      ...(this.options.limits && { limits: this.options.limits }),
      ...(this.options.probesQuorum && { http: 'simulated' }),
      skippedTime: this.#skippedTime,
      version: '0',
      pid: 1,
    };
    const fatal = (error: Error) => {
      if (process.alive) this.#onFatalError(machine, error);
    };
    const event = (eventName: NodeEvent, fields: Readonly<Record<string, unknown>>) =>
      this.#onNodeEvent(id, eventName, fields);
    const faulty = this.options.allowsFaultInjection
      ? createFaultyEnvironment(env, { ...options, buffersUnsyncedWrites: false })
      : null;
    const startNode = () =>
      bootNode(
        faulty?.env ?? env,
        { ...options, ...(faulty && { faults: faulty.faults }) },
        { fatal, event },
        (error, node) => {
          if (!process.alive) return;
          if (error !== null || node === null) {
            fatal(error ?? new Error('boot returned no node'));
            return;
          }
          machine.node = node;
          node.start((listenError) => {
            if (listenError !== null) fatal(listenError);
          });
        },
      );
    if (machine.isJoiner) this.#join(machine, process, options, startNode, fatal);
    else startNode();
  }

  /** Joins the cluster, as `concord-node --join` does. This is the only part of a node that uses promises. */
  #join(
    machine: SimulatedMachine,
    process: SimulatedProcess,
    options: Omit<JoinOptions, 'join'>,
    startNode: () => void,
    fatal: (error: Error) => void,
  ): void {
    const others = [...this.machines.values()].filter((other) => other !== machine).map(({ address }) => address);
    process.usesPromises = true;
    const env = machine.createEnvironment(process, this.network, this.streams.get(`node ${machine.id}`));
    join(env, { ...options, join: others }).then(() => {
      process.usesPromises = false;
      if (!process.alive) return;
      this.note(`${machine.id} has joined`);
      startNode();
    }, fatal);
  }

  #createMachine(id: string, isJoiner: boolean): SimulatedMachine {
    const address = `127.0.0.1:${7101 + this.machines.size}`;
    const readClock = () => this.wallTime - this.#skippedTime.total_ms;
    const machine = new SimulatedMachine(id, address, isJoiner, this.#createStorage(id), readClock);
    machine.clockError_ms = this.options.wrong_ms?.(this.streams.get(`wall clock ${id}`)) ?? 0;
    this.network.members.add(id);
    this.machines.set(id, machine);
    return machine;
  }

  #onFrameSent(from: string, to: string, body: Buffer): void {
    const message = decodeMessage(body);
    this.raftChecker.checkMessage(from, to, message);
    const { entriesVersion } = this.machine(to);
    if (entriesVersion < NEWEST_ENTRY_VERSION && isRejectedByOlderRelease(message, entriesVersion))
      this.fail(new InvariantViolation(`${from} sent ${message.kind} to ${to}, whose older release rejects it`));
    if (message.kind === 'timeout_now') this.count('leadership transfer');
    if (message.kind === 'digest') this.count('digest sent');
    if (message.kind !== 'snapshot_rows') return;
    this.count('rows of a snapshot sent');
    for (const action of this.#snapshotListeners.splice(0)) action(from, to, message.group);
  }

  #onNodeEvent(id: string, eventName: NodeEvent, fields: Readonly<Record<string, unknown>>): void {
    if (BUG_EVENTS.has(eventName) && !this.options.injectsBugs) {
      const { err: cause, ...others } = fields;
      const error = cause === undefined ? '' : ` ${cause}`;
      this.fail(new InvariantViolation(`${id} reports "${eventName}": ${JSON.stringify(others)}${error}`, { cause }));
    } else if (eventName === 'role')
      this.note(`${id} ${fields['group']} ${fields['role']} term ${fields['term']} leader ${fields['leader'] || '-'}`);
    else if (eventName === 'audit') this.onAuditLine(id, fields as AuditLine);
    else if (eventName === 'peer down') this.note(`${id} lost its link to ${fields['peer']}: ${fields['reason']}`);
    else if (eventName === 'disk stalled' || eventName === 'disk resumed') this.note(`${id} ${eventName}`);
    else if (eventName === 'refusing new data' || eventName === 'accepting new data') this.note(`${id} ${eventName}`);
    else if (eventName === 'eviction budget overruled' || eventName === 'connection limit reached')
      this.count(`${id} ${eventName}`);
    else if (eventName === 'unflushed writes lost') {
      this.note(`${id} reports ${eventName}: ${fields['count']} ${fields['keys']}`);
      this.count(eventName);
    } else if (eventName === 'member slow' || eventName === 'member no longer slow') {
      this.note(`${id} reports ${eventName}: ${Object.values(fields).join(' ')}`);
      this.count(eventName);
    } else if (eventName === 'member') {
      this.note(`${id} is a member of ${fields['cluster']}`);
      if (this.machine(id).isImpostor)
        throw new InvariantViolation(`${id} lost its data but was accepted as a member again`);
      this.clusterNames.add(String(fields['cluster']));
    } else if (eventName === 'damaged' || eventName === 'repaired' || eventName === 'snapshot installed') {
      this.note(`${id} ${eventName} ${Object.values(fields).join(' ')}`);
      this.count(eventName);
      // The node has detected the corruption or rollback, and repairs it at its next start.
      if (eventName === 'damaged') this.machine(id).isRolledBack = false;
    }
  }

  #onFatalError(machine: SimulatedMachine, error: Error): void {
    const { id } = machine;
    const { code } = error as FileError;
    const isExpected = machine.recordExit(error);
    // A member that is replaying its log does not know the former members yet, and so returns UNKNOWN_MEMBER instead of
    // REMOVED.
    const removed = (code === 'REMOVED' || code === 'UNKNOWN_MEMBER') && this.isRemoved(id);
    if (removed) this.count('removed node ended');
    if (!removed && !isExpected) this.fail(new InvariantViolation(`${id} exited unexpectedly: ${error.message}`));
    machine.exitError = error;
    if (code === 'NAME_TAKEN') machine.isImpostor = false;
    this.#terminateProcess(id, `exits with an error: ${error.message}`);
  }

  #terminateProcess(id: string, description: string, isPowerFailure = false): void {
    const machine = this.machine(id);
    const { process } = machine;
    if (process === null) return;
    this.note(`${id} ${description}`);
    process.kill();
    if (isPowerFailure) {
      machine.cutPower(this.streams.get(`power failures ${id}`));
      this.network.onPowerLoss(process);
    } else {
      machine.kill();
      this.network.onProcessExit(process);
    }
    machine.process = null;
    machine.node = null;
    this.onNodeExit(id, machine.exitError);
  }

  #createStorage(id: string): MachineStorage {
    const { disk_ms = DISK_LATENCY_MS } = this.options;
    const latencies = this.streams.get(`disk ${id}`);
    const scheduler: Scheduler = {
      now: () => this.time.now(),
      after: (ms, task) => this.time.schedule(ms, task, null),
      defer: (task) => void this.time.schedule(disk_ms * (0.5 + latencies.uint32() / 2 ** 32), task, null),
    };
    const disk = new SimulatedDisk(scheduler);
    const capacity_bytes = this.options.diskBytesOf?.(id);
    if (capacity_bytes !== undefined) disk.faults.setCapacity(capacity_bytes);
    disk.faults.onFault = (fault) => this.count(fault);
    const onCheckpointWritten = (metadata: StoredMetadata, state: StoreContent) => {
      const checkpoint = decodeStoredMetadata(metadata.bytes);
      this.raftChecker.checkCheckpoint(id, metadata.group, checkpoint);
      this.onCheckpointWritten(id, metadata, state);
      if (!checkpoint.isDiscarded) return;
      this.count('state discarded');
      this.#discardListeners.shift()?.(id);
    };
    return {
      disk,
      stores: new SimulatedStateStores({
        scheduler,
        random: this.streams.get(`state store ${id}`),
        faults: disk.faults,
        onCheckpointWritten,
      }),
    };
  }
}

/** A seeded simulation of Raft nodes with their links, disks and clock. Safety is checked after every event. */

import type { EntryBatch } from '../../../node/raft/entry-batch.js';
import type { RaftGroup } from '../../../node/raft/group.js';
import type { MultiRaft } from '../../../node/raft/multi-raft.js';
import type { RandomSource, ReadIndexResult } from '../../../node/raft/state.js';
import {
  type Configuration,
  DEFAULT_RAFT_SETTINGS,
  type NodeId,
  type PeerMessage,
  type RaftSettings,
} from '../../../node/raft/types.js';
import { InvariantViolation } from '../../simulation/checkers/invariant-violation.js';
import { seededRandom } from '../../simulation/environment/time.js';
import type { StoredCheckpoint } from './raft-disk.js';
import { GROUP } from './raft-harness.js';
import { RaftSafetyChecker } from './raft-safety-checker.js';
import { SimulatedRaftNode } from './raft-simulated-node.js';

export interface RaftClusterOptions {
  readonly seed?: number;
  readonly ids?: readonly NodeId[];
  readonly groups?: readonly string[];
  /** The initial configuration. Default: all nodes are voters. */
  readonly configuration?: Configuration;
  readonly settings?: Partial<RaftSettings>;
}

/** Network conditions. `lose` and `double` are the percentages of lost and duplicated messages. */
export interface NetworkConditions {
  lossPercent: number;
  duplicationPercent: number;
  /** Maximum message latency. Each message takes from 1 ms to this value, so a value above 1 reorders messages. */
  latency_ms: number;
}

interface ScheduledEvent {
  readonly due: number;
  readonly run: () => void;
}

/** A snapshot transfer fails if it is not acknowledged within this time. */
const SNAPSHOT_TIMEOUT_MS = 300;
/** Interval at which a replica under repair requests the terms of its peers. */
const TERM_REQUEST_INTERVAL_MS = 20;

/** Runs the simulated nodes: delivers messages, completes disk writes and fires timers in time order. */
export class RaftSimulation {
  readonly random: RandomSource;
  readonly ids: readonly NodeId[];
  readonly checker: RaftSafetyChecker;
  readonly network: NetworkConditions = { lossPercent: 0, duplicationPercent: 0, latency_ms: 1 };
  /** Log of role changes, crashes, snapshots and repairs, for failure messages. */
  readonly trace: string[] = [];
  now = 0;
  readsServed = 0;
  snapshotsSent = 0;
  snapshotsInstalled = 0;
  repairsCompleted = 0;
  readonly #machines = new Map<NodeId, SimulatedRaftNode>();
  #events: ScheduledEvent[] = [];
  /** Open links, each with a unique number, so that messages in flight are lost when their link closes. */
  protected readonly links = new Map<string, number>();
  protected readonly severedLinks = new Set<string>();
  protected readonly blockedDirections = new Set<string>();
  protected lastLinkId = 0;
  /** The smallest number of voters in the initial or any target configuration. */
  protected voters_min: number;

  constructor(options: RaftClusterOptions = {}) {
    const random = seededRandom(options.seed ?? 1);
    this.random = random;
    this.ids = options.ids ?? ['n1', 'n2', 'n3'];
    const groups = options.groups ?? [GROUP];
    const configuration = options.configuration ?? { voters: this.ids, outgoing: [], learners: [] };
    const settings = { ...DEFAULT_RAFT_SETTINGS, ...options.settings };
    this.voters_min = configuration.voters.length;
    for (const id of this.ids)
      this.#machines.set(id, new SimulatedRaftNode(id, { groups, configuration, settings, random }));
    this.checker = new RaftSafetyChecker(() => [...this.#machines.values()]);
  }

  machine(id: NodeId): SimulatedRaftNode {
    const machine = this.#machines.get(id);
    if (machine === undefined) throw new Error(`unknown node ${id}`);
    return machine;
  }

  isUp(id: NodeId): boolean {
    return this.machine(id).multi !== null;
  }

  group(id: NodeId, group = GROUP): RaftGroup {
    const found = this.machine(id).multi?.groups.get(group);
    if (found === undefined) throw new Error(`${id} is not up`);
    return found;
  }

  /** Returns a random integer from 0 to `below` - 1. */
  randomBelow(below: number): number {
    return this.random.uint32() % below;
  }

  /** Crashes a node. A write batch in progress is randomly either persisted completely or lost. */
  crash(id: NodeId): void {
    const machine = this.machine(id);
    if (machine.multi === null) return;
    this.addTrace(`${id} crashes`);
    machine.crash(this.randomBelow(2) === 0);
    for (const other of this.ids) this.unlink(id, other);
  }

  // Runs the next event, disk completion or timer. Returns false if none is due by `end`.
  protected step(end: number): boolean {
    let event: ScheduledEvent | null = null;
    for (const candidate of this.#events) if (event === null || candidate.due < event.due) event = candidate;
    let due = event?.due ?? Number.POSITIVE_INFINITY;
    let machine: SimulatedRaftNode | null = null;
    for (const candidate of this.#machines.values()) {
      if (candidate.nextDeadline >= due) continue;
      due = candidate.nextDeadline;
      machine = candidate;
    }
    if (due > end) return false;
    this.now = Math.max(this.now, due);
    if (machine !== null) {
      if (machine.writeDoneAt <= this.now) machine.finishWrite(this.now);
      else machine.multi?.tick(this.now);
      this.runIteration(machine);
    } else if (event !== null) {
      this.#events = this.#events.filter((candidate) => candidate !== event);
      event.run();
    }
    return true;
  }

  protected runIteration(machine: SimulatedRaftNode): void {
    const { multi } = machine;
    if (multi === null) return;
    multi.sendHeartbeatsIfDue(this.now);
    for (const raft of multi.groups.values()) {
      const out = raft.takeOutbox();
      if (out.hasStateChanged)
        this.addTrace(
          `${machine.id} ${raft.id} ${raft.view().role} term ${raft.term} leader ${raft.leader} ${out.stepDownReason}`,
        );
      for (const { to, message } of out.messages) this.#send(machine, to, message);
      for (const batch of out.batchesToLoad) this.#loadBatch(machine, raft, batch);
      for (const peer of out.snapshotTargets) this.#sendSnapshot(machine, raft, peer);
      if (out.isRepairComplete) this.#finishRepair(machine, raft);
      for (const result of out.readResults) this.#onReadResult(machine, result);
      machine.apply(raft);
    }
    for (const { to, message } of multi.takeMessages()) this.#send(machine, to, message);
    machine.startWrite(this.now);
    this.checker.checkNode(machine);
    if (multi.groups.get(GROUP) !== undefined && this.group(machine.id).clusterTimeAt(this.now) > this.now)
      throw new InvariantViolation('cluster time is ahead of simulated time');
  }

  #loadBatch(machine: SimulatedRaftNode, raft: RaftGroup, batch: EntryBatch): void {
    const stored = batch.location as Buffer;
    this.after(1, () => {
      if (machine.multi?.groups.get(raft.id) === raft)
        this.dispatch(machine.id, () => raft.onBatchLoaded(batch, stored, this.now));
    });
  }

  // Simulates the leader's side of a snapshot transfer: offers the newest checkpoint, sends it and waits for a
  // response.
  #sendSnapshot(machine: SimulatedRaftNode, raft: RaftGroup, to: NodeId): void {
    const { checkpoint } = machine.diskOf(raft.id);
    if (checkpoint === null) throw new InvariantViolation(`${machine.id} has no checkpoint for ${to}`);
    this.snapshotsSent++;
    this.addTrace(`${machine.id} sends ${to} a snapshot as of ${checkpoint.index}`);
    const leaderTerm = raft.term;
    const offer_ms = 1 + this.randomBelow(this.network.latency_ms);
    this.deliver(to, machine.id, offer_ms, (multi) => {
      if (multi.groups.get(raft.id)?.onHeartbeat(machine.id, leaderTerm, 0, 0, this.now) === null)
        this.machine(to).suspend(raft.id);
    });
    this.deliver(
      to,
      machine.id,
      offer_ms + Math.min(2 * this.machine(to).disk_ms, SNAPSHOT_TIMEOUT_MS) + this.randomBelow(20),
      () => this.#receiveSnapshot(this.machine(to), raft.id, machine.id, checkpoint, leaderTerm),
    );
    this.after(SNAPSHOT_TIMEOUT_MS, () => {
      if (machine.multi?.groups.get(raft.id) === raft)
        this.dispatch(machine.id, () => raft.onSnapshotFailed(to, this.now));
    });
  }

  // Simulates the follower's side once the snapshot is durable. The node can crash directly after installing it.
  #receiveSnapshot(
    machine: SimulatedRaftNode,
    group: string,
    from: NodeId,
    checkpoint: StoredCheckpoint,
    leaderTerm: number,
  ): void {
    const raft = this.group(machine.id, group);
    const taken = machine.installSnapshot(raft, checkpoint, leaderTerm, this.now);
    this.addTrace(`${machine.id} ${taken ? 'takes' : 'leaves'} the snapshot from ${from} at index ${checkpoint.index}`);
    if (taken) this.snapshotsInstalled++;
    if (taken && this.randomBelow(8) === 0) {
      this.after(0, () => this.crash(machine.id));
      return;
    }
    if (raft.commit < checkpoint.index) return;
    this.deliver(from, machine.id, 1 + this.randomBelow(this.network.latency_ms), (multi) =>
      multi.groups.get(group)?.onSnapshotSent(machine.id, checkpoint.index, this.now),
    );
  }

  // Makes a replica under repair request every peer's term, until all have responded or the node restarts.
  protected requestTerms(machine: SimulatedRaftNode, raft: RaftGroup): void {
    const terms = new Map<NodeId, number>();
    const others = this.ids.filter((id) => id !== machine.id);
    const sendRequests = () => {
      if (machine.multi?.groups.get(raft.id) !== raft || terms.size === others.length) return;
      for (const id of others)
        this.deliver(id, machine.id, 1 + this.randomBelow(this.network.latency_ms), (multi) => {
          const term = multi.groups.get(raft.id)?.term ?? 0;
          this.deliver(machine.id, id, 1 + this.randomBelow(this.network.latency_ms), () => {
            if (machine.multi?.groups.get(raft.id) !== raft || terms.size === others.length) return;
            terms.set(id, Math.max(term, terms.get(id) ?? 0));
            if (terms.size === others.length) raft.enterRepairTerm(Math.max(...terms.values()), this.now);
          });
        });
      this.after(TERM_REQUEST_INTERVAL_MS, sendRequests);
    };
    sendRequests();
  }

  // Persists the end of a repair. The node can crash before Raft is notified.
  #finishRepair(machine: SimulatedRaftNode, raft: RaftGroup): void {
    this.after(1 + this.randomBelow(5), () => {
      if (machine.multi?.groups.get(raft.id) !== raft) return;
      machine.diskOf(raft.id).finishRepair();
      this.checker.checkRepaired(machine, raft);
      this.repairsCompleted++;
      this.addTrace(`${machine.id} is repaired`);
      if (this.randomBelow(8) === 0) this.crash(machine.id);
      else this.dispatch(machine.id, () => raft.endRepair());
    });
  }

  #send(machine: SimulatedRaftNode, to: NodeId, message: PeerMessage): void {
    this.checker.checkOutgoing(machine, to, message);
    const copies = this.randomBelow(100) < this.network.duplicationPercent ? 2 : 1;
    for (let i = 0; i < copies; i++) {
      if (this.blockedDirections.has(`${machine.id}>${to}`) || this.randomBelow(100) < this.network.lossPercent)
        continue;
      const ms = 1 + this.randomBelow(this.network.latency_ms);
      this.deliver(to, machine.id, ms, (multi) => multi.receive(machine.id, message, this.now));
    }
  }

  // Delivers an event to `id` after `ms`, unless its link to `peer` has closed or been replaced by then.
  protected deliver(id: NodeId, peer: NodeId, ms: number, arrive: (multi: MultiRaft) => void): void {
    const link = this.links.get(linkKey(id, peer));
    if (link === undefined) return;
    this.after(ms, () => {
      if (this.links.get(linkKey(id, peer)) === link) this.dispatch(id, arrive);
    });
  }

  protected unlink(a: NodeId, b: NodeId): void {
    if (!this.links.delete(linkKey(a, b))) return;
    // A closed link aborts incoming snapshots, so both nodes resume applying entries.
    for (const id of [a, b])
      for (const group of this.machine(id).multi?.groups.keys() ?? []) this.machine(id).resume(group);
    this.dispatch(a, (multi) => multi.onDisconnected(b, this.now));
    this.dispatch(b, (multi) => multi.onDisconnected(a, this.now));
  }

  // Runs `action` on a node now, or when it resumes if it is paused. The action is dropped if the node restarts first.
  protected dispatch(id: NodeId, action: (multi: MultiRaft) => void): void {
    const machine = this.machine(id);
    const { multi } = machine;
    if (multi === null) return;
    const dispatch = () => {
      if (machine.multi !== multi) return;
      action(multi);
      this.runIteration(machine);
    };
    if (machine.pausedEvents === null) dispatch();
    else machine.pausedEvents.push(dispatch);
  }

  #onReadResult(machine: SimulatedRaftNode, result: ReadIndexResult): void {
    const pendingRead = machine.reads[result.context - 1];
    if (pendingRead === undefined || pendingRead.result !== null)
      throw new InvariantViolation(`unexpected response to read ${result.context}`);
    pendingRead.result = result;
    if (!result.refused) this.readsServed++;
    if (!result.refused && result.index < pendingRead.minIndex)
      throw new InvariantViolation(
        `stale read at ${pendingRead.node}: index ${result.index}, but ${pendingRead.minIndex} was already committed`,
      );
  }

  protected after(ms: number, run: () => void): void {
    this.#events.push({ due: this.now + ms, run });
  }

  protected addTrace(line: string): void {
    this.trace.push(`[${this.now.toFixed(1)}] ${line}`);
  }
}

/** Returns the key of the link between two nodes, regardless of their order. */
export function linkKey(a: NodeId, b: NodeId): string {
  return a < b ? `${a}-${b}` : `${b}-${a}`;
}

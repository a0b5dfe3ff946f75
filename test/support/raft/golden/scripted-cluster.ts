/** Raft cores with simulated disks, clocks and messages, driven step by step by a script. Every event is traced. */
import type { RaftGroup } from '../../../../node/raft/group.js';
import type { MultiRaft } from '../../../../node/raft/multi-raft.js';
import {
  type Configuration,
  DEFAULT_RAFT_SETTINGS,
  type Members,
  type NodeId,
  type PeerMessage,
  type Proposal,
  type RaftSettings,
} from '../../../../node/raft/types.js';
import type { DataLossKind } from '../raft-disk.js';
import { GROUP } from '../raft-harness.js';
import { RaftSafetyChecker } from '../raft-safety-checker.js';
import { SimulatedRaftNode } from '../raft-simulated-node.js';
import {
  captureState,
  describeChanges,
  formatEntryBatch,
  formatLogEntries,
  formatMessage,
  formatProposal,
  formatReadResult,
  formatWrite,
} from './trace-format.js';

export interface InFlightMessage {
  readonly from: NodeId;
  readonly to: NodeId;
  readonly message: PeerMessage;
}

/** What to do with the selected messages. 'duplicate' delivers a copy and leaves the original in flight. */
export type DeliveryAction = 'arrive' | 'drop' | 'duplicate';

const SETTLE_STEPS_MAX = 1000;
/** A random source that always returns the midpoint, so that every election timeout is 1.5 times `election_ms`. */
const MIDPOINT_RANDOM = { uint32: () => 0x8000_0000 };

export class ScriptedCluster {
  readonly #nodes: SimulatedRaftNode[];
  readonly #safetyChecker: RaftSafetyChecker;
  /** Each node has its own clock, so that a script can advance time for individual nodes. */
  readonly #clocks = new Map<NodeId, number>();
  #messagesInFlight: InFlightMessage[] = [];
  readonly #connectedLinks = new Set<string>();
  readonly #partitionedLinks = new Set<string>();
  readonly #stalledDisks = new Set<NodeId>();
  readonly #pausedNodes = new Set<NodeId>();
  /** The trace text of each node's disk write in progress, captured when the write began. */
  readonly #writeTextByNode = new Map<NodeId, string>();
  #lastReadContext = 0;
  #trace: string[] = [];

  constructor(ids: readonly NodeId[], configuration: Configuration, settings: Partial<RaftSettings>) {
    const options = {
      groups: [GROUP],
      configuration,
      settings: { ...DEFAULT_RAFT_SETTINGS, ...settings },
      random: MIDPOINT_RANDOM,
    };
    this.#nodes = ids.map((id) => new SimulatedRaftNode(id, options));
    this.#safetyChecker = new RaftSafetyChecker(() => this.#nodes);
    for (const id of ids) this.start(id);
    this.takeTrace();
  }

  /** Returns and clears the trace lines recorded since the last call. */
  takeTrace(): string[] {
    return this.#trace.splice(0);
  }

  // --- Time ---

  /** Advances a node's clock until its election timeout fires. */
  campaign(id: NodeId): void {
    const now = this.#now(id);
    const due = this.#raftGroupOf(id).deadline();
    if (this.#raftGroupOf(id).isLeader) throw new Error(`${id} is the leader and has no election timeout`);
    this.#clocks.set(id, due);
    this.#applyEvent(id, `${id} times out after ${due - now} ms`, (multi) => multi.tick(due));
  }

  /** Advances a node's clock by `ms`, firing each timer at its deadline. A paused node fires no timers. */
  advanceClock(id: NodeId, ms: number): void {
    const begin = this.#now(id);
    const { multi } = this.#nodeOf(id);
    const deadline = () =>
      Math.min(multi?.nextHeartbeatAt ?? Number.POSITIVE_INFINITY, multi?.nextTickAt ?? Number.POSITIVE_INFINITY);
    for (let steps = 0; multi !== null && !this.#pausedNodes.has(id) && deadline() <= begin + ms; steps++) {
      if (steps > SETTLE_STEPS_MAX) throw new Error(`the timers of ${id} keep firing`);
      const due = Math.max(this.#now(id), deadline());
      this.#clocks.set(id, due);
      this.#applyEvent(id, `${id} after ${due - begin} ms`, () => multi.tick(due), true);
    }
    this.#clocks.set(id, begin + ms);
  }

  pause(id: NodeId): void {
    this.#pausedNodes.add(id);
  }

  resume(id: NodeId): void {
    this.#pausedNodes.delete(id);
    this.advanceClock(id, 0);
  }

  // --- Messages ---

  /** Delivers, drops or duplicates the in-flight messages that match `filter`, in order or in reverse order. */
  deliver(filter: (flight: InFlightMessage) => boolean, action: DeliveryAction, reversed: boolean): void {
    const flights = this.#messagesInFlight.filter(
      (flight) => filter(flight) && (action === 'drop' || this.#isReachable(flight)),
    );
    for (const flight of reversed ? flights.reverse() : flights) {
      if (action !== 'duplicate') this.#messagesInFlight = this.#messagesInFlight.filter((item) => item !== flight);
      if (action === 'drop') this.#trace.push(`lost: ${formatInFlight(flight)}`);
      else this.#deliverMessage(flight);
    }
  }

  /** Repeatedly delivers the messages that match `filter` and completes disk writes, until nothing is left to do. */
  settle(filter: (flight: InFlightMessage) => boolean): void {
    for (let steps = 0; steps < SETTLE_STEPS_MAX; steps++) {
      const writing = this.ids.filter(
        (id) => this.#writeTextByNode.has(id) && !this.#stalledDisks.has(id) && !this.#pausedNodes.has(id),
      );
      if (this.#messagesInFlight.some((item) => filter(item) && this.#isReachable(item)))
        this.deliver(filter, 'arrive', false);
      else if (writing.length > 0) for (const id of writing) this.completeWrite(id);
      else return;
    }
    throw new Error('the cluster does not settle');
  }

  /** Partitions two nodes: their messages are dropped from now on, and neither node notices. */
  partition(a: NodeId, b: NodeId): void {
    this.#partitionedLinks.add(linkKey(a, b));
  }

  /** Heals all partitions, and opens the connections that they prevented. */
  heal(): void {
    this.#partitionedLinks.clear();
    for (const a of this.ids) for (const b of this.ids) this.#connect(a, b);
  }

  // --- Disks and processes ---

  /** Completes a node's disk write in progress, and starts its next write. */
  completeWrite(id: NodeId): void {
    const text = this.#writeTextByNode.get(id);
    if (text === undefined) throw new Error(`${id} has no disk write in progress`);
    this.#writeTextByNode.delete(id);
    this.#applyEvent(id, `${id} has persisted ${text}`, () => this.#nodeOf(id).finishWrite(this.#now(id)));
  }

  /** Stalls or unstalls a node's disk. A stalled disk completes writes only through `completeWrite`. */
  stall(id: NodeId, stalls: boolean): void {
    if (stalls) this.#stalledDisks.add(id);
    else this.#stalledDisks.delete(id);
  }

  /** Kills a node and drops its in-flight messages. Its disk write in progress survives only if `written` is true. */
  crash(id: NodeId, written: boolean): void {
    this.#nodeOf(id).crash(written);
    this.#writeTextByNode.delete(id);
    this.#pausedNodes.delete(id);
    this.deliver(({ from, to }) => from === id || to === id, 'drop', false);
    for (const peer of this.ids)
      if (this.#connectedLinks.delete(linkKey(id, peer)))
        this.#applyEvent(
          peer,
          `${peer} disconnects from ${id}`,
          (multi) => multi.onDisconnected(id, this.#now(peer)),
          true,
        );
  }

  /** Starts a node from its disk, and connects it to every running node. */
  start(id: NodeId): void {
    if (this.#isUp(id)) throw new Error(`${id} is already running`);
    this.#clocks.set(id, this.#clocks.get(id) ?? 0);
    this.#nodeOf(id).start(this.#now(id));
    this.#trace.push(this.#formatState(id));
    for (const peer of this.ids) this.#connect(id, peer);
  }

  // --- Checkpoints, snapshots and repair ---

  /**
   * Writes a durable checkpoint of a node's applied state, and compacts its log to `tail` entries before that point.
   */
  checkpoint(id: NodeId, tail: number): void {
    const machine = this.#nodeOf(id);
    const checkpoint = machine.captureCheckpoint(this.#raftGroupOf(id));
    if (checkpoint === null) throw new Error(`${id} has nothing to checkpoint, or its term is not durable`);
    machine.startFlush(GROUP, checkpoint);
    this.#applyEvent(id, `${id} has written a checkpoint at ${checkpoint.index}/${checkpoint.term}`, () =>
      machine.finishFlush(this.#raftGroupOf(id), tail),
    );
  }

  /** Sends a node's newest checkpoint to another node as a snapshot: first the offer, then all rows in one step. */
  snapshot(from: NodeId, to: NodeId): void {
    const checkpoint = this.#nodeOf(from).diskOf(GROUP).checkpoint;
    if (checkpoint === null) throw new Error(`${from} has no checkpoint`);
    const leaderTerm = this.#raftGroupOf(from).term;
    const text = `a snapshot t${leaderTerm} at ${checkpoint.index}/${checkpoint.term}`;
    const offer = `${from} offers ${to} ${text}`;
    this.#applyEvent(
      to,
      offer,
      () => void this.#raftGroupOf(to).onHeartbeat(from, leaderTerm, 0, 0, this.#now(to)),
      true,
    );
    const install = () =>
      this.#nodeOf(to).installSnapshot(this.#raftGroupOf(to), checkpoint, leaderTerm, this.#now(to));
    let done = false;
    this.#applyEvent(to, `${to} has received ${text}`, () => {
      done = install();
      return done ? null : 'discards the snapshot';
    });
    if (!done) return;
    this.#applyEvent(from, `${from} is notified that ${to} installed the snapshot`, () =>
      this.#raftGroupOf(from).onSnapshotSent(to, checkpoint.index, this.#now(from)),
    );
  }

  /** Damages the disk of a node that is down. */
  damageDisk(id: NodeId, damage: DataLossKind, from: number): void {
    if (this.#isUp(id)) throw new Error(`${id} must be down to lose data`);
    this.#nodeOf(id).diskOf(GROUP).loseData(damage, from);
    this.#trace.push(`${id} retains: ${formatDiskLog(this.#nodeOf(id)) || 'nothing'}`);
  }

  /** Gives a node under repair the highest term of all other nodes, as if it had queried them. */
  reportPeerTerms(id: NodeId): void {
    const others = this.ids.filter((item) => item !== id);
    const term = Math.max(...others.map((item) => this.#raftGroupOf(item).term));
    this.#applyEvent(id, `${id} learns that the highest peer term is t${term}`, () =>
      this.#raftGroupOf(id).enterRepairTerm(term, this.#now(id)),
    );
  }

  /** Records on a node's disk that its repair is complete. */
  completeRepair(id: NodeId): void {
    const machine = this.#nodeOf(id);
    machine.diskOf(GROUP).finishRepair();
    this.#safetyChecker.checkRepaired(machine, this.#raftGroupOf(id));
    this.#applyEvent(id, `${id} has persisted the end of its repair`, () => this.#raftGroupOf(id).endRepair());
  }

  // --- Client requests ---

  propose(id: NodeId, entries: readonly Proposal[]): void {
    this.#applyEvent(id, `${id} receives proposal ${entries.map(formatProposal).join(', ')}`, () => {
      const result = this.#raftGroupOf(id).propose(entries, this.#now(id));
      return typeof result === 'string' ? `rejects the proposal: ${result}` : null;
    });
  }

  /** Sets a node's target configuration. */
  setTarget(id: NodeId, target: Members): void {
    this.#applyEvent(id, `${id} receives a target configuration`, () =>
      this.#raftGroupOf(id).setTargetMembers(target, this.#now(id)),
    );
  }

  read(id: NodeId): void {
    const context = ++this.#lastReadContext;
    this.#applyEvent(id, `${id} receives read ${context}`, (multi) =>
      this.#raftGroupOf(id).requestReadIndex(context, multi.nextRound, this.#now(id)),
    );
  }

  transfer(id: NodeId, to: NodeId): void {
    this.#applyEvent(id, `${id} is requested to transfer leadership to ${to}`, () =>
      this.#raftGroupOf(id).transferLeadership(to, this.#now(id)) ? null : 'rejects the transfer',
    );
  }

  // --- Inspection ---

  get ids(): NodeId[] {
    return this.#nodes.map(({ id }) => id);
  }

  /** Returns one line per node with its role, term, log, commit index, and the term and vote on its disk. */
  state(): string[] {
    return this.ids.map((id) => this.#formatState(id));
  }

  /** Returns one line per node with its log. For a node that is down, shows the log on its disk. */
  formatLogs(): string[] {
    return this.#nodes.map((machine) => {
      if (machine.multi === null) return `${machine.id} down: ${formatDiskLog(machine) || 'empty'}`;
      const { commit, durable } = this.#raftGroupOf(machine.id).view();
      const { first } = this.#raftGroupOf(machine.id).log;
      const entries = formatLogEntries(this.#raftGroupOf(machine.id)).map((text, i) =>
        first + i <= durable ? text : `[${text}]`,
      );
      const known = Math.max(0, commit - first + 1);
      const halves = [entries.slice(0, known), entries.slice(known)].map((half) => half.join(', '));
      return `${machine.id}: ${first > 1 ? `... ${first - 1}, ` : ''}${halves.join(' | ').trim()}`;
    });
  }

  // --- Internals ---

  #formatState(id: NodeId): string {
    const machine = this.#nodeOf(id);
    const { term, vote } = machine.disk.get(GROUP)?.hardState ?? { term: 0, vote: '' };
    const disk = `on disk t${term} vote ${vote || 'none'}`;
    if (machine.multi === null) return `${id} down, ${disk}`;
    const { role, term: now, leader, last, commit, first, repairing } = this.#raftGroupOf(id).view();
    const leaderText = role === 'leader' ? '' : `, leader ${leader || 'unknown'}`;
    const from = first > 1 ? ` after ${first - 1}` : '';
    const log = last === 0 ? 'log empty' : `log${from} to ${last}/${this.#raftGroupOf(id).log.lastTerm}`;
    return `${id} ${role} in t${now}${leaderText}, ${log}, commit ${commit}, ${disk}${repairing ? ', under repair' : ''}`;
  }

  #deliverMessage(flight: InFlightMessage): void {
    const { from, to, message } = flight;
    this.#applyEvent(to, formatInFlight(flight), (multi) => multi.receive(from, message, this.#now(to)));
  }

  // Applies an event to a running node, runs its loop iteration, and traces the effects below `title`. If
  // `skipIfNoEffects` is true, an event without effects is not traced.
  #applyEvent(id: NodeId, title: string, event: (multi: MultiRaft) => unknown, skipIfNoEffects = false): void {
    const machine = this.#nodeOf(id);
    const { multi } = machine;
    if (multi === null) return;
    const before = captureState(this.#raftGroupOf(id));
    const result = event(multi);
    multi.sendHeartbeatsIfDue(this.#now(id));
    const effects = [
      ...(typeof result === 'string' ? [result] : []),
      ...describeChanges(before, captureState(this.#raftGroupOf(id))),
      ...this.#drainOutbox(machine, multi),
      ...this.#beginWrite(machine),
    ];
    this.#safetyChecker.checkNode(machine);
    if (effects.length > 0 || !skipIfNoEffects) this.#trace.push(title, ...effects.map((line) => `  ${line}`));
  }

  #drainOutbox(machine: SimulatedRaftNode, multi: MultiRaft): string[] {
    const group = this.#raftGroupOf(machine.id);
    const effects: string[] = [];
    for (let out = group.takeOutbox(), more = true; more; out = group.takeOutbox()) {
      if (out.stepDownReason !== '') effects.push(`step-down reason: ${out.stepDownReason}`);
      for (const { to, message } of out.messages) effects.push(this.#send(machine, to, message));
      for (const result of out.readResults) effects.push(`resolves ${formatReadResult(result)}`);
      for (const run of out.batchesToLoad) {
        effects.push(`reads ${formatEntryBatch(run)} from its disk`);
        group.onBatchLoaded(run, run.location as Buffer, this.#now(machine.id));
      }
      for (const peer of out.snapshotTargets) effects.push(`requests a snapshot for ${peer}`);
      if (out.isRepairComplete) effects.push('has caught up after data loss');
      more = out.batchesToLoad.length > 0;
    }
    for (const { to, message } of multi.takeMessages()) effects.push(this.#send(machine, to, message));
    machine.apply(group);
    return effects;
  }

  #beginWrite(machine: SimulatedRaftNode): string[] {
    machine.startWrite(this.#now(machine.id));
    const save = machine.pendingWrites[0];
    if (save === undefined || this.#writeTextByNode.has(machine.id)) return [];
    this.#writeTextByNode.set(machine.id, formatWrite(save));
    return [`writes ${formatWrite(save)}`];
  }

  #send(machine: SimulatedRaftNode, to: NodeId, message: PeerMessage): string {
    this.#safetyChecker.checkOutgoing(machine, to, message);
    const lost = this.#partitionedLinks.has(linkKey(machine.id, to)) || !this.#isUp(to);
    if (!lost) this.#messagesInFlight.push({ from: machine.id, to, message });
    return `${lost ? '-x' : '->'} ${to} ${formatMessage(message)}`;
  }

  // Connects two running nodes and notifies both, unless they are partitioned or already connected.
  #connect(a: NodeId, b: NodeId): void {
    if (
      a === b ||
      !this.#isUp(a) ||
      !this.#isUp(b) ||
      this.#connectedLinks.has(linkKey(a, b)) ||
      this.#partitionedLinks.has(linkKey(a, b))
    )
      return;
    this.#connectedLinks.add(linkKey(a, b));
    this.#applyEvent(a, `${a} connects to ${b}`, (multi) => multi.onConnected(b, this.#now(a)), true);
    this.#applyEvent(b, `${b} connects to ${a}`, (multi) => multi.onConnected(a, this.#now(b)), true);
  }

  #isReachable({ to }: InFlightMessage): boolean {
    return !this.#pausedNodes.has(to);
  }

  #isUp(id: NodeId): boolean {
    return this.#nodes.some((item) => item.id === id && item.multi !== null);
  }

  #now(id: NodeId): number {
    return this.#clocks.get(id) ?? 0;
  }

  #raftGroupOf(id: NodeId): RaftGroup {
    const group = this.#nodeOf(id).multi?.groups.get(GROUP);
    if (group === undefined) throw new Error(`${id} is down`);
    return group;
  }

  #nodeOf(id: NodeId): SimulatedRaftNode {
    const machine = this.#nodes.find((item) => item.id === id);
    if (machine === undefined) throw new Error(`unknown node ${id}`);
    return machine;
  }
}

function linkKey(a: NodeId, b: NodeId): string {
  return a < b ? `${a} ${b}` : `${b} ${a}`;
}

function formatInFlight({ from, to, message }: InFlightMessage): string {
  return `${from} -> ${to} ${formatMessage(message)}`;
}

function formatDiskLog(machine: SimulatedRaftNode): string {
  const runs = machine.disk.get(GROUP)?.entryBatches ?? [];
  return runs.map((run) => formatEntryBatch(run)).join(', ');
}

/** Cores with their disks, clocks and messages, moved by hand: nothing happens unless it is told to, and all that happens is written down. */
import type { RaftGroup } from '../../../node/raft/group.js';
import type { MultiRaft } from '../../../node/raft/multi.js';
import {
  type Configuration,
  DEFAULT_RAFT_SETTINGS,
  type Members,
  type NodeId,
  type PeerMessage,
  type Proposal,
  type RaftSettings,
} from '../../../node/raft/types.js';
import { RaftSafetyChecker } from '../raft-checks.js';
import type { DataLossKind } from '../raft-disk.js';
import { GROUP } from '../raft-harness.js';
import { SimulatedRaftNode } from '../raft-machine.js';
import {
  captureState,
  describeChanges,
  formatEntryBatch,
  formatLogEntries,
  formatMessage,
  formatProposal,
  formatReadResult,
  formatWrite,
} from './print.js';

/** A message on its way. */
export interface InFlightMessage {
  readonly from: NodeId;
  readonly to: NodeId;
  readonly message: PeerMessage;
}

/** What may become of messages that are picked. `duplicate`: a copy arrives, the message itself stays on its way. */
export type DeliveryAction = 'arrive' | 'drop' | 'duplicate';

const SETTLE_STEPS_MAX = 1000;
/** Every random draw is the middle: an election time-out lasts one and a half times `election_ms`. */
const MIDPOINT_RANDOM = { uint32: () => 0x8000_0000 };

export class ScriptedCluster {
  readonly #machines: SimulatedRaftNode[];
  readonly #checks: RaftSafetyChecker;
  /** Each node has a clock of its own: a script says whose time passes. */
  readonly #clocks = new Map<NodeId, number>();
  #inFlight: InFlightMessage[] = [];
  readonly #links = new Set<string>();
  readonly #partition = new Set<string>();
  readonly #stalled = new Set<NodeId>();
  readonly #paused = new Set<NodeId>();
  /** What each disk is writing, as it was when that began. */
  readonly #writing = new Map<NodeId, string>();
  #lastReadContext = 0;
  #trace: string[] = [];

  constructor(ids: readonly NodeId[], configuration: Configuration, settings: Partial<RaftSettings>) {
    const options = {
      groups: [GROUP],
      configuration,
      settings: { ...DEFAULT_RAFT_SETTINGS, ...settings },
      random: MIDPOINT_RANDOM,
    };
    this.#machines = ids.map((id) => new SimulatedRaftNode(id, options));
    this.#checks = new RaftSafetyChecker(() => this.#machines);
    for (const id of ids) this.start(id);
    this.takeTrace();
  }

  /** What has happened since the last time. */
  takeTrace(): string[] {
    return this.#trace.splice(0);
  }

  // --- time ---------------------------------------------------------------------------------------------------------------------

  /** A node waits until its election time-out is over. */
  campaign(id: NodeId): void {
    const now = this.#now(id);
    const due = this.#group(id).deadline();
    if (this.#group(id).isLeader) throw new Error(`${id} is the leader and has no election timeout`);
    this.#clocks.set(id, due);
    this.#applyEvent(id, `${id} has waited ${due - now} ms`, (multi) => multi.tick(due));
  }

  /** Time passes for a node; what falls due does so in its time. One that stands still does not notice. */
  advanceClock(id: NodeId, ms: number): void {
    const begin = this.#now(id);
    const { multi } = this.#machine(id);
    const deadline = () =>
      Math.min(multi?.nextHeartbeatAt ?? Number.POSITIVE_INFINITY, multi?.nextTickAt ?? Number.POSITIVE_INFINITY);
    for (let steps = 0; multi !== null && !this.#paused.has(id) && deadline() <= begin + ms; steps++) {
      if (steps > SETTLE_STEPS_MAX) throw new Error(`the timers of ${id} keep firing`);
      const due = Math.max(this.#now(id), deadline());
      this.#clocks.set(id, due);
      this.#applyEvent(id, `${id} after ${due - begin} ms`, () => multi.tick(due), true);
    }
    this.#clocks.set(id, begin + ms);
  }

  pause(id: NodeId): void {
    this.#paused.add(id);
  }

  resume(id: NodeId): void {
    this.#paused.delete(id);
    this.advanceClock(id, 0);
  }

  // --- messages -------------------------------------------------------------------------------------------------------------------

  /** Does with those messages on their way that are picked what is said, in order or the last one first. */
  deliver(filter: (flight: InFlightMessage) => boolean, action: DeliveryAction, reversed: boolean): void {
    const flights = this.#inFlight.filter(
      (flight) => filter(flight) && (action === 'drop' || this.#isReachable(flight)),
    );
    for (const flight of reversed ? flights.reverse() : flights) {
      if (action !== 'duplicate') this.#inFlight = this.#inFlight.filter((item) => item !== flight);
      if (action === 'drop') this.#trace.push(`lost: ${formatInFlight(flight)}`);
      else this.#arrive(flight);
    }
  }

  /** Delivers what is picked, then lets every disk finish its write, over and over until nothing is left to do. */
  settle(filter: (flight: InFlightMessage) => boolean): void {
    for (let steps = 0; steps < SETTLE_STEPS_MAX; steps++) {
      const writing = this.ids.filter((id) => this.#writing.has(id) && !this.#stalled.has(id) && !this.#paused.has(id));
      if (this.#inFlight.some((item) => filter(item) && this.#isReachable(item))) this.deliver(filter, 'arrive', false);
      else if (writing.length > 0) for (const id of writing) this.completeWrite(id);
      else return;
    }
    throw new Error('the cluster does not settle');
  }

  /** From now on messages between two nodes are lost, and neither notices. */
  partition(a: NodeId, b: NodeId): void {
    this.#partition.add(linkKey(a, b));
  }

  /** They get through again, and connections that could not be made are. */
  heal(): void {
    this.#partition.clear();
    for (const a of this.ids) for (const b of this.ids) this.#connect(a, b);
  }

  // --- disks and processes --------------------------------------------------------------------------------------------------------

  /** A disk confirms what it is writing; the next write begins. */
  completeWrite(id: NodeId): void {
    const text = this.#writing.get(id);
    if (text === undefined) throw new Error(`${id} has no disk write in progress`);
    this.#writing.delete(id);
    this.#applyEvent(id, `${id} has saved ${text}`, () => this.#machine(id).finishWrite(this.#now(id)));
  }

  /** A disk confirms nothing any more unless told to by `save`, or it does again. */
  stall(id: NodeId, stalls: boolean): void {
    if (stalls) this.#stalled.add(id);
    else this.#stalled.delete(id);
  }

  /** A process dies, and with its connections what was on its way. What was being written is there afterwards only if `written`. */
  crash(id: NodeId, written: boolean): void {
    this.#machine(id).crash(written);
    this.#writing.delete(id);
    this.#paused.delete(id);
    this.deliver(({ from, to }) => from === id || to === id, 'drop', false);
    for (const peer of this.ids)
      if (this.#links.delete(linkKey(id, peer)))
        this.#applyEvent(peer, `${peer} loses ${id}`, (multi) => multi.onDisconnected(id, this.#now(peer)), true);
  }

  /** A process starts from what is on its disk, and everyone who is up connects with it. */
  start(id: NodeId): void {
    if (this.#isUp(id)) throw new Error(`${id} is already running`);
    this.#clocks.set(id, this.#clocks.get(id) ?? 0);
    this.#machine(id).start(this.#now(id));
    this.#trace.push(this.#formatState(id));
    for (const peer of this.ids) this.#connect(id, peer);
  }

  // --- checkpoints, snapshots, repair -----------------------------------------------------------------------------------------------

  /** Writes down what a node has applied, durably at once; all but `tail` entries of its log below that go. */
  checkpoint(id: NodeId, tail: number): void {
    const machine = this.#machine(id);
    const checkpoint = machine.captureCheckpoint(this.#group(id));
    if (checkpoint === null) throw new Error(`${id} has nothing to checkpoint, or its term is not durable`);
    machine.startFlush(GROUP, checkpoint);
    this.#applyEvent(id, `${id} has written a checkpoint as of ${checkpoint.index}/${checkpoint.term}`, () =>
      machine.finishFlush(this.#group(id), tail),
    );
  }

  /** A node sends another its newest checkpoint, which has all of it at once: an offer, then the rows. */
  snapshot(from: NodeId, to: NodeId): void {
    const checkpoint = this.#machine(from).diskOf(GROUP).checkpoint;
    if (checkpoint === null) throw new Error(`${from} has no checkpoint`);
    const leaderTerm = this.#group(from).term;
    const text = `a snapshot t${leaderTerm} as of ${checkpoint.index}/${checkpoint.term}`;
    const offer = `${from} offers ${to} ${text}`;
    this.#applyEvent(to, offer, () => void this.#group(to).onHeartbeat(from, leaderTerm, 0, 0, this.#now(to)), true);
    const install = () => this.#machine(to).install(this.#group(to), checkpoint, leaderTerm, this.#now(to));
    let done = false;
    this.#applyEvent(to, `${to} has all of ${text}`, () => {
      done = install();
      return done ? null : 'leaves it';
    });
    if (!done) return;
    this.#applyEvent(from, `${from} hears that ${to} has it`, () =>
      this.#group(from).onSnapshotSent(to, checkpoint.index, this.#now(from)),
    );
  }

  /** The disk of a node that is down loses something. */
  damageDisk(id: NodeId, damage: DataLossKind, from: number): void {
    if (this.#isUp(id)) throw new Error(`${id} must be down to lose data`);
    this.#machine(id).diskOf(GROUP).loseData(damage, from);
    this.#trace.push(`${id} has left: ${formatDiskLog(this.#machine(id)) || 'nothing'}`);
  }

  /** A damaged node has asked all others for their terms. */
  reportPeerTerms(id: NodeId): void {
    const others = this.ids.filter((item) => item !== id);
    const term = Math.max(...others.map((item) => this.#group(item).term));
    this.#applyEvent(id, `${id} hears that no other is beyond t${term}`, () =>
      this.#group(id).enterRepairTerm(term, this.#now(id)),
    );
  }

  /** That a node is whole again has been written down. */
  completeRepair(id: NodeId): void {
    const machine = this.#machine(id);
    machine.diskOf(GROUP).finishRepair();
    this.#checks.checkRepaired(machine, this.#group(id));
    this.#applyEvent(id, `${id} has written down that it is whole`, () => this.#group(id).endRepair());
  }

  // --- what users do --------------------------------------------------------------------------------------------------------------

  propose(id: NodeId, entries: readonly Proposal[]): void {
    this.#applyEvent(id, `${id} is given ${entries.map(formatProposal).join(', ')}`, () => {
      const result = this.#group(id).propose(entries, this.#now(id));
      return typeof result === 'string' ? `refuses: ${result}` : null;
    });
  }

  /** A node is told what the group is to become. */
  setTarget(id: NodeId, target: Members): void {
    this.#applyEvent(id, `${id} is told what the group is to become`, () =>
      this.#group(id).setTargetMembers(target, this.#now(id)),
    );
  }

  read(id: NodeId): void {
    const context = ++this.#lastReadContext;
    this.#applyEvent(id, `${id} is asked for read ${context}`, (multi) =>
      this.#group(id).requestReadIndex(context, multi.nextRound, this.#now(id)),
    );
  }

  transfer(id: NodeId, to: NodeId): void {
    this.#applyEvent(id, `${id} is told to hand over to ${to}`, () =>
      this.#group(id).transferLeadership(to, this.#now(id)) ? null : 'refuses',
    );
  }

  // --- what can be seen -----------------------------------------------------------------------------------------------------------

  get ids(): NodeId[] {
    return this.#machines.map(({ id }) => id);
  }

  /** A line for every node: its part, term, log and commit index, and what its disk says of term and vote. */
  state(): string[] {
    return this.ids.map((id) => this.#formatState(id));
  }

  /** A line for every node: its log; of one that is down, that on its disk. */
  logs(): string[] {
    return this.#machines.map((machine) => {
      if (machine.multi === null) return `${machine.id} down: ${formatDiskLog(machine) || 'empty'}`;
      const { commit, durable } = this.#group(machine.id).view();
      const { first } = this.#group(machine.id).log;
      const entries = formatLogEntries(this.#group(machine.id)).map((text, i) =>
        first + i <= durable ? text : `[${text}]`,
      );
      const known = Math.max(0, commit - first + 1);
      const halves = [entries.slice(0, known), entries.slice(known)].map((half) => half.join(', '));
      return `${machine.id}: ${first > 1 ? `... ${first - 1}, ` : ''}${halves.join(' | ').trim()}`;
    });
  }

  // --- how it works ---------------------------------------------------------------------------------------------------------------

  #formatState(id: NodeId): string {
    const machine = this.#machine(id);
    const { term, vote } = machine.disk.get(GROUP)?.state ?? { term: 0, vote: '' };
    const disk = `on disk t${term} vote ${vote || 'none'}`;
    if (machine.multi === null) return `${id} down, ${disk}`;
    const { role, term: now, leader, last, commit, first, repairing } = this.#group(id).view();
    const leaderText = role === 'leader' ? '' : ` under ${leader || 'nobody'}`;
    const from = first > 1 ? ` behind ${first - 1}` : '';
    const log = last === 0 ? 'log empty' : `log${from} to ${last}/${this.#group(id).log.lastTerm}`;
    return `${id} ${role} in t${now}${leaderText}, ${log}, commit ${commit}, ${disk}${repairing ? ', under repair' : ''}`;
  }

  #arrive(flight: InFlightMessage): void {
    const { from, to, message } = flight;
    this.#applyEvent(to, formatInFlight(flight), (multi) => multi.receive(from, message, this.#now(to)));
  }

  // Something happens to a node that is up, then it has its turn. What comes of it stands below the title, which some go without.
  #applyEvent(id: NodeId, title: string, event: (multi: MultiRaft) => unknown, skipIfNoEffects = false): void {
    const machine = this.#machine(id);
    const { multi } = machine;
    if (multi === null) return;
    const before = captureState(this.#group(id));
    const result = event(multi);
    multi.sendHeartbeatsIfDue(this.#now(id));
    const effects = [
      ...(typeof result === 'string' ? [result] : []),
      ...describeChanges(before, captureState(this.#group(id))),
      ...this.#drainOutbox(machine, multi),
      ...this.#beginWrite(machine),
    ];
    this.#checks.checkNode(machine);
    if (effects.length > 0 || !skipIfNoEffects) this.#trace.push(title, ...effects.map((line) => `  ${line}`));
  }

  #drainOutbox(machine: SimulatedRaftNode, multi: MultiRaft): string[] {
    const group = this.#group(machine.id);
    const effects: string[] = [];
    for (let out = group.takeOutbox(), more = true; more; out = group.takeOutbox()) {
      if (out.stepDownReason !== '') effects.push(`because ${out.stepDownReason}`);
      for (const { to, message } of out.messages) effects.push(this.#send(machine, to, message));
      for (const result of out.reads) effects.push(`answers ${formatReadResult(result)}`);
      for (const run of out.loads) {
        effects.push(`reads ${formatEntryBatch(run)} from its disk`);
        group.onBatchLoaded(run, run.location as Buffer, this.#now(machine.id));
      }
      for (const peer of out.snapshots) effects.push(`wants a snapshot sent to ${peer}`);
      if (out.repaired) effects.push('holds everything again');
      more = out.loads.length > 0;
    }
    for (const { to, message } of multi.takeMessages()) effects.push(this.#send(machine, to, message));
    machine.apply(group);
    return effects;
  }

  #beginWrite(machine: SimulatedRaftNode): string[] {
    machine.startWrite(this.#now(machine.id));
    const save = machine.saving[0];
    if (save === undefined || this.#writing.has(machine.id)) return [];
    this.#writing.set(machine.id, formatWrite(save));
    return [`saves ${formatWrite(save)}`];
  }

  #send(machine: SimulatedRaftNode, to: NodeId, message: PeerMessage): string {
    this.#checks.checkOutgoing(machine, to, message);
    const lost = this.#partition.has(linkKey(machine.id, to)) || !this.#isUp(to);
    if (!lost) this.#inFlight.push({ from: machine.id, to, message });
    return `${lost ? '-x' : '->'} ${to} ${formatMessage(message)}`;
  }

  // Both ends of a connection notice that it is there.
  #connect(a: NodeId, b: NodeId): void {
    if (
      a === b ||
      !this.#isUp(a) ||
      !this.#isUp(b) ||
      this.#links.has(linkKey(a, b)) ||
      this.#partition.has(linkKey(a, b))
    )
      return;
    this.#links.add(linkKey(a, b));
    this.#applyEvent(a, `${a} meets ${b}`, (multi) => multi.onConnected(b, this.#now(a)), true);
    this.#applyEvent(b, `${b} meets ${a}`, (multi) => multi.onConnected(a, this.#now(b)), true);
  }

  #isReachable({ to }: InFlightMessage): boolean {
    return !this.#paused.has(to);
  }

  #isUp(id: NodeId): boolean {
    return this.#machines.some((item) => item.id === id && item.multi !== null);
  }

  #now(id: NodeId): number {
    return this.#clocks.get(id) ?? 0;
  }

  #group(id: NodeId): RaftGroup {
    const group = this.#machine(id).multi?.groups.get(GROUP);
    if (group === undefined) throw new Error(`${id} is down`);
    return group;
  }

  #machine(id: NodeId): SimulatedRaftNode {
    const machine = this.#machines.find((item) => item.id === id);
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
  const runs = machine.disk.get(GROUP)?.runs ?? [];
  return runs.map((run) => formatEntryBatch(run)).join(', ');
}

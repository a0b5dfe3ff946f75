/** Several cores with simulated links, disks and time: everything that can happen between them, from one seed, checked after each event. */
import type { RaftGroup } from '../../node/raft/group.js';
import type { MultiRaft } from '../../node/raft/multi.js';
import type { EntryBatch } from '../../node/raft/run.js';
import type { RandomSource, ReadIndexResult } from '../../node/raft/state.js';
import {
  type Configuration,
  DEFAULT_RAFT_SETTINGS,
  type NodeId,
  type PeerMessage,
  type RaftSettings,
} from '../../node/raft/types.js';
import { seededRandom } from '../simulation/time.js';
import { Broken, Checks } from './raft-checks.js';
import type { StateStore } from './raft-disk.js';
import { GROUP } from './raft-harness.js';
import { Machine } from './raft-machine.js';

export interface ClusterOptions {
  readonly seed?: number;
  readonly ids?: readonly NodeId[];
  readonly groups?: readonly string[];
  /** The first members; all nodes if nothing is said. */
  readonly configuration?: Configuration;
  readonly settings?: Partial<RaftSettings>;
}

/** What goes wrong with messages, percent, and how long they take. */
export interface Weather {
  lose: number;
  double: number;
  /** Messages take from 1 ms to this: above 1, they overtake each other. */
  latency_ms: number;
}

interface Event {
  readonly due: number;
  readonly run: () => void;
}

/** A snapshot that was not answered by then has failed, ms. */
const SNAPSHOT_MS_MAX = 300;
/** How often a damaged replica asks for terms, ms. */
const ASK_MS = 20;

/** The cores with their machines, and how messages, disks and timers go on between them. */
export class Cores {
  readonly random: RandomSource;
  readonly ids: readonly NodeId[];
  readonly checks: Checks;
  readonly weather: Weather = { lose: 0, double: 0, latency_ms: 1 };
  /** One line for every change of a role. */
  readonly trace: string[] = [];
  now = 0;
  /** Reads answered, snapshots sent, snapshots that took the place of a state, repairs that came to their end. */
  reads = 0;
  snapshots = 0;
  installed = 0;
  repairs = 0;
  readonly #machines = new Map<NodeId, Machine>();
  #events: Event[] = [];
  /** Links that are up, each with its own number: what is on its way dies with it. */
  protected readonly links = new Map<string, number>();
  protected readonly severed = new Set<string>();
  protected readonly blocked = new Set<string>();
  protected linkNumber = 0;
  /** So many voters there were or were to be at least. */
  protected voters_min: number;

  constructor(options: ClusterOptions = {}) {
    const random = seededRandom(options.seed ?? 1);
    this.random = random;
    this.ids = options.ids ?? ['n1', 'n2', 'n3'];
    const groups = options.groups ?? [GROUP];
    const configuration = options.configuration ?? { voters: this.ids, outgoing: [], learners: [] };
    const settings = { ...DEFAULT_RAFT_SETTINGS, ...options.settings };
    this.voters_min = configuration.voters.length;
    for (const id of this.ids) this.#machines.set(id, new Machine(id, { groups, configuration, settings, random }));
    this.checks = new Checks(() => [...this.#machines.values()]);
  }

  machine(id: NodeId): Machine {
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

  /** An integer of 0 to `below` - 1. */
  pick(below: number): number {
    return this.random.uint32() % below;
  }

  /** The process dies. What was being written may be there or not: the whole batch or nothing of it. */
  crash(id: NodeId): void {
    const machine = this.machine(id);
    if (machine.multi === null) return;
    this.note(`${id} crashes`);
    machine.crash(this.pick(2) === 0);
    for (const other of this.ids) this.unlink(id, other);
  }

  // The next thing that is due: an event, a disk that is done, a timer.
  protected step(end: number): boolean {
    let event: Event | null = null;
    for (const one of this.#events) if (event === null || one.due < event.due) event = one;
    let due = event?.due ?? Number.POSITIVE_INFINITY;
    let machine: Machine | null = null;
    for (const one of this.#machines.values()) {
      if (one.due >= due) continue;
      due = one.due;
      machine = one;
    }
    if (due > end) return false;
    this.now = Math.max(this.now, due);
    if (machine !== null) {
      if (machine.savedAt <= this.now) machine.saved(this.now);
      else machine.multi?.tick(this.now);
      this.turn(machine);
    } else if (event !== null) {
      this.#events = this.#events.filter((one) => one !== event);
      event.run();
    }
    return true;
  }

  protected turn(machine: Machine): void {
    const { multi } = machine;
    if (multi === null) return;
    multi.sendHeartbeatsIfDue(this.now);
    for (const raft of multi.groups.values()) {
      const out = raft.takeOutbox();
      if (out.changed)
        this.note(
          `${machine.id} ${raft.id} ${raft.view().role} term ${raft.term} leader ${raft.leader} ${out.stepDownReason}`,
        );
      for (const { to, message } of out.messages) this.#send(machine, to, message);
      for (const run of out.loads) this.#load(machine, raft, run);
      for (const peer of out.snapshots) this.#sendSnapshot(machine, raft, peer);
      if (out.repaired) this.#repaired(machine, raft);
      for (const result of out.reads) this.#answered(machine, result);
      machine.apply(raft);
    }
    for (const { to, message } of multi.takeMessages()) this.#send(machine, to, message);
    machine.pump(this.now);
    this.checks.after(machine);
    if (multi.groups.get(GROUP) !== undefined && this.group(machine.id).clusterTimeAt(this.now) > this.now)
      throw new Broken('cluster time is ahead of simulated time');
  }

  #load(machine: Machine, raft: RaftGroup, run: EntryBatch): void {
    const place = run.location as Buffer;
    this.after(1, () => {
      if (machine.multi?.groups.get(raft.id) === raft)
        this.happen(machine.id, () => raft.onBatchLoaded(run, place, this.now));
    });
  }

  // A leader's shell: offers its newest checkpoint, sends the rows, waits for an answer.
  #sendSnapshot(machine: Machine, raft: RaftGroup, to: NodeId): void {
    const { checkpoint } = machine.diskOf(raft.id);
    if (checkpoint === null) throw new Broken(`${machine.id} has no checkpoint for ${to}`);
    this.snapshots++;
    this.note(`${machine.id} sends ${to} a snapshot as of ${checkpoint.index}`);
    const leaderTerm = raft.term;
    const offer_ms = 1 + this.pick(this.weather.latency_ms);
    this.onLink(to, machine.id, offer_ms, (multi) => {
      if (multi.groups.get(raft.id)?.onHeartbeat(machine.id, leaderTerm, 0, 0, this.now) === null)
        this.machine(to).suspend(raft.id);
    });
    this.onLink(
      to,
      machine.id,
      offer_ms + Math.min(2 * this.machine(to).disk_ms, SNAPSHOT_MS_MAX) + this.pick(20),
      () => this.#takeSnapshot(this.machine(to), raft.id, machine.id, checkpoint, leaderTerm),
    );
    this.after(SNAPSHOT_MS_MAX, () => {
      if (machine.multi?.groups.get(raft.id) === raft)
        this.happen(machine.id, () => raft.onSnapshotFailed(to, this.now));
    });
  }

  // A follower's shell: the rows are durable. They may count and the process die before it has done anything else.
  #takeSnapshot(machine: Machine, group: string, from: NodeId, checkpoint: StateStore, leaderTerm: number): void {
    const raft = this.group(machine.id, group);
    const taken = machine.install(raft, checkpoint, leaderTerm, this.now);
    this.note(`${machine.id} ${taken ? 'takes' : 'leaves'} the snapshot from ${from} at index ${checkpoint.index}`);
    if (taken) this.installed++;
    if (taken && this.pick(8) === 0) {
      this.after(0, () => this.crash(machine.id));
      return;
    }
    if (raft.commit < checkpoint.index) return;
    this.onLink(from, machine.id, 1 + this.pick(this.weather.latency_ms), (multi) =>
      multi.groups.get(group)?.onSnapshotSent(machine.id, checkpoint.index, this.now),
    );
  }

  // A damaged replica asks all others for their terms until each has answered, over the links of this life.
  protected askTerms(machine: Machine, raft: RaftGroup): void {
    const terms = new Map<NodeId, number>();
    const others = this.ids.filter((id) => id !== machine.id);
    const ask = () => {
      if (machine.multi?.groups.get(raft.id) !== raft || terms.size === others.length) return;
      for (const id of others)
        this.onLink(id, machine.id, 1 + this.pick(this.weather.latency_ms), (multi) => {
          const term = multi.groups.get(raft.id)?.term ?? 0;
          this.onLink(machine.id, id, 1 + this.pick(this.weather.latency_ms), () => {
            if (machine.multi?.groups.get(raft.id) !== raft || terms.size === others.length) return;
            terms.set(id, Math.max(term, terms.get(id) ?? 0));
            if (terms.size === others.length) raft.enterRepairTerm(Math.max(...terms.values()), this.now);
          });
        });
      this.after(ASK_MS, ask);
    };
    ask();
  }

  // It is written down; the process may die before it knows.
  #repaired(machine: Machine, raft: RaftGroup): void {
    this.after(1 + this.pick(5), () => {
      if (machine.multi?.groups.get(raft.id) !== raft) return;
      machine.diskOf(raft.id).repaired();
      this.checks.repaired(machine, raft);
      this.repairs++;
      this.note(`${machine.id} is repaired`);
      if (this.pick(8) === 0) this.crash(machine.id);
      else this.happen(machine.id, () => raft.endRepair());
    });
  }

  #send(machine: Machine, to: NodeId, message: PeerMessage): void {
    this.checks.leaving(machine, to, message);
    const times = this.pick(100) < this.weather.double ? 2 : 1;
    for (let i = 0; i < times; i++) {
      if (this.blocked.has(`${machine.id}>${to}`) || this.pick(100) < this.weather.lose) continue;
      const ms = 1 + this.pick(this.weather.latency_ms);
      this.onLink(to, machine.id, ms, (multi) => multi.receive(machine.id, message, this.now));
    }
  }

  // Something that comes to `id` over its link to `peer`, if that is still the same when it arrives.
  protected onLink(id: NodeId, peer: NodeId, ms: number, arrive: (multi: MultiRaft) => void): void {
    const link = this.links.get(pair(id, peer));
    if (link === undefined) return;
    this.after(ms, () => {
      if (this.links.get(pair(id, peer)) === link) this.happen(id, arrive);
    });
  }

  protected unlink(a: NodeId, b: NodeId): void {
    if (!this.links.delete(pair(a, b))) return;
    // What was coming over it comes no more.
    for (const id of [a, b])
      for (const group of this.machine(id).multi?.groups.keys() ?? []) this.machine(id).resume(group);
    this.happen(a, (multi) => multi.onDisconnected(b, this.now));
    this.happen(b, (multi) => multi.onDisconnected(a, this.now));
  }

  // Something happens to a node, now or when it runs again; never to its next life.
  protected happen(id: NodeId, what: (multi: MultiRaft) => void): void {
    const machine = this.machine(id);
    const { multi } = machine;
    if (multi === null) return;
    const happen = () => {
      if (machine.multi !== multi) return;
      what(multi);
      this.turn(machine);
    };
    if (machine.waiting === null) happen();
    else machine.waiting.push(happen);
  }

  #answered(machine: Machine, result: ReadIndexResult): void {
    const asked = machine.asked[result.context - 1];
    if (asked === undefined || asked.result !== null) throw new Broken(`unexpected response to read ${result.context}`);
    asked.result = result;
    if (!result.refused) this.reads++;
    if (!result.refused && result.index < asked.floor)
      throw new Broken(`stale read at ${asked.at}: index ${result.index}, but ${asked.floor} was already committed`);
  }

  protected after(ms: number, run: () => void): void {
    this.#events.push({ due: this.now + ms, run });
  }

  protected note(line: string): void {
    this.trace.push(`[${this.now.toFixed(1)}] ${line}`);
  }
}

/** Name of the link between two nodes. */
export function pair(a: NodeId, b: NodeId): string {
  return a < b ? `${a}-${b}` : `${b}-${a}`;
}

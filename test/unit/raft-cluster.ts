/** Several cores with everything that can happen between them: what a test does to them, and what it sees. */
import { allMembers } from '../../node/raft/quorum.js';
import type { Members, NodeId } from '../../node/raft/types.js';
import { RaftViolation } from './raft-checks.js';
import { linkKey, RaftSimulation } from './raft-cores.js';
import type { DataLossKind } from './raft-disk.js';
import { GROUP, textEntry } from './raft-harness.js';
import type { PendingRead } from './raft-machine.js';

export class RaftCluster extends RaftSimulation {
  // --- what a test does ---

  start(...ids: NodeId[]): this {
    for (const id of ids.length > 0 ? ids : this.ids) {
      const machine = this.machine(id);
      if (machine.multi !== null) continue;
      machine.start(this.now);
      for (const other of this.ids) if (!this.severed.has(linkKey(id, other))) this.join(id, other);
      for (const raft of this.machine(id).multi?.groups.values() ?? [])
        if (raft.isRepairing) this.requestTerms(machine, raft);
    }
    return this;
  }

  /** Writes down what a node has applied, then gives up all but `tail` entries of its log below that. It takes `ms` until that is durable. */
  checkpoint(id: NodeId, tail = 0, ms = 1, group = GROUP): void {
    const machine = this.machine(id);
    const raft = this.group(id, group);
    const checkpoint = machine.captureCheckpoint(raft);
    if (checkpoint === null) return;
    machine.startFlush(group, checkpoint);
    this.after(ms, () => {
      if (machine.multi?.groups.get(group) === raft) this.dispatch(id, () => machine.finishFlush(raft, tail));
    });
  }

  /** The disk of a node that is down loses something; when it is started it will know. False when so many others have that they may be needed. */
  loseData(id: NodeId, kind: DataLossKind, from = 1, group = GROUP): boolean {
    const underRepair = this.ids.filter((other) => other !== id && this.machine(other).diskOf(group).repairing);
    if (this.isUp(id) || 2 * (underRepair.length + 1) >= this.voters_min) return false;
    this.note(`${id} loses data: ${kind} from ${from}`);
    this.machine(id).diskOf(group).loseData(kind, from);
    return true;
  }

  /** A node stands still: what comes to it waits, and so do its timers. It still does what a test asks of it. */
  pause(id: NodeId): void {
    if (this.isUp(id)) this.machine(id).pausedEvents ??= [];
  }

  /** It runs again, and finds what came meanwhile, in order, before its timers. */
  resume(id: NodeId): void {
    const machine = this.machine(id);
    const waiting = machine.pausedEvents ?? [];
    machine.pausedEvents = null;
    for (const handler of waiting) this.after(0, handler);
  }

  /** Closes the link between two nodes; both see it. It stays closed until `join`. */
  sever(a: NodeId, b: NodeId): void {
    this.severed.add(linkKey(a, b));
    this.unlink(a, b);
  }

  /** Sets a link up, if both live and nothing keeps them apart. */
  join(a: NodeId, b: NodeId): void {
    this.severed.delete(linkKey(a, b));
    if (a === b || this.machine(a).multi === null || this.machine(b).multi === null || this.links.has(linkKey(a, b)))
      return;
    this.links.set(linkKey(a, b), ++this.linkNumber);
    for (const [id, peer] of [
      [a, b],
      [b, a],
    ] as const)
      this.deliver(id, peer, 1, (multi) => multi.onConnected(peer, this.now));
  }

  /** Messages one way are lost, and nobody sees it. */
  block(from: NodeId, to: NodeId): void {
    this.blocked.add(`${from}>${to}`);
  }

  /** Nothing gets to or from a node, and nobody sees it. */
  isolate(id: NodeId): void {
    for (const other of this.ids) {
      this.block(id, other);
      this.block(other, id);
    }
  }

  /** All links and disks work again. */
  heal(): void {
    this.blocked.clear();
    this.severed.clear();
    Object.assign(this.network, { lose: 0, double: 0, latency_ms: 1 });
    for (const id of this.ids) {
      this.setDiskLatency(id, 1);
      this.resume(id);
    }
    for (const a of this.ids) for (const b of this.ids) this.join(a, b);
  }

  /** Time that a node's disk takes for a write; Infinity: it hangs. What is being written is done then, too. */
  setDiskLatency(id: NodeId, ms: number): void {
    this.machine(id).setDiskLatency(ms, this.now);
  }

  propose(id: NodeId, text: string, group = GROUP): number | string {
    const result = this.group(id, group).propose([textEntry(text)], this.now);
    this.runIteration(this.machine(id));
    return result;
  }

  read(id: NodeId, group = GROUP): PendingRead {
    const machine = this.machine(id);
    const pendingRead: PendingRead = { node: id, minIndex: this.checker.committed(group), result: null };
    machine.reads.push(pendingRead);
    this.group(id, group).requestReadIndex(machine.reads.length, machine.multi?.nextRound ?? 0, this.now);
    this.runIteration(machine);
    return pendingRead;
  }

  transfer(id: NodeId, to: NodeId, group = GROUP): boolean {
    const started = this.group(id, group).transferLeadership(to, this.now);
    this.runIteration(this.machine(id));
    return started;
  }

  /** Tells everyone who is up what the group is to become. */
  setTarget(target: Members, group = GROUP): void {
    this.voters_min = Math.min(this.voters_min, target.voters.length);
    for (const id of this.up) {
      this.group(id, group).setTargetMembers(target, this.now);
      this.runIteration(this.machine(id));
    }
  }

  /** Lets time pass. */
  advance(ms: number): this {
    const end = this.now + ms;
    while (this.step(end));
    this.now = end;
    return this;
  }

  /** Lets time pass until something holds. @throws Broken when it does not within `limit_ms`. Returns how long it took, ms. */
  until(condition: () => boolean, limit_ms = 20_000): number {
    const begin = this.now;
    while (!condition())
      if (!this.step(begin + limit_ms))
        throw new RaftViolation(
          `condition not met within ${limit_ms} ms: ${condition}\n${this.trace.slice(-30).join('\n')}`,
        );
    return this.now - begin;
  }

  // --- what it sees ---

  /** Those that are up. */
  get up(): NodeId[] {
    return this.ids.filter((id) => this.isUp(id));
  }

  /** Who leads in the highest term, or ''. */
  leader(group = GROUP): NodeId {
    const leaders = this.up.filter((id) => this.group(id, group).isLeader);
    return leaders.sort((a, b) => this.group(b, group).term - this.group(a, group).term)[0] ?? '';
  }

  /** Who is up and does not lead. */
  followers(group = GROUP): NodeId[] {
    return this.up.filter((id) => id !== this.leader(group));
  }

  /** Who takes part as far as the leader knows; nobody while there is none. */
  members(group = GROUP): NodeId[] {
    const leader = this.leader(group);
    return leader === '' ? [] : allMembers(this.group(leader, group).view().configuration);
  }

  /** All members that are up have committed and applied all that anyone has, are whole, and know the leader. */
  hasConverged(group = GROUP): boolean {
    const leader = this.leader(group);
    const members = this.members(group);
    return (
      leader !== '' &&
      this.up.every((id) => {
        if (!members.includes(id)) return true;
        const { leader: known, commit, last, repairing } = this.group(id, group).view();
        const applied = this.machine(id).appliedEntries(group).length;
        return (
          !repairing &&
          applied === commit &&
          known === leader &&
          commit === last &&
          last === this.group(leader, group).log.last
        );
      })
    );
  }
}

/** A simulated Raft cluster for tests, with methods to inject faults, drive the nodes and inspect their state. */
import { allMembers } from '../../../node/raft/quorum.js';
import type { Members, NodeId } from '../../../node/raft/types.js';
import { InvariantViolation } from '../../simulation/checkers/invariant-violation.js';
import { patch } from '../stub.js';
import type { DataLossKind } from './raft-disk.js';
import { GROUP, textEntry } from './raft-harness.js';
import type { SimulatedRead } from './raft-simulated-node.js';
import { linkKey, RaftSimulation } from './raft-simulation.js';

export class RaftCluster extends RaftSimulation {
  // --- actions ---

  start(...ids: NodeId[]): this {
    for (const id of ids.length > 0 ? ids : this.ids) {
      const machine = this.machine(id);
      if (machine.multi !== null) continue;
      machine.start(this.now);
      for (const other of this.ids) if (!this.severedLinks.has(linkKey(id, other))) this.join(id, other);
      for (const raft of this.machine(id).multi?.groups.values() ?? [])
        if (raft.isRepairing) this.requestTerms(machine, raft);
    }
    return this;
  }

  /**
   * Checkpoints a node's applied state. After `ms`, when the checkpoint is durable, compacts the log but keeps `tail`
   * entries before the checkpoint.
   */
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

  /**
   * Destroys data on the disk of a stopped node, which then starts in repair mode. Returns false, and destroys nothing,
   * if the node is up or too many other nodes are under repair.
   */
  loseData(id: NodeId, kind: DataLossKind, from = 1, group = GROUP): boolean {
    const underRepair = this.ids.filter((other) => other !== id && this.machine(other).diskOf(group).repairing);
    if (this.isUp(id) || 2 * (underRepair.length + 1) >= this.voters_min) return false;
    this.addTrace(`${id} loses data: ${kind} from ${from}`);
    this.machine(id).diskOf(group).loseData(kind, from);
    return true;
  }

  /** Pauses a node: its incoming events and timers wait. Direct calls from the test still run. */
  pause(id: NodeId): void {
    if (this.isUp(id)) this.machine(id).pausedEvents ??= [];
  }

  /** Resumes a paused node, which handles its queued events in order before its timers. */
  resume(id: NodeId): void {
    const machine = this.machine(id);
    const waiting = machine.pausedEvents ?? [];
    machine.pausedEvents = null;
    for (const handler of waiting) this.after(0, handler);
  }

  /** Closes the link between two nodes and notifies both. The link stays closed until `join`. */
  sever(a: NodeId, b: NodeId): void {
    this.severedLinks.add(linkKey(a, b));
    this.unlink(a, b);
  }

  /** Opens the link between two nodes if both are up, and undoes `sever`. */
  join(a: NodeId, b: NodeId): void {
    this.severedLinks.delete(linkKey(a, b));
    if (a === b || this.machine(a).multi === null || this.machine(b).multi === null || this.links.has(linkKey(a, b)))
      return;
    this.links.set(linkKey(a, b), ++this.lastLinkId);
    for (const [id, peer] of [
      [a, b],
      [b, a],
    ] as const)
      this.deliver(id, peer, 1, (multi) => multi.onConnected(peer, this.now));
  }

  /** Silently drops all messages from `from` to `to`. */
  block(from: NodeId, to: NodeId): void {
    this.blockedDirections.add(`${from}>${to}`);
  }

  /** Silently drops all messages to and from a node. */
  isolate(id: NodeId): void {
    for (const other of this.ids) {
      this.block(id, other);
      this.block(other, id);
    }
  }

  /** Restores all links and disks, and resumes paused nodes. */
  heal(): void {
    this.blockedDirections.clear();
    this.severedLinks.clear();
    patch(this.network, { lossPercent: 0, duplicationPercent: 0, latency_ms: 1 });
    for (const id of this.ids) {
      this.setDiskLatency(id, 1);
      this.resume(id);
    }
    for (const a of this.ids) for (const b of this.ids) this.join(a, b);
  }

  /** Sets the write latency of a node's disk, including for a write in progress. With Infinity, writes hang. */
  setDiskLatency(id: NodeId, ms: number): void {
    this.machine(id).setDiskLatency(ms, this.now);
  }

  propose(id: NodeId, text: string, group = GROUP): number | string {
    const result = this.group(id, group).propose([textEntry(text)], this.now);
    this.runIteration(this.machine(id));
    return result;
  }

  read(id: NodeId, group = GROUP): SimulatedRead {
    const machine = this.machine(id);
    const pendingRead: SimulatedRead = { node: id, minIndex: this.checker.commitIndex(group), result: null };
    machine.reads.push(pendingRead);
    this.group(id, group).requestReadIndex(machine.reads.length, machine.multi?.nextRound ?? 0, this.now);
    this.runIteration(machine);
    return pendingRead;
  }

  transferLeadership(id: NodeId, to: NodeId, group = GROUP): boolean {
    const started = this.group(id, group).transferLeadership(to, this.now);
    this.runIteration(this.machine(id));
    return started;
  }

  forceElectionTimeout(id: NodeId, group = GROUP): void {
    this.group(id, group).forceElectionTimeout(this.now);
    this.runIteration(this.machine(id));
  }

  /** Sets the target membership of `group` on every running node. */
  setTarget(target: Members, group = GROUP): void {
    this.voters_min = Math.min(this.voters_min, target.voters.length);
    for (const id of this.runningIds) {
      this.group(id, group).setTargetMembers(target, this.now);
      this.runIteration(this.machine(id));
    }
  }

  /** Advances simulated time by `ms`, running every event that becomes due. */
  advance(ms: number): this {
    const end = this.now + ms;
    while (this.step(end));
    this.now = end;
    return this;
  }

  /**
   * Advances simulated time until `condition` is true, and returns the elapsed ms.
   * @throws InvariantViolation after `limit_ms`
   */
  until(condition: () => boolean, limit_ms = 20_000): number {
    const begin = this.now;
    while (!condition())
      if (!this.step(begin + limit_ms))
        throw new InvariantViolation(
          `condition not met within ${limit_ms} ms: ${condition}\n${this.trace.slice(-30).join('\n')}`,
        );
    return this.now - begin;
  }

  // --- inspection ---

  /** IDs of the running nodes. */
  get runningIds(): NodeId[] {
    return this.ids.filter((id) => this.isUp(id));
  }

  /** Returns the ID of the leader with the highest term, or '' if there is no leader. */
  leader(group = GROUP): NodeId {
    const leaders = this.runningIds.filter((id) => this.group(id, group).isLeader);
    return leaders.sort((a, b) => this.group(b, group).term - this.group(a, group).term)[0] ?? '';
  }

  /** Returns the IDs of all running nodes except the leader. */
  followers(group = GROUP): NodeId[] {
    return this.runningIds.filter((id) => id !== this.leader(group));
  }

  /** Returns the members in the leader's configuration, or an empty list if there is no leader. */
  members(group = GROUP): NodeId[] {
    const leader = this.leader(group);
    return leader === '' ? [] : allMembers(this.group(leader, group).view().configuration);
  }

  /** True if every running member knows the leader, is not under repair, and has applied the leader's whole log. */
  hasConverged(group = GROUP): boolean {
    const leader = this.leader(group);
    const members = this.members(group);
    return (
      leader !== '' &&
      this.runningIds.every((id) => {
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

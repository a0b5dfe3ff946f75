/**
 * A fake cluster that speaks the wire protocol. Tests control elections and commits, and all nodes share one real state
 * machine per Raft group.
 */
import { encodeBootstrapEntry, encodeExpireEntry, encodeSweepEntry } from '../../../node/engine/log-entries.js';
import type { Outcome } from '../../../node/engine/service.js';
import { createCoordinationMachine, createShardMachine } from '../../../node/state-machine/create-machines.js';
import type { ApplyResult } from '../../../node/state-machine/group-machine.js';
import type { Connection } from '../../../protocol/wire/connection.js';
import type { Envelope } from '../../../protocol/wire/envelope.js';
import type { FakeEnv } from './fake-env.js';
import { FakeNode } from './fake-node.js';
import { StateMachineGroup } from './machine-group.js';

/** A command that a leader has appended to its log but not yet committed. */
export interface FakeProposal {
  readonly node: FakeNode;
  readonly term: number;
  readonly connection: Connection;
  readonly correlation: number;
  readonly envelope: Envelope;
}

/** The term and leader of a Raft group, as known to one node. */
export interface LeaderView {
  term: number;
  leader: string;
}

/** The number of shards and their distribution over the nodes. */
export interface FakePlacement {
  readonly shards: number;
  /** Replicas per shard. Shard i is placed on the node with index i and on the nodes that follow it. */
  readonly replicas: number;
}

/** A cluster of fake nodes n1, n2 and so on. Initially, each Raft group is led by the first node that has a replica. */
export class FakeCluster {
  readonly env: FakeEnv;
  readonly nodes: FakeNode[] = [];
  /** The cluster's name, with the digest that distinguishes it from other clusters of that name. */
  name = 'fake#1';
  readonly groups: {
    readonly c: StateMachineGroup;
    readonly s0: StateMachineGroup;
    readonly [name: string]: StateMachineGroup;
  };
  /** If true, nodes report the leader even of a Raft group of which they have no replica. */
  knowsAllLeaders = true;
  /** If true, nodes know the number of shards. */
  knowsShardCount = true;
  /** Time from when the leader receives a command until it responds, in ms. */
  commit_ms = 2;
  /** While true, no command is committed. */
  commitsBlocked = false;
  /** Whether in-flight commands are committed ('carry') or lost when their leader loses leadership. */
  inFlightPolicy: 'carry' | 'lose' | 'random' = 'random';
  readonly proposals: FakeProposal[] = [];

  /**
   * Every node has a replica of the coordination group `c`. By default there is one shard, also with a replica on every
   * node.
   */
  constructor(env: FakeEnv, size = 3, { shards, replicas }: FakePlacement = { shards: 1, replicas: size }) {
    this.env = env;
    const names = Array.from({ length: shards }, (_, i) => `s${i}`);
    const createShard = (name: string) => new StateMachineGroup(createShardMachine(name), env.externalScheduler);
    this.groups = {
      c: new StateMachineGroup(createCoordinationMachine().machine, env.externalScheduler),
      s0: createShard('s0'),
      ...Object.fromEntries(names.slice(1).map((name) => [name, createShard(name)])),
    };
    for (let i = 0; i < size; i++) {
      const node = new FakeNode(this, `n${i + 1}`, `127.0.0.1:${7101 + i}`);
      for (const [shard, name] of names.entries())
        if ((i - shard + shards * size) % size < replicas) node.replicaGroups.add(name);
      this.nodes.push(node);
    }
    const members = this.nodes.map(({ id, address }) => [id, address, 'x'] as const);
    this.groups.c.applyEntry(encodeBootstrapEntry(this.name, shards, replicas, members));
    for (const group of Object.values(this.groups)) {
      group.onApplied = (applied) => this.#onApplied(group, applied);
      this.elect(group.name, this.nodes.find((node) => node.replicaGroups.has(group.name))?.id ?? '');
    }
  }

  get addresses(): string[] {
    return this.nodes.map(({ address }) => address);
  }

  node(id: string): FakeNode {
    const node = this.nodes.find((candidate) => candidate.id === id);
    if (node === undefined) throw new Error(`no node ${id}`);
    return node;
  }

  get shards(): StateMachineGroup[] {
    return Object.values(this.groups).filter(({ name }) => name !== 'c');
  }

  group(name: string): StateMachineGroup {
    const group = this.groups[name];
    if (group === undefined) throw new Error(`no group ${name}`);
    return group;
  }

  /**
   * Makes node `id` ('' for none) the leader of Raft group `name` in a new term. Paused nodes do not learn of the new
   * leader.
   */
  elect(name: string, id: string): void {
    const group = this.group(name);
    group.term++;
    group.leader = id;
    for (const proposal of this.proposals.filter(({ envelope }) => envelope.group === name))
      this.#resolveOrphanedProposal(proposal);
    for (const node of this.nodes) if (!node.stopped) node.learnLeader(name, { term: group.term, leader: id });
  }

  /** Moves a shard's replica to another node. If `from` is the leader, leadership moves too. */
  moveReplica(name: string, from: string, to: string): void {
    this.node(from).replicaGroups.delete(name);
    this.node(to).replicaGroups.add(name);
    if (this.group(name).leader === from) this.elect(name, to);
  }

  /** Appends a command to the leader's log, to be committed after `commit_ms`. */
  propose(proposal: FakeProposal): void {
    this.proposals.push(proposal);
    this.env.externalScheduler.after(this.commit_ms, () => this.commit());
  }

  /** Commits, in order, the proposals whose leader is still running and in its term. */
  commit(): void {
    if (this.commitsBlocked) return;
    const ready = this.proposals.filter(
      ({ node, term, envelope }) => !node.stopped && this.group(envelope.group).term === term,
    );
    for (const proposal of ready) {
      this.proposals.splice(this.proposals.indexOf(proposal), 1);
      const { node, connection, correlation, envelope } = proposal;
      node.reply(connection, correlation, envelope, this.#apply(envelope));
    }
  }

  isSessionOpen(session: number): boolean {
    return this.groups.c.machine.hasLane(session);
  }

  /** Returns [ID, client name] of each open session. */
  get sessions(): [id: number, client: string][] {
    return this.groups.c.read('session.list', []).map(([id, client]) => [id, client]);
  }

  /** Expires a session in all Raft groups. */
  expireSession(session: number): void {
    this.groups.c.applyEntry(encodeExpireEntry([session]));
  }

  #apply(command: Envelope): Outcome {
    const openAtIndex = this.isSessionOpen(command.session) ? this.groups.c.index : undefined;
    return this.group(command.group).submit(command, openAtIndex);
  }

  /** Does the leaders' work after a log entry: pushes outcomes, and removes ended sessions from the shards. */
  #onApplied(group: StateMachineGroup, { settled, ended }: ApplyResult): void {
    const leader = this.nodes.find(({ id }) => id === group.leader);
    for (const { session, lane, outcome } of settled) leader?.pushOutcome(group, session, lane, outcome);
    if (group === this.groups.c && ended.length > 0)
      for (const shard of this.shards) shard.applyEntry(encodeSweepEntry(group.index, ended));
  }

  /**
   * Resolves a proposal whose leader was replaced: the new leader may or may not have the entry, and the client may get
   * an indefinite error.
   */
  #resolveOrphanedProposal(proposal: FakeProposal): void {
    this.proposals.splice(this.proposals.indexOf(proposal), 1);
    if (this.inFlightPolicy === 'carry' || (this.inFlightPolicy === 'random' && this.env.randomBelow(2) === 0))
      this.#apply(proposal.envelope);
    if (!proposal.node.stopped && this.env.randomBelow(2) === 0)
      proposal.node.fail(proposal.connection, proposal.correlation, 'TIMEOUT', {}, false);
  }
}

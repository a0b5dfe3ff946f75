/** Scripted nodes that speak the catalogue: leaders that come and go, with the state of the groups shared as if replicated. */
import { encode } from '../../protocol/codec.js';
import type { Connection } from '../../protocol/connection.js';
import type { Envelope } from '../../protocol/envelope.js';
import { OPERATIONS } from '../../protocol/operations.js';
import { FakeGroup, type FakeOutcome } from './fake-group.js';
import { FakeNode } from './fake-node.js';
import type { FakeEnv } from './fake-world.js';

/** A command that a leader has taken into its log. */
export interface FakeProposal {
  readonly node: FakeNode;
  readonly term: number;
  readonly connection: Connection;
  readonly correlation: number;
  readonly envelope: Envelope;
}

/** Who leads a group, as a node knows it. */
export interface LeaderView {
  term: number;
  leader: string;
}

/** How shards lie on the nodes. */
export interface FakePlacement {
  readonly shards: number;
  /** Nodes that have a replica of a shard: its first one is on the node of its number, the others behind that. */
  readonly replicas: number;
}

/** A cluster of fake nodes n1, n2, ... All groups are led by the first node that has them, at first. */
export class FakeCluster {
  readonly env: FakeEnv;
  readonly nodes: FakeNode[] = [];
  /** With the digest that tells it from others of that name. */
  name = 'fake#1';
  readonly groups: { readonly c: FakeGroup; readonly s0: FakeGroup; readonly [name: string]: FakeGroup };
  /** Nodes say who leads a group of which they have no replica. */
  knowsAllLeaders = true;
  /** They know how many shards there are. */
  knowsShardCount = true;
  /** Time from receipt by the leader to its answer, ms. */
  commit_ms = 2;
  /** Nothing is committed while it is true. */
  commitsBlocked = false;
  /** What becomes of commands under way when their leader goes. */
  inFlightPolicy: 'carry' | 'lose' | 'random' = 'random';
  readonly proposals: FakeProposal[] = [];

  /** Every node has `c`, and every shard unless `placement` says otherwise. */
  constructor(
    env: FakeEnv,
    size = 3,
    c = new FakeGroup('c'),
    { shards, replicas }: FakePlacement = { shards: 1, replicas: size },
  ) {
    this.env = env;
    const names = Array.from({ length: shards }, (_, i) => `s${i}`);
    this.groups = { c, s0: new FakeGroup('s0') };
    for (const name of names.slice(1)) Object.assign(this.groups, { [name]: new FakeGroup(name) });
    for (let i = 0; i < size; i++) {
      const node = new FakeNode(this, `n${i + 1}`, `127.0.0.1:${7101 + i}`);
      for (const [shard, name] of names.entries())
        if ((i - shard + shards * size) % size < replicas) node.replicaGroups.add(name);
      this.nodes.push(node);
    }
    for (const group of Object.values(this.groups)) {
      group.work.now = () => env.externalScheduler.now();
      group.work.after = (ms, task) => env.externalScheduler.after(ms, task);
      group.settle = (session, lane, outcome) =>
        this.nodes.find(({ id }) => id === group.leader)?.pushOutcome(group, session, lane, outcome);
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

  get shards(): FakeGroup[] {
    return Object.values(this.groups).filter(({ name }) => name !== 'c');
  }

  group(name: string): FakeGroup {
    const group = this.groups[name];
    if (group === undefined) throw new Error(`no group ${name}`);
    return group;
  }

  /** Makes `id` ('' for nobody) the leader of `name` in a new term. Stopped and mute nodes do not hear of it. */
  elect(name: string, id: string): void {
    const group = this.group(name);
    group.term++;
    group.leader = id;
    for (const proposal of this.proposals.filter(({ envelope }) => envelope.group === name))
      this.#resolveOrphanedProposal(proposal);
    for (const node of this.nodes) if (!node.stopped) node.learnLeader(name, { term: group.term, leader: id });
  }

  /** A replica of a shard goes from one node to another, and the leadership with it. */
  move(name: string, from: string, to: string): void {
    this.node(from).replicaGroups.delete(name);
    this.node(to).replicaGroups.add(name);
    if (this.group(name).leader === from) this.elect(name, to);
  }

  /** A leader takes a command into its log. */
  propose(proposal: FakeProposal): void {
    this.proposals.push(proposal);
    this.env.externalScheduler.after(this.commit_ms, () => this.commit());
  }

  /** Commits what may be committed, in order. */
  commit(): void {
    if (this.commitsBlocked) return;
    const ready = this.proposals.filter(
      ({ node, term, envelope }) => !node.stopped && this.group(envelope.group).term === term,
    );
    for (const proposal of ready) {
      this.proposals.splice(this.proposals.indexOf(proposal), 1);
      const { node, connection, correlation, envelope } = proposal;
      node.reply(connection, correlation, envelope, this.apply(envelope));
    }
  }

  /** Applies a command, unless its session has ended meanwhile. */
  apply(envelope: Envelope): FakeOutcome {
    const group = this.group(envelope.group);
    if (envelope.session !== 0 && !this.groups.c.sessions.has(envelope.session))
      return { ok: false, result: encode(['SESSION_EXPIRED', 'swept in the fake', {}]) };
    const outcome = group.apply(envelope);
    if (outcome === 'pending' && envelope.operation !== OPERATIONS['lane.void'].number)
      this.env.externalScheduler.after(group.wait_ms, () => group.timeOut(envelope.session, envelope.lane));
    return outcome;
  }

  /** The cluster ends a session. */
  expire(session: number): void {
    for (const group of Object.values(this.groups)) group.endSession(session);
  }

  /** The leader of this proposal has gone: its successor has the entry or has not, and the client may be told that nobody knows. */
  #resolveOrphanedProposal(proposal: FakeProposal): void {
    this.proposals.splice(this.proposals.indexOf(proposal), 1);
    if (this.inFlightPolicy === 'carry' || (this.inFlightPolicy === 'random' && this.env.randomBelow(2) === 0))
      this.apply(proposal.envelope);
    if (!proposal.node.stopped && this.env.randomBelow(2) === 0)
      proposal.node.fail(proposal.connection, proposal.correlation, 'TIMEOUT', {}, false);
  }
}

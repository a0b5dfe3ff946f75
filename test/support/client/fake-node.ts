/** One node of the fake cluster: its responses to clients, and the faults that tests can inject into it. */

import type { Outcome } from '../../../node/engine/service.js';
import { NEWEST_ENTRY_VERSION } from '../../../node/raft/entry-batch.js';
import { encode } from '../../../protocol/encoding/codec.js';
import { ConcordError, type ErrorCode } from '../../../protocol/errors.js';
import { Connection } from '../../../protocol/wire/connection.js';
import { decodeEnvelope, type Envelope } from '../../../protocol/wire/envelope.js';
import { type MessageOf, PROTOCOL_VERSION, type WireMessage } from '../../../protocol/wire/messages.js';
import type { FakeCluster, LeaderView } from './fake-cluster.js';
import type { StateMachineGroup } from './machine-group.js';

export class FakeNode {
  readonly id: string;
  readonly address: string;
  readonly cluster: FakeCluster;
  readonly connections = new Set<Connection>();
  readonly leaderViews = new Map<string, LeaderView>();
  /** The Raft groups of which this node has a replica. */
  readonly replicaGroups = new Set(['c']);
  /** The member IDs that this node reports to clients (default: all). `map` is that list's version, or 0 if unknown. */
  reportedMembers: readonly string[] | undefined;
  mapVersion = 0;
  /** True while the node is paused, as if by SIGSTOP. */
  stopped = false;
  /** If true, responses to commands are dropped. */
  dropsResponses = false;
  /** Hook that sees each message first. Returns true if it has handled the message. */
  intercept: (message: WireMessage, connection: Connection) => boolean = () => false;
  /** If set, every hello is rejected with this error code. */
  rejectHelloWith: ErrorCode | undefined;
  /** If set, the node responds as a member of another cluster that has this full name. */
  foreignCluster: string | undefined;
  /** The newest log entry version that the node states in its welcome message. */
  entryVersion = NEWEST_ENTRY_VERSION;
  /** The other features that the node advertises in its welcome message. */
  features = ['life:1'];
  /** All messages that this node has received, in order. */
  readonly received: WireMessage[] = [];
  readonly subscribers = new Map<Connection, number>();
  /** The connection on which a session's last command arrived, by Raft group and session. */
  readonly #sessionConnections = new Map<string, Connection>();
  #statusSequence = 0;

  constructor(cluster: FakeCluster, id: string, address: string) {
    this.cluster = cluster;
    this.id = id;
    this.address = address;
    this.listen();
  }

  listen(): void {
    const { env } = this.cluster;
    env.network.listen(
      this.address,
      (socket) =>
        Connection.accept(
          socket,
          env.externalScheduler,
          { authorize: (hello) => this.#checkHello(hello) },
          {
            onReady: (connection) => {
              this.connections.add(connection);
              // This share is so large that no request needs a reservation.
              connection.send({ kind: 'capacity', share: 2 ** 30, reserved: 0 });
              this.#sendLeaders(connection);
            },
            onMessage: (connection, message) => this.#onMessage(connection, message),
            onClose: (connection) => {
              this.connections.delete(connection);
              this.subscribers.delete(connection);
            },
          },
        ),
      () => {},
    );
  }

  /** Pauses the node, as SIGSTOP would. */
  stop(): void {
    this.stopped = true;
    this.cluster.env.pauseHost(this.address);
  }

  /** Resumes the node, as SIGCONT would. The node learns the current leaders 5 ms later. */
  resume(): void {
    this.stopped = false;
    this.cluster.env.resumeHost(this.address);
    this.cluster.env.externalScheduler.after(5, () => {
      for (const { name, term, leader } of Object.values(this.cluster.groups)) this.learnLeader(name, { term, leader });
    });
  }

  resetConnections(): void {
    this.cluster.env.resetConnections(this.address);
  }

  kill(): void {
    this.connections.clear();
    this.subscribers.clear();
    this.cluster.env.kill(this.address);
  }

  /** Updates this node's view of a Raft group's leader, and notifies its clients if the view changed. */
  learnLeader(group: string, view: LeaderView): void {
    const known = this.leaderViews.get(group);
    if (known?.term === view.term && known.leader === view.leader) return;
    this.leaderViews.set(group, view);
    for (const connection of this.connections) this.#sendLeaders(connection);
  }

  reply(connection: Connection, correlation: number, envelope: Envelope, outcome: Outcome): void {
    if (this.dropsResponses) return;
    const { group } = envelope;
    const { term, index } = this.cluster.group(group);
    if (outcome.form === 'pending') connection.send({ kind: 'pending', correlation, group, term, index });
    else connection.send({ kind: 'reply', correlation, group, term, index, ...encodeOutcome(outcome) });
  }

  fail(connection: Connection, correlation: number, code: ErrorCode, details: object = {}, definite = true): void {
    connection.send({ kind: 'failure', correlation, code, message: `${code} in the fake`, definite, details });
  }

  pushOutcome(group: StateMachineGroup, session: number, lane: number, outcome: Outcome): void {
    const connection = this.#sessionConnections.get(`${group.name} ${session}`);
    if (outcome.form === 'pending' || this.dropsResponses || this.stopped) return;
    const { name, term, index } = group;
    connection?.send({ kind: 'outcome', group: name, session, lane, term, index, ...encodeOutcome(outcome) });
  }

  /** Pushes a status update to all subscribers. */
  publishStatus(state: object, whole = false): void {
    for (const connection of this.subscribers.keys())
      connection.send({ kind: 'status', sequence: ++this.#statusSequence, whole, state });
  }

  #checkHello({ to, cluster }: MessageOf<'hello'>): MessageOf<'welcome'> | ConcordError {
    if (cluster.includes('#') && this.cluster.name.includes('#') && cluster !== this.cluster.name)
      return new ConcordError('WRONG_CLUSTER');
    if (to !== '' && to !== this.id) return new ConcordError('UNREACHABLE');
    if (this.rejectHelloWith !== undefined) return new ConcordError(this.rejectHelloWith);
    return {
      kind: 'welcome',
      protocol: PROTOCOL_VERSION,
      cluster: this.foreignCluster ?? this.cluster.name,
      id: this.id,
      incarnation: this.foreignCluster ?? 'x',
      bootstrapped: false,
      address: this.address,
      features: [...this.features, `entries:${this.entryVersion}`],
      frame_bytes_max: 1 << 20,
      recorded: '',
    };
  }

  #sendLeaders(connection: Connection): void {
    const members = this.cluster.nodes.filter(({ id }) => this.reportedMembers?.includes(id) ?? true);
    connection.send({
      kind: 'leaders',
      members: members.map(({ id, address }) => [id, address]),
      groups: [...this.leaderViews].flatMap(([group, { term, leader }]) =>
        this.replicaGroups.has(group) ? [[group, term, leader] as const] : [],
      ),
      shards: this.cluster.knowsShardCount ? this.cluster.shards.length : 0,
      map: this.mapVersion,
    });
  }

  #onMessage(connection: Connection, message: WireMessage): void {
    this.received.push(message);
    if (this.intercept(message, connection)) return;
    switch (message.kind) {
      case 'command':
        this.#onCommand(connection, message);
        return;
      case 'read':
        this.#onRead(connection, message);
        return;
      case 'keepalive':
        if (!this.#rejectUnlessLeader(connection, message.correlation, 'c')) {
          if (this.cluster.isSessionOpen(message.session))
            connection.send({ kind: 'answer', correlation: message.correlation, value: true });
          else this.fail(connection, message.correlation, 'SESSION_EXPIRED');
        }
        return;
      case 'admin':
        connection.send({
          kind: 'answer',
          correlation: message.correlation,
          value: { node: this.id, word: message.word },
        });
        return;
      case 'subscribe':
        connection.send({ kind: 'answer', correlation: message.correlation, value: true });
        if (message.interval_ms === 0) this.subscribers.delete(connection);
        else this.subscribers.set(connection, message.interval_ms);
        if (message.interval_ms > 0)
          connection.send({
            kind: 'status',
            sequence: ++this.#statusSequence,
            whole: true,
            state: { node: this.id, leads: 0, groups: {} },
          });
        return;
      default:
    }
  }

  #onCommand(connection: Connection, message: MessageOf<'command'>): void {
    const envelope = decodeEnvelope(message.envelope);
    const { group, session } = envelope;
    if (this.#rejectUnlessLeader(connection, message.correlation, group)) return;
    if (session !== 0 && !this.cluster.isSessionOpen(session)) {
      this.fail(connection, message.correlation, 'SESSION_EXPIRED');
      return;
    }
    this.#sessionConnections.set(`${group} ${session}`, connection);
    const term = this.leaderViews.get(group)?.term ?? 0;
    const body = Buffer.from(envelope.body);
    this.cluster.propose({
      node: this,
      term,
      connection,
      correlation: message.correlation,
      envelope: { ...envelope, body },
    });
  }

  #onRead(connection: Connection, message: MessageOf<'read'>): void {
    if (this.#rejectUnlessReplica(connection, message.correlation, message.group)) return;
    const group = this.cluster.group(message.group);
    if (group.leader === '') {
      this.fail(connection, message.correlation, 'NO_LEADER');
      return;
    }
    const { name, term, index } = group;
    const outcome = group.serveRead(message);
    if (outcome.form === 'pending') throw new Error('a read cannot wait');
    connection.send({
      kind: 'reply',
      correlation: message.correlation,
      group: name,
      term,
      index,
      ...encodeOutcome(outcome),
    });
  }

  /** Rejects a request unless this node leads `group`. Returns true if the request was rejected. */
  #rejectUnlessLeader(connection: Connection, correlation: number, group: string): boolean {
    if (this.#rejectUnlessReplica(connection, correlation, group)) return true;
    const leader = this.leaderViews.get(group)?.leader ?? '';
    if (leader === this.id) return false;
    const address = this.#addressOf(leader);
    if (leader === '') this.fail(connection, correlation, 'NO_LEADER');
    else this.fail(connection, correlation, 'NOT_LEADER', { leader, address });
    return true;
  }

  /** Rejects a request with MOVED if this node has no replica of `group`. Returns true if the request was rejected. */
  #rejectUnlessReplica(connection: Connection, correlation: number, group: string): boolean {
    if (this.replicaGroups.has(group)) return false;
    const leader = this.cluster.knowsAllLeaders ? this.cluster.group(group).leader : '';
    this.fail(connection, correlation, 'MOVED', { leader, address: this.#addressOf(leader) });
    return true;
  }

  #addressOf(id: string): string {
    return this.cluster.nodes.find((node) => node.id === id)?.address ?? '';
  }
}

function encodeOutcome(outcome: Exclude<Outcome, { form: 'pending' }>): { ok: boolean; result: Buffer } {
  return outcome.form === 'result'
    ? { ok: true, result: outcome.batch?.firstResponse ?? outcome.bytes }
    : { ok: false, result: encode([outcome.code, outcome.message, outcome.details]) };
}

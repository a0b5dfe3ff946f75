/**
 * Runs the Raft groups of a few nodes for unit tests. Messages and writes complete immediately unless a test blocks
 * them.
 */

import { encodeCommandEntry } from '../../../node/engine/log-entries.js';
import { type Requester, sendFailure } from '../../../node/network/client.js';
import type { EntryBatch } from '../../../node/raft/entry-batch.js';
import { DEFAULT_RAFT_SETTINGS, type PeerMessage, type RaftSettings } from '../../../node/raft/types.js';
import type { RecoveredEntryBatch } from '../../../node/replication/groups/create-raft-group.js';
import { Groups } from '../../../node/replication/groups/groups.js';
import { type CommandWaiter, type Replica, toProposal } from '../../../node/replication/replicas/replica.js';
import { ReadHandler } from '../../../node/requests/reads.js';
import type { GroupMachine } from '../../../node/state-machine/group-machine.js';
import type { RecoveredGroups } from '../../../node/storage/write-ahead-log.js';
import { decode } from '../../../protocol/encoding/codec.js';
import { ConcordError } from '../../../protocol/errors.js';
import { CACHE_SESSION_MARKER } from '../../../protocol/schema/services/sessions.js';
import type { MessageOf, WireMessage } from '../../../protocol/wire/messages.js';
import { OLDEST_PEER_ENTRY_VERSION } from '../../../protocol/wire/version-floor.js';
import { seededRandom } from '../../simulation/environment/time.js';
import { commandEnvelope } from '../services/test-replica.js';

/** The step by which simulated time advances, in ms. */
const TIME_STEP_MS = 10;
/** Upper bound on the duration of an election. */
const ELECTION_MS_MAX = 20_000;

/** A fake client that records the responses and pushed messages that it receives. */
export class RecordingClient implements Requester {
  static #count = 0;
  readonly number = ++RecordingClient.#count;
  readonly responses: WireMessage[] = [];
  readonly pushes: WireMessage[] = [];

  respond(message: WireMessage): void {
    this.responses.push(message);
  }

  flushIfIdle(): void {}

  push(message: WireMessage): void {
    this.pushes.push(message);
  }

  queueLargeResponse(begin: (done: () => void) => void): void {
    begin(() => {});
  }

  queueLargeValue(_value: Buffer, send: () => void): void {
    send();
  }

  startTrace(): void {}

  traceOf(): undefined {}

  /** The responses by correlation ID: 'pending', an error code or the result value. */
  get outcomes(): Record<number, unknown> {
    return Object.fromEntries(
      this.responses.map((message) => [(message as { correlation: number }).correlation, outcomeOf(message)]),
    );
  }

  failure(correlation: number): MessageOf<'failure'> | undefined {
    return this.responses.find(
      (message): message is MessageOf<'failure'> => message.kind === 'failure' && message.correlation === correlation,
    );
  }
}

function outcomeOf(message: WireMessage): unknown {
  switch (message.kind) {
    case 'failure':
      return message.code;
    case 'reply':
      return message.ok ? decode(message.result) : (decode(message.result) as [string])[0];
    case 'answer':
      return message.value;
    default:
      return message.kind;
  }
}

/** Returns a list that receives, for each later entry that ends sessions, the number of those sessions. */
export function recordEndedCounts(machine: GroupMachine): number[] {
  const counts: number[] = [];
  const applyEntry = machine.applyEntry.bind(machine);
  machine.applyEntry = (entry, position) => {
    const applied = applyEntry(entry, position);
    if (applied.ended.length > 0) counts.push(applied.ended.length);
    return applied;
  };
  return counts;
}

export class GroupsFixture {
  now = 1000;
  readonly nodes = new Map<string, Groups>();
  readonly #readHandlerOf = new Map<string, ReadHandler>();
  /** Replicas, such as "n1/c", whose writes never become durable. */
  readonly stalledReplicas = new Set<string>();
  /** Replicas, such as "n1/c", that receive no messages. */
  readonly unreachableReplicas = new Set<string>();
  /** The newest log entry format that node n3 supports. */
  supportedVersion = OLDEST_PEER_ENTRY_VERSION;
  /** Wall-clock time according to a majority of nodes, in ms since 1970, or 0 if it is unknown. */
  wallTime = (): number | undefined => 0;
  /** Called once per loop iteration, like a node's background tasks. */
  onIteration: () => void = () => {};
  /** Collects the next steps of long reads, which a test must run itself. */
  readonly readSteps: (() => void)[] = [];
  #pendingTasks: (() => void)[] = [];

  constructor(
    ids: readonly string[] = ['n1'],
    settings: Partial<RaftSettings> = {},
    shards = 1,
    memory_budget = Number.POSITIVE_INFINITY,
  ) {
    const random = seededRandom(1);
    for (const self of ids) {
      const recoveredLog: RecoveredGroups<RecoveredEntryBatch> = new Map();
      this.nodes.set(
        self,
        new Groups(
          {
            self,
            initialMembers: ids,
            shards,
            settings: { ...DEFAULT_RAFT_SETTINGS, ...settings },
            random,
            recoveredLog,
            checkpointMetadata: new Map(),
            groupsUnderRepair: [],
            memory_budget,
          },
          {
            now: () => this.now,
            wake: () => {},
            majorityWallTime: () => this.wallTime(),
            findOutdatedMember: (_, version) => (version > this.supportedVersion ? 'n3' : ''),
            readBatch: (place, done) => void this.#pendingTasks.push(() => done(place as Buffer)),
            readRow: () => undefined,
            rowsAfter: () => [].values(),
            onFileVersionRemoved: () => {},
          },
        ),
      );
    }
    for (const [self, groups] of this.nodes)
      for (const id of ids) if (id !== self) groups.multiRaft.onConnected(id, this.now);
  }

  node(id: string): Groups {
    const groups = this.nodes.get(id);
    if (groups === undefined) throw new Error(`no node ${id}`);
    return groups;
  }

  /** Returns the node's handler for reads and keepalives. */
  readHandlerOf(id: string): ReadHandler {
    const reportException = (_: string, error: unknown) => {
      throw error;
    };
    const host = {
      now: () => this.now,
      notLeaderError: (replica: Replica) => this.notLeaderError(replica),
      reportException,
    };
    const after = (_: number, step: () => void) => {
      this.readSteps.push(step);
      return { cancel() {} };
    };
    const reads = this.#readHandlerOf.get(id) ?? new ReadHandler(this.node(id), host, { after });
    this.#readHandlerOf.set(id, reads);
    return reads;
  }

  replica(id: string, group: string): Replica {
    const replica = this.node(id).replica(group);
    if (replica === undefined) throw new Error(`no replica of ${group} on ${id}`);
    return replica;
  }

  notLeaderError(replica: Replica): ConcordError {
    const { leader } = replica.raft;
    return leader === ''
      ? new ConcordError('NO_LEADER')
      : new ConcordError('NOT_LEADER', `${leader} leads`, { details: { leader, address: `${leader}:1` } });
  }

  advance(ms: number): void {
    for (const end = this.now + ms; this.now < end;) {
      this.now += TIME_STEP_MS;
      for (const groups of this.nodes.values()) groups.multiRaft.tick(this.now);
      this.runUntilIdle();
    }
  }

  /** Advances the clock in one jump, as if all nodes were paused for `ms`. */
  pauseAll(ms: number): void {
    this.now += ms;
    for (const groups of this.nodes.values()) groups.multiRaft.tick(this.now);
    this.runUntilIdle();
  }

  runUntil(condition: () => boolean, limit_ms = ELECTION_MS_MAX): void {
    for (const end = this.now + limit_ms; !condition(); this.advance(TIME_STEP_MS))
      if (this.now >= end) throw new Error(`condition not met within ${limit_ms} ms: ${condition}`);
  }

  /** Makes node `id` the leader of the Raft group, and waits until it is the established leader. */
  makeLeader(id: string, group: string): void {
    const isLeader = (node: string) => this.replica(node, group).raft.isEstablishedLeader;
    const hasSwitched = (node: string) => this.replica(node, group).machine.rules.version >= this.supportedVersion;
    this.runUntil(() => [...this.nodes.keys()].some((node) => isLeader(node) && hasSwitched(node)));
    const leader = [...this.nodes.keys()].find(isLeader) ?? '';
    if (leader !== id) this.replica(leader, group).raft.transferLeadership(id, this.now);
    this.runUntil(() => isLeader(id));
  }

  /** Creates the waiter that routes a proposal's outcome to `client`. */
  createWaiter(client: Requester, correlation: number, session: number): CommandWaiter {
    const reject = (error: ConcordError) => sendFailure(client, correlation, error);
    return { client, correlation, session, operation: 0, arrivedAt: this.now, reject };
  }

  /** Opens a session and returns its id. */
  openSession(id: string, ttl_ms = 10_000, name = 'test'): number {
    const client = new RecordingClient();
    this.#openSession(id, ttl_ms, client, 1, name);
    this.runUntilIdle();
    return client.outcomes[1] as number;
  }

  /** Opens `count` sessions in one loop iteration and returns their IDs. */
  openSessions(id: string, count: number, ttl_ms = 10_000): number[] {
    const client = new RecordingClient();
    for (let i = 0; i < count; i++) this.#openSession(id, ttl_ms, client, i);
    this.runUntilIdle();
    return client.responses.map((message) => decode((message as MessageOf<'reply'>).result) as number);
  }

  #openSession(id: string, ttl_ms: number, client: Requester, correlation: number, name = 'test'): void {
    const marker = name.startsWith('cache:') ? CACHE_SESSION_MARKER : '';
    const entry = encodeCommandEntry(commandEnvelope('c', 0, 0, 'session.open', [name, ttl_ms], { name: marker }));
    this.replica(id, 'c').propose(toProposal(entry), this.createWaiter(client, correlation, 0));
  }

  /** Runs loop iterations on all nodes until no work is left, without advancing time. */
  runUntilIdle(): void {
    for (let hasProgress = true; hasProgress;) {
      hasProgress = false;
      this.onIteration();
      for (const [id, groups] of this.nodes) if (this.#runIteration(id, groups)) hasProgress = true;
      const tasks = this.#pendingTasks;
      this.#pendingTasks = [];
      if (tasks.length > 0) hasProgress = true;
      for (const task of tasks) task();
    }
  }

  #runIteration(id: string, groups: Groups): boolean {
    groups.propose(this.now);
    const { messages, changes } = groups.takeOutput();
    for (const { to, message } of messages) this.#pendingTasks.push(() => this.#deliver(id, to, message));
    let hasProgress = groups.apply() || changes.length > 0;
    for (const group of groups.multiRaft.groups.values()) {
      if (this.stalledReplicas.has(`${id}/${group.id}`)) continue;
      const save = group.takeWrite(this.now);
      if (save === null) continue;
      for (const run of save.batches as EntryBatch[]) run.location = run.bytes;
      group.onWriteDurable(save.sequence, this.now);
      hasProgress = true;
    }
    return hasProgress;
  }

  #deliver(from: string, to: string, message: PeerMessage): void {
    const isReachable = (group: string) => !this.unreachableReplicas.has(`${to}/${group}`);
    let delivered = message;
    // An unreachable replica missed the heartbeat, so the reply lists its Raft group as not following.
    const missed = [...this.unreachableReplicas].flatMap((replica): [string, number][] =>
      replica.startsWith(`${from}/`) ? [[replica.slice(from.length + 1), 0]] : [],
    );
    if (message.kind === 'heartbeat_reply') delivered = { ...message, strays: [...message.strays, ...missed] };
    else if (message.kind === 'heartbeat')
      delivered = { ...message, groups: message.groups.filter(([group]) => isReachable(group)) };
    else if (!isReachable(message.group)) return;
    this.node(to).multiRaft.receive(from, delivered, this.now);
  }
}

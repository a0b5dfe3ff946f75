/**
 * A fake cluster and a fake supervisor for testing CLI commands. Both return preset responses and record their
 * requests.
 */

import { expect } from 'chai';
import { addFlow } from '../../../protocol/client/queues/flows/flows.js';
import { QueueService } from '../../../protocol/client/queues/queue.js';
import type { FlowJob, FlowResult } from '../../../protocol/client/queues/types.js';
import type {
  CallOptions,
  CallResponse,
  Cluster,
  ConsumeOptions,
  Files,
  LockEvent,
  Member,
  NamedLock,
  OperationOptions,
  Queue,
  Trace,
  TraceReport,
} from '../../../protocol/client/types.js';
import { decode, encode } from '../../../protocol/encoding/codec.js';
import { ConcordError } from '../../../protocol/errors.js';
import type { GroupState, NodeState } from '../../../protocol/schema/node-state.js';
import { DEFAULT_QUEUE, type ResultOf } from '../../../protocol/schema/operations.js';
import { toPairs } from '../../../protocol/schema/primitives/named-values.js';
import { routeQueue } from '../../../protocol/schema/routing.js';
import { findLockMode } from '../../../protocol/schema/services/locks.js';
import { QUEUE_STATUS } from '../../../protocol/schema/services/queues/queue-core.js';
import { executeLine } from '../../../tui/commands/runtime/execute.js';
import type { Reply } from '../../../tui/commands/runtime/reply.js';
import type { CommandContext } from '../../../tui/connection/command-call.js';
import { OwnLocks } from '../../../tui/connection/own-locks.js';
import { TargetSelection } from '../../../tui/connection/selection.js';
import type { LocalNode, NodeAction, Supervisor } from '../../../tui/supervisor/types.js';
import { stubConnection } from '../protocol/stub-connection.js';
import { stub } from '../stub.js';
import { GrantedLocks } from './granted-locks.js';

export interface RecordedRequest {
  readonly name: string;
  readonly argument: unknown;
  readonly options: OperationOptions | undefined;
}

/** Returns the argument of a fault request without its random ID. */
export function withoutRequestId(argument: unknown): Record<string, unknown> {
  const { request_id: _, ...fault } = argument as Record<string, unknown>;
  return fault;
}

/** Responses by operation or admin request name: a value, an error, or a function of the request. */
export type PresetResponses = Record<string, unknown>;

/**
 * The search for a BullMQ queue of the same name, for the load of a key, and for stored bytes. Without a preset
 * response, these reads fail and are not recorded.
 */
const ADVISORY_READS = ['queue.list', 'line.inspect', 'queue.bytes'];

/** A fake cluster client with the nodes n1, n2 and n3. */
export class FakeCluster implements Cluster {
  readonly clientId = 'test';
  readonly session: Cluster['session'] = { id: 7, state: 'open' };
  readonly connection: Cluster['connection'] = { state: 'connected', error: undefined };
  readonly requests: RecordedRequest[] = [];
  members: Member[] = ['n1', 'n2', 'n3'].map((id, i) => ({ id, address: `127.0.0.1:710${i + 1}`, connected: true }));
  readonly locks = new GrantedLocks();
  leader = 'n1';
  groups: readonly string[] = ['c', 's0'];
  closed = false;
  /** Tests of file commands supply their own implementation. */
  readonly files = {} as Files;
  readonly #responses: PresetResponses;

  constructor(responses: PresetResponses = {}) {
    this.#responses = responses;
  }

  leaderOf(): string {
    return this.leader;
  }

  groupOf(name = ''): string {
    return routeQueue(name, this.groups.length - 1).group;
  }

  command<R>(name: string, argument: unknown, options?: OperationOptions): Promise<CallResponse<R>> {
    return this.#respond({ name, argument, options }, 's0') as Promise<CallResponse<R>>;
  }

  read<R>(name: string, argument: unknown, options?: OperationOptions): Promise<CallResponse<R>> {
    return this.#respond({ name, argument, options }, 's0') as Promise<CallResponse<R>>;
  }

  admin(name: string, argument: unknown, options?: CallOptions): Promise<CallResponse> {
    return this.#respond({ name, argument, options }, '');
  }

  /** The trace report that is returned for every command. */
  traceReport: TraceReport = { text: 'no request was sent to any node', spans: [] };

  trace(): Trace {
    return { report: async () => this.traceReport };
  }

  queues(): never {
    throw new Error('the CLI lists queues with `queue.list`, so that it can report unavailable shards');
  }

  /** Runs the real library code on the preset responses, except for `consume`, which would need a session. */
  queue<Job>(queue = DEFAULT_QUEUE): Queue<Job> {
    const connection = stubConnection(
      async ({ name: queueName, group }, name, argument, options) => {
        const request = { name, argument, options: queueName === '' ? options : { ...options, queue: queueName } };
        const receipt = await this.#respond(request, group);
        options?.onReceipt?.(receipt);
        return receipt;
      },
      { links: stub({ shards: this.groups.length - 1 }), watch() {} },
    );
    const consume = async (options: ConsumeOptions = {}) => {
      const { n, wait_ms, visibility_ms, signal } = options;
      const argument = [n, wait_ms, visibility_ms, false];
      const request = { name: 'queue.consume', argument, options: { queue, ...(signal && { signal }) } };
      const receipt = await this.#respond(request, this.groupOf(queue));
      options.onReceipt?.(receipt);
      return (receipt.value as [number][]).map(([id]) => ({
        id,
        keepDuring: (transfer: Promise<void>) => transfer,
        ack: () => this.command('queue.ack', [id]),
        returnUnstarted: () => this.command('queue.return', [id]),
      }));
    };
    return Object.assign(new QueueService(connection).handleFor<Job, unknown>(queue), { consume });
  }

  transaction(): never {
    throw new Error('transactions are tested against simulated nodes');
  }

  /** Runs the real library code on the preset response to `queue.commit`. */
  flow(root: FlowJob, options?: CallOptions): Promise<FlowResult> {
    const connection = stubConnection(
      ({ name: queue }, name, argument) => this.command(name, argument, { ...options, queue }),
      { links: stub({ shards: this.groups.length - 1 }) },
    );
    return addFlow(connection, root, options);
  }

  lock(name: string): NamedLock {
    return stub<NamedLock>({
      acquire: async (options) => {
        const [lock] = await this.locks.acquire([[name, findLockMode(options?.mode) ?? 'x']], options);
        if (lock === undefined) throw new Error('no lock was granted');
        return lock;
      },
    });
  }

  lockContext(): GrantedLocks {
    return this.locks;
  }

  withLock(): never {
    throw new Error('not used by CLI commands');
  }

  election(): never {
    throw new Error('the fake cluster has no elections');
  }

  semaphore(): never {
    throw new Error('not used by CLI commands, which need response metadata');
  }

  cache(): never {
    throw new Error('not used by CLI commands, which need response metadata');
  }

  nearCache(): never {
    throw new Error('not used by CLI commands, which need response metadata');
  }

  onLockNews(listener: (news: LockEvent) => void): () => void {
    return this.locks.onNews(listener);
  }

  onConnectionChange(): () => void {
    return () => {};
  }

  async ping(): Promise<void> {}

  observe(): () => void {
    return () => {};
  }

  async close(): Promise<void> {
    this.closed = true;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  async #respond(request: RecordedRequest, group: string): Promise<CallResponse> {
    // Without a preset response, the counts are those of `queue.find`, whose `delayed` includes the blocked jobs.
    if (request.name === 'queue.counts' && !(request.name in this.#responses)) {
      const found = await this.#respond({ ...request, name: 'queue.find' }, group);
      const status = QUEUE_STATUS.toFields(found.value as ResultOf<'queue.find'>);
      const { ready, delayed, blocked, taken, dead, oldest_ms, workers } = status;
      const counts = { ready, delayed: delayed - blocked, blocked, taken, dead, completed: 0, oldest_ms, workers };
      return { ...found, value: Object.entries(counts) };
    }
    if (ADVISORY_READS.includes(request.name) && !(request.name in this.#responses))
      throw new ConcordError('UNKNOWN_COMMAND');
    this.requests.push(request);
    const response = this.#responses[request.name];
    const value: unknown = typeof response === 'function' ? await response(request) : response;
    if (value instanceof Error) throw value;
    return { value, node: request.options?.node ?? 'n1', group, term: 3, index: 41, ms: 1.5 };
  }
}

/** A response that stays pending until the request is cancelled. */
export function untilCancelled({ options }: RecordedRequest): Promise<never> {
  return new Promise((_, reject) => {
    options?.signal?.addEventListener('abort', () => reject(new ConcordError('CANCELLED')));
  });
}

/** Decodes the message body of an enqueue request. */
export function bodyOf({ argument }: RecordedRequest): unknown {
  const [body] = argument as [Buffer];
  return decode(body);
}

/** A fake supervisor of n1, n2 and n3 that completes every request immediately. */
export class FakeSupervisor implements Supervisor {
  readonly cluster = 'local';
  readonly requests: [NodeAction, string][] = [];
  nodes: LocalNode[] = ['n1', 'n2', 'n3'].map((id, i) => ({
    id,
    address: `127.0.0.1:710${i + 1}`,
    data: '',
    state: 'running',
    pid: 100 + i,
    reason: '',
  }));
  isDetached = false;
  readonly isLastAttached = true;

  async control(verb: NodeAction, id: string): Promise<LocalNode> {
    this.requests.push([verb, id]);
    this.updateNode(id, verb === 'kill' ? { state: 'killed', pid: null } : {});
    return this.nodes.find((node) => node.id === id) as LocalNode;
  }

  async add(id: string, address: string): Promise<LocalNode> {
    const node = {
      id,
      address: address || '127.0.0.1:7104',
      data: '',
      state: 'running',
      pid: 104,
      reason: '',
    } as const;
    this.nodes = [...this.nodes, node];
    return node;
  }

  async forget(id: string): Promise<LocalNode> {
    const node = this.nodes.find((candidate) => candidate.id === id) as LocalNode;
    this.nodes = this.nodes.filter((candidate) => candidate.id !== id);
    return { ...node, state: 'stopped', pid: null };
  }

  updateNode(id: string, change: Partial<LocalNode>): void {
    this.nodes = this.nodes.map((node) => (node.id === id ? { ...node, ...change } : node));
  }

  watch(): () => void {
    return () => {};
  }

  async detach(): Promise<void> {
    this.isDetached = true;
  }
}

/** Creates a command context for the given cluster and supervisor. */
export function createCommandContext(
  cluster: Cluster | Error,
  supervisor: Supervisor | null = null,
  readonly = false,
): CommandContext {
  return {
    cluster: async () => {
      if (cluster instanceof Error) throw cluster;
      return cluster;
    },
    supervisor: async () => supervisor,
    view: new TargetSelection(),
    locks: new OwnLocks(),
    options: { timeout_ms: 5000, readonly },
  };
}

export function runLine(context: CommandContext, line: string): Promise<Reply> {
  return executeLine(line, context, new AbortController().signal);
}

/** Runs a command line, asserts that it succeeds, and returns its result. */
export async function runForResult(context: CommandContext, line: string): Promise<unknown> {
  const { ok, error, result: value } = await runLine(context, line);
  expect(ok, error?.message).to.equal(true);
  return value;
}

/** Runs a command line, asserts that it fails, and returns the error code. */
export async function runForErrorCode(context: CommandContext, line: string): Promise<string | undefined> {
  const { ok, error, result: value } = await runLine(context, line);
  expect(ok).to.equal(false);
  expect(value).to.equal(null);
  return error?.code;
}

/** Returns a follower's Raft group status, with `state` overriding the defaults. */
export function groupState(state: Partial<GroupState> = {}): GroupState {
  return {
    role: 'follower',
    term: 3,
    leader: 'n1',
    commit: 40,
    applied: 40,
    first: 1,
    last: 40,
    checkpoint: 0,
    repairing: false,
    installing: false,
    installed: null,
    sending: [],
    match: {},
    since_ms: 1500,
    voters: ['n1', 'n2', 'n3'],
    learners: [],
    aim: null,
    ...state,
  };
}

/** Returns a node's status, with `state` overriding the defaults. n1 leads both Raft groups. */
export function nodeState(id: string, state: Partial<NodeState> = {}): NodeState {
  const leads = id === 'n1';
  const group = leads ? groupState({ role: 'leader', match: { n1: 40, n2: 40, n3: 28 } }) : groupState();
  return {
    node: id,
    cluster: 'local',
    address: '127.0.0.1:7101',
    pid: 1,
    version: '0.1.0',
    started_ms: 9000,
    leads: leads ? 2 : 0,
    members: ['n1', 'n2', 'n3'].map((member) => ({ id: member, address: '', connected: true, leaving: false })),
    shards: 1,
    groups: { s0: group, c: group },
    sessions: 1,
    clients: 1,
    space: 'ok',
    bytes: { log: 1, base: 1 },
    repair: null,
    ...state,
  };
}

/** Returns a `status` handler for which the `down` nodes are unreachable. */
export function statusWithNodesDown(...down: string[]): (request: RecordedRequest) => unknown {
  return ({ options }) => {
    const id = options?.node ?? '';
    return down.includes(id) ? new ConcordError('UNREACHABLE') : nodeState(id);
  };
}

/** Returns a response to `queue.get` for a job that has failed once. */
export function jobResponse(id: number, state: string, attributes = {}): unknown[] {
  const error = ['boom', 'Error: boom\n    at send (mail.js:1:1)', null];
  return [id, state, encode(id), [4, '', 1, 1, 0], error, null, null, [null, null, null], Object.entries(attributes)];
}

/** Returns a page of `queue.jobs`. `cursor` is absent on the last page. */
export function jobPage(jobs: readonly { id: number; state?: string; body?: unknown }[], cursor?: number[]) {
  const rows = jobs.map(({ id, state = 'ready', body = id }) => jobResponse(id, state).with(2, encode(body)));
  return toPairs({ jobs: rows, cursor });
}

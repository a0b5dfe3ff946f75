/** The cache of this node, as its clients use it. */
import { CallbackTimer, type HeapTimer, UNSET_SLOT } from '../../protocol/alarms.js';
import { CacheHost, type HostHandlers } from '../../protocol/client/cache/host.js';
import type { CacheLine, LineRecord } from '../../protocol/client/cache/line.js';
import { decodeCacheWrite, type RecallNotice, unpooled } from '../../protocol/client/cache/wire.js';
import { HopTracer } from '../../protocol/client/session/hops.js';
import { encode } from '../../protocol/codec.js';
import type { Env } from '../../protocol/env.js';
import { ConcordError } from '../../protocol/errors.js';
import { requestCodeOf } from '../../protocol/fields.js';
import type { MessageOf } from '../../protocol/messages.js';
import type { CacheState } from '../../protocol/node-state.js';
import { type LineState, READ_FLAGS } from '../../protocol/services/cache.js';
import { SETTINGS } from '../../protocol/settings.js';
import { type Client, fail, failureOf } from '../network/client.js';
import { type CachePeers, Keeping, type Word } from './keeping.js';
import { cacheState, orderOf } from './orders.js';
import { type Outcome, Writers } from './writers.js';

/** How long this node tries to end a session of its former process, ms: after that, the session has expired anyway. */
const FORMER_MS = 3000;
/** Longest time that a stopping node waits until everything that caches had in memory is in the log, ms. */
const SETTLE_MS_MAX = 3500;
/** How often to check whether requests are waiting here in vain, ms. */
const DOUBT_MS = 100;
/** How often to check whether an order is done, ms. */
const LOOK_MS = 5;
/** Answers up to this size are kept with their lines, ready to be sent. */
const READY_BYTES_MAX = 1024;

const NO_BYTES = Buffer.alloc(0);
const NOT_HELD = encode(null);

type CacheRead = MessageOf<'cache_read'>;

/** A request that could not be answered at once. */
class Request implements HeapTimer {
  at_ms = 0;
  slot = UNSET_SLOT;
  readonly skipsGrace = false;
  readonly client: Client;
  readonly correlation: number;
  readonly key: string;
  /** The writer and the number of the write; 0 for a read. */
  readonly writer: number;
  readonly number: number;
  /** The flags of a read; 0 for a write. */
  readonly flags: number;
  readonly fire: () => void;

  constructor(
    client: Client,
    message: MessageOf<'cache_read'> | MessageOf<'cache_write'>,
    late: (request: Request) => void,
  ) {
    this.client = client;
    this.correlation = message.correlation;
    this.key = message.key;
    this.writer = message.kind === 'cache_write' ? message.session : 0;
    this.number = message.kind === 'cache_write' ? message.number : 0;
    this.flags = message.kind === 'cache_read' ? message.flags : 0;
    this.fire = () => late(this);
  }
}

/** What a cache needs from its node. */
export interface NodeCacheHost {
  /** Addresses at which the cluster is reached. */
  nodes(): readonly string[];
  readonly peers: CachePeers;
  /** Called when something that the state of this node shows has changed. */
  touch(): void;
  /** True when the disks of this node and of all others are nearly full. */
  lacksSpace(): boolean;
}

/** The capacity, eviction policy and flush delay of a node's cache. */
export interface CacheSettings {
  readonly lines_max: number;
  readonly bytes_max: number;
  readonly policy: 'lru' | 'sieve';
  /** How long the shard may lack what two nodes have in memory, ms. */
  readonly flush_ms: number;
}

export const CACHE_SETTINGS: CacheSettings = {
  lines_max: SETTINGS.cache_lines.default,
  bytes_max: SETTINGS.cache_bytes.default,
  policy: 'lru',
  flush_ms: SETTINGS.cache_flush_ms.default,
};

export class NodeCache implements HostHandlers<Request> {
  readonly host: CacheHost<Request>;
  readonly #peers: CachePeers;
  readonly #keeping: Keeping;
  readonly #touch: () => void;
  readonly #lacksSpace: () => boolean;
  readonly #writers = new Writers<Request>();
  /** Reads that have arrived in this turn, each with its client. */
  #reads: { readonly client: Client; readonly message: CacheRead }[] = [];
  /** Requests whose clients wait. */
  readonly #waiting = new Set<Request>();
  /** Those of them that are traced. */
  readonly #traced = new Set<Request>();
  readonly #doubt = new CallbackTimer(() => this.#turnAway());
  /** Index of the last entry of `c` whose sessions were looked at. */
  #applied = 0;

  constructor(id: string, env: Env, settings: CacheSettings, { nodes, touch, peers, lacksSpace }: NodeCacheHost) {
    this.#peers = peers;
    this.#touch = touch;
    this.#lacksSpace = lacksSpace;
    this.host = new CacheHost({ ...settings, clientId: `cache:${id}`, cluster: '', nodes, canOwn: true }, env, this);
    this.#keeping = new Keeping(this.host, peers);
  }

  /**
   * `applied`: the last entry of `c` that this node has applied, while `c` has a leader. Caches open their sessions before anybody uses them: other caches need
   * them as backups, and they need one themselves for their first write.
   */
  turn(applied: number): void {
    if (applied === this.#applied) return;
    this.#applied = applied;
    this.host.ensureSession();
    this.#keeping.look();
  }

  /** Runs for every hit. The read is answered at the end of this turn, together with all others of the turn. */
  read(client: Client, message: CacheRead): void {
    this.#reads.push({ client, message });
  }

  /** Called at the end of a turn: answers all its reads with one look at the clock. True when there were any. */
  answerReads(now_ms: number): boolean {
    if (this.#reads.length === 0) return false;
    const reads = this.#reads;
    this.#reads = [];
    for (const { client, message } of reads) this.#answerRead(client, message, now_ms);
    return true;
  }

  #answerRead(client: Client, message: CacheRead, now_ms: number): void {
    const { key, flags, correlation } = message;
    const line = this.host.tryHit(key, now_ms);
    if (line !== undefined)
      client.answer(replyTo(correlation, flags === 0 ? answerOf(line) : flaggedAnswerOf(line, flags)));
    else if (flags & READ_FLAGS.heldOnly && (this.host.controller.stateOf(key) ?? 'I') === 'I')
      client.answer(replyTo(correlation, NOT_HELD));
    else this.host.read(key, this.#wait(client, message));
  }

  write(client: Client, message: MessageOf<'cache_write'>): void {
    const { correlation, cache, key } = message;
    const { id } = this.host.session;
    if (cache !== 0 && cache !== id) {
      fail(
        client,
        correlation,
        new ConcordError('TIMEOUT', 'the node cache that received this request has since lost its session'),
      );
      return;
    }
    let change: ReturnType<typeof decodeCacheWrite>;
    try {
      change = decodeCacheWrite(message.change);
    } catch (error) {
      fail(client, correlation, new ConcordError(requestCodeOf(error) ?? 'INVALID', (error as Error).message));
      return;
    }
    const request = this.#wait(client, message);
    const known = this.#writers.begin(message, request, this.host.alarms.now());
    if (known === undefined && change.value !== null && this.#lacksSpace())
      this.onError(request, new ConcordError('NO_SPACE', "cannot write the key: the cluster's disks are nearly full"));
    else if (known === undefined) this.host.write(key, change, request);
    else if (known === 'full')
      this.#fail(
        request,
        new ConcordError(
          'RETRY',
          'the write was not executed: this node tracks too many unconfirmed writes; retry shortly',
        ),
      );
    else if (known === null)
      this.#fail(
        request,
        new ConcordError('LANE_FORGOTTEN', 'the outcome of this write is no longer stored: read the key to check it'),
      );
    else if ('kind' in known) this.#answer(request, known);
    else this.#leave(known);
  }

  /** Carries out an admin word. Answers when that is done, or after `deadline_ms`. @throws FieldError */
  order(
    word: string,
    argument: Readonly<Record<string, unknown>>,
    deadline_ms: number,
    done: (value: unknown) => void,
  ) {
    const { run, isDone, answer } = orderOf<Request>(word, argument);
    const { alarms, controller } = this.host;
    const until_ms = alarms.now() + deadline_ms;
    this.host.withController(run);
    this.#touch();
    const look = new CallbackTimer(() => {
      if (isDone(controller) || alarms.now() >= until_ms) done(answer(controller, this.backup));
      else alarms.set(look, LOOK_MS);
    });
    look.fire();
  }

  /** The node that keeps what is written here until it is in the log; '' for none. */
  get backup(): string {
    return this.#keeping.node;
  }

  /** True when that node is about to stop. */
  isStopping(node: string): boolean {
    return this.#keeping.isStopping(node);
  }

  /** What the state of the node tells about its cache. */
  get state(): CacheState {
    return cacheState(this.host.controller, this.host.alarms.now());
  }

  /** Number of reads and writes that were answered. */
  get served(): number {
    const { hits, misses, writes } = this.host.controller.history.counts;
    return hits + misses + writes;
  }

  /** Gives all lines back and ends the session, once no other node needs this one for what it has acknowledged. */
  close(done: () => void): void {
    const keeping = this.#keeping;
    this.host.close(done, {
      isNeeded: () => !keeping.mayStop(),
      isCutOff: () => keeping.isCutOff,
      timeout_ms: SETTLE_MS_MAX,
    });
  }

  /** Ends at once. */
  halt(): void {
    this.host.halt();
  }

  onResult(request: Request, { value, version }: LineRecord, state: LineState): void {
    const result = request.writer === 0 ? [valueFor(request.flags, value), version, state, 'miss'] : [version, state];
    this.#settle(request, replyTo(request.correlation, encode(result)));
  }

  onConflict(request: Request, { value, version }: LineRecord): void {
    const message =
      value === null
        ? 'the key does not exist'
        : `the key does not have the expected value or version (current version: ${version})`;
    const result = encode(['CONFLICT', message, { version: value === null ? 0 : version, value }]);
    this.#settle(request, { ...replyTo(request.correlation, result), ok: false });
  }

  onError(request: Request, error: ConcordError): void {
    // Another node's cache may serve a request that this one had not begun when its node was stopped.
    const told = error.code === 'CLOSED' ? new ConcordError('STOPPING') : error;
    this.#settle(request, { kind: 'failure', correlation: request.correlation, ...failureOf(told) });
  }

  onLineDropped(): void {
    this.#touch();
  }

  /** This process has the data folder, so the former process of this name is gone: end its session, so that its lines need not wait for the TTL. */
  onSessionOpened(session: number): void {
    for (const { id, node } of [...this.#peers.sessions(0)])
      if (node === this.#peers.self && id < session) this.host.closeSession(id, FORMER_MS, () => {});
    this.#keeping.choose();
  }

  onSessionEnded(): void {
    this.#keeping.ended();
  }

  replicate(key: string, backup: number, record: LineRecord): void {
    this.#keeping.record(key, backup, record);
  }

  traceFor(key: string): HopTracer | undefined {
    for (const { client, correlation, key: wanted } of this.#traced)
      if (wanted === key) return client.traced(correlation)?.hops;
    return undefined;
  }

  onFlushed(key: string, version: number): void {
    this.#keeping.flushed(key, version);
  }

  onOrphans(group: string, orphans: RecallNotice['orphans']): void {
    this.#keeping.answer(group, orphans);
  }

  /** A message from another node's cache. */
  fromPeer(peer: string, message: Word): void {
    this.#keeping.receive(peer, message);
  }

  /** A member has joined or left. */
  peersChanged(): void {
    this.#keeping.membersChanged();
  }

  #wait(client: Client, message: MessageOf<'cache_read'> | MessageOf<'cache_write'>): Request {
    const request = new Request(client, message, (late) => this.#late(late));
    const traced = client.traced(message.correlation);
    if (traced !== undefined) {
      traced.hops = new HopTracer(() => this.host.alarms.now(), false);
      this.#traced.add(request);
    }
    this.#waiting.add(request);
    this.host.alarms.set(request, message.deadline_ms);
    if (this.#doubt.slot === UNSET_SLOT) this.host.alarms.set(this.#doubt, DOUBT_MS);
    return request;
  }

  /** While this cache may have lost its session, another one may serve the requests that it has not begun. */
  #turnAway(): void {
    if (!this.host.hasLease())
      for (const request of this.host.controller.abandonRequests()) this.onError(request, outOfTouch());
    if (this.#waiting.size > 0) this.host.alarms.set(this.#doubt, DOUBT_MS);
  }

  /** Remembers the outcome of a write before it is told to the client, which may be connected anew by now. */
  #settle(request: Request, outcome: Outcome): void {
    this.#touch();
    const client = request.writer === 0 ? request : this.#writers.end(request.writer, request.number, outcome);
    if (client !== undefined) this.#answer(client, outcome);
  }

  #answer(request: Request, outcome: Outcome): void {
    if (this.#leave(request)) request.client.answer({ ...outcome, correlation: request.correlation });
  }

  /** The client of the request no longer waits; false when it did not wait before. */
  #leave(request: Request): boolean {
    this.host.alarms.clear(request);
    const traced = this.#traced.delete(request) ? request.client.traced(request.correlation) : undefined;
    if (traced !== undefined && request.writer !== 0) traced.by = this.backup;
    return this.#waiting.delete(request);
  }

  #late(request: Request): void {
    let error = new ConcordError('TIMEOUT', 'the write timed out before it was replicated; it may still take effect');
    if (request.writer === 0)
      error = this.host.hasLease()
        ? new ConcordError('DEADLINE', 'timed out waiting for the current value of the key')
        : outOfTouch();
    this.#fail(request, error);
  }

  /** Unlike `failed`, does not record the error as the outcome of a write. */
  #fail(request: Request, error: ConcordError): void {
    this.#answer(request, { kind: 'failure', correlation: request.correlation, ...failureOf(error) });
  }
}

function outOfTouch(): ConcordError {
  return new ConcordError('NO_LEADER', "this node's cache has lost contact with the cluster");
}

function replyTo(correlation: number, result: Buffer): MessageOf<'reply'> {
  return { kind: 'reply', correlation, group: '', term: 0, index: 0, ok: true, result };
}

function valueFor(flags: number, value: Buffer | null): Buffer | null {
  return value !== null && flags & READ_FLAGS.noValue ? NO_BYTES : value;
}

function flaggedAnswerOf({ safe, state }: CacheLine, flags: number): Buffer {
  return encode([valueFor(flags, safe.value), safe.version, state, 'hit']);
}

/** The answer to a hit. A small answer is encoded only once for each value and state. */
function answerOf(line: CacheLine): Buffer {
  const { safe, state } = line;
  if (line.responseRecord === safe && line.responseState === state && line.response !== undefined) return line.response;
  const answer = encode([safe.value, safe.version, state, 'hit']);
  if (answer.length > READY_BYTES_MAX) return answer;
  line.response = unpooled(answer);
  line.responseRecord = safe;
  line.responseState = state;
  return line.response;
}

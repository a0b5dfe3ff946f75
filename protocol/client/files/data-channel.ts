/** One connection to each node for file data, with a window in each direction and timeouts that follow progress. */
import type { Env } from '../../platform/env.js';
import { CallbackTimer, type TimerHeap, UNSET_SLOT } from '../../platform/timer-heap.js';
import { isNodeFull } from '../../wire/failure-cause.js';
import type { Link } from '../links/link.js';
import type { LinkPool, LinkPoolOptions } from '../links/links.js';
import type { ResolvedOptions } from '../session/arguments.js';
import { abandonedQueryError } from '../session/calls/call-errors.js';
import { Queries, type QuerySpec, type QuerySupervisor } from '../session/calls/query.js';
import { type QueryKind, runQuery } from '../session/calls/run-query.js';
import type { Attempt } from '../session/lanes/flow-window.js';
import { Latch } from '../session/latch.js';
import type { CallResponse } from '../session/types.js';
import type { ChunkVouchers } from './chunk-vouchers.js';
import { ReadBalancer } from './read-balancer.js';
import { StalledRequests } from './stalled-requests.js';
import type { TransferWaits } from './transfer-waits.js';
import { TransferWindow } from './transfer-window.js';

/** The minimum timeout of a patient request while its node responds to pings, which allows for a slow disk. */
export const PATIENT_TIMEOUT_MS_MIN = 60_000;
/** Ends a request in any case, because a node that has stopped reading also reports progress. */
const REQUEST_MS_MAX = 30 * 60_000;
/** How often a request whose own timeout has passed checks that it can still succeed. */
const RECHECK_MS = 500;
/** Connections that receive less than this carry only pongs and similar messages. */
const QUIET_BYTES_MAX = 512;
/** How long after the channel has opened a request can wait for the link to its preferred node, plus two handshakes. */
const OPENING_MS_MAX = 1000;

export interface ChunkOptions extends Pick<ResolvedOptions, 'timeout_ms' | 'signal' | 'node' | 'tracer'> {
  /** If true, no request is patient, and a request that times out is not repeated on another node. */
  readonly isStrict?: boolean;
}

/** The options for the chunks of one call that reads or writes a file. */
export interface FileChunkOptions extends ChunkOptions {
  readonly vouchers: ChunkVouchers;
}

/** The kind of a request that is safe to retry on one node after another. */
export const IDEMPOTENT_QUERY: QueryKind = { hasEffect: false, responseKind: 'answer', group: '' };

export interface ChannelRequest {
  /** Default: an idempotent query with a response of kind `answer`. */
  readonly kind?: QueryKind;
  readonly buildMessage: QuerySpec['buildMessage'];
  /** If true, the timeout is at least `PATIENT_TIMEOUT_MS_MIN` while the node responds to pings. */
  readonly isPatient?: boolean;
}

/** A request that carries file data, or whose response does. */
export interface DataRequest extends ChannelRequest {
  /** `up` if the request carries the data, `down` if the response does. */
  readonly direction: 'up' | 'down';
  /** The size of the data, or an estimate if it is unknown. */
  readonly bytes: number;
  /** Replaces `options.node`. Called when the request's turn has come, because the best node can change until then. */
  readonly chooseNode?: () => string;
  /** If true, the response depends on the slowest node, so the request waits for its turn but keeps no room. */
  readonly awaitsAllNodes?: boolean;
}

export class DataChannel {
  readonly #queries: Queries;
  readonly #windows: Readonly<Record<DataRequest['direction'], TransferWindow>>;
  readonly #stalled: Readonly<Record<DataRequest['direction'], StalledRequests>>;
  readonly #balancer = new ReadBalancer<Link>();
  readonly #openingTimer = new CallbackTimer(() => this.#wakeLinkWaiters());
  #linkChange = new Latch();
  #lastData = { receivedBytes: 0, at_ms: Number.NEGATIVE_INFINITY };
  #isClosed = false;

  constructor(env: Env, settings: LinkPoolOptions & { readonly mainLinks: LinkPool }, nodes: readonly string[]) {
    this.#queries = new Queries(env, settings);
    this.#windows = { up: new TransferWindow(this.timers), down: new TransferWindow(this.timers) };
    const { timers, links } = this;
    const isOverdue = (link: Link, sent_ms: number) =>
      timers.now() - Math.max(sent_ms, this.#observeLastData()) >= this.#balancer.overdue_ms + link.handshake_ms;
    this.#stalled = {
      up: new StalledRequests(this.#windows.up, { timers, links, isOverdue: () => false }),
      down: new StalledRequests(this.#windows.down, { timers, links, isOverdue }),
    };
    // The configured addresses may be the only route to the cluster, or may be obsolete by now.
    const dial = () => links.start([...nodes, ...settings.mainLinks.all.map(({ address }) => address)]);
    this.links.watch({
      onLeaderChanged: () => this.#queries.onLinksChanged(),
      onLinkUp: () => this.#wakeLinkWaiters(),
      onLinkDown: () => {
        if (!this.hasLink('')) dial();
        this.#wakeLinkWaiters();
      },
    });
    dial();
    timers.set(this.#openingTimer, OPENING_MS_MAX + 2 * (settings.mainLinks.firstAvailable()?.handshake_ms ?? 0));
  }

  get links(): LinkPool {
    return this.#queries.links;
  }

  get timers(): TimerHeap {
    return this.#queries.timers;
  }

  /** When a request with file data last succeeded, or a part of a slow message last arrived at either end. */
  get lastProgress_ms(): number {
    const { up, down } = this.#windows;
    return Math.max(up.lastResponse_ms, down.lastResponse_ms, lastProgressOf(this.links.all));
  }

  /** True if a link is up: to `node`, or to any node if that is empty. */
  hasLink(node: string): boolean {
    return (node === '' ? this.links.firstAvailable() : this.links.connectedLink(node)) !== undefined;
  }

  /** True if `hasLink` is false because of a connection limit. A link that was refused may not know its node. */
  isRefused(node: string): boolean {
    const mayLeadToNode = (link: Link) => node === '' || link.node === '' || link.node === node;
    return !this.hasLink(node) && this.links.all.some((link) => mayLeadToNode(link) && isNodeFull(link.lastFailure));
  }

  /** Waits until `hasLink` or `isRefused`, unless the channel has been open for long enough to have the link. */
  async waitForFirstLink(node: string): Promise<void> {
    while (this.#openingTimer.slot !== UNSET_SLOT && !this.hasLink(node) && !this.isRefused(node))
      await this.#linkChange.promise;
  }

  #wakeLinkWaiters(): void {
    this.#linkChange.resolve();
    this.#linkChange = new Latch();
  }

  /** Sends a request when the window has room for its data. @throws ConcordError */
  async send(request: DataRequest, options: ChunkOptions, waits: TransferWaits): Promise<CallResponse> {
    const { direction, bytes } = request;
    const isPatient = isPatientRequest(request, options);
    const stalled = this.#stalled[direction];
    const { timeout_ms, signal } = options;
    const window = this.#windows[direction];
    const started_ms = this.timers.now();
    const progress_ms = () => Math.max(started_ms, window.lastResponse_ms, lastProgressOf(this.links.all));
    const extraTime_ms = () => this.extraTimeAfter(progress_ms(), timeout_ms, isPatient);
    const attempt =
      window.tryBegin(bytes) ??
      (await stalled.watchDuring(
        options.node,
        waits.wait<Attempt>({ timeout_ms, signal, extraTime_ms }, (start) =>
          // Each transfer has one options object for all its requests.
          window.enqueue(options, bytes, start),
        ),
      ));
    if (request.awaitsAllNodes === true) window.release(attempt);
    let hasSucceeded = false;
    try {
      const node = request.chooseNode?.() ?? options.node;
      // If the turn came only because other requests failed, the wait counts towards the timeout.
      const since_ms = progress_ms();
      const ownProgress_ms = () => Math.max(since_ms, window.lastAdvanceFor(attempt));
      const onSent = (link: Link) => {
        // The data that has arrived so far must not seem to be a response to this request.
        if (direction === 'down') this.#observeLastData();
        stalled.onSent(attempt, link);
      };
      const response = await this.#run(request, { ...options, node }, ownProgress_ms, { direction, onSent });
      hasSucceeded = true;
      return response;
    } finally {
      stalled.onEnd(attempt, hasSucceeded);
      window.end(attempt, hasSucceeded);
    }
  }

  /** Sends a request without file data, which needs no room in a window. @throws ConcordError */
  ask(request: ChannelRequest, options: ChunkOptions): Promise<CallResponse> {
    const started_ms = this.timers.now();
    return this.#run(request, options, () => started_ms);
  }

  /** Returns how long to wait before asking again, or 0 if the timeout that began at `progress_ms` has passed. */
  extraTimeAfter(progress_ms: number, timeout_ms: number, isPatient: boolean, links = this.links.all): number {
    const idle_ms = this.timers.now() - progress_ms;
    if (idle_ms < timeout_ms) return timeout_ms - idle_ms;
    const isAlive = isPatient && links.some(({ isUp, isSilent }) => isUp && !isSilent);
    return isAlive ? Math.max(0, Math.min(RECHECK_MS, PATIENT_TIMEOUT_MS_MIN - idle_ms)) : 0;
  }

  /** Sends a request to `node`, and fails if it is not connected. If `node` is empty, any node can respond. */
  #run(
    request: ChannelRequest,
    chunkOptions: ChunkOptions,
    progress_ms: () => number,
    data?: Pick<DataRequest, 'direction'> & Pick<QuerySupervisor, 'onSent'>,
  ): Promise<CallResponse> {
    // The client may have closed during the backoff before this retry, in which case no response would ever arrive.
    if (this.#isClosed) return Promise.reject(abandonedQueryError('CLOSED', true));
    const { kind = IDEMPOTENT_QUERY, buildMessage } = request;
    const { timeout_ms, signal, node, tracer } = chunkOptions;
    const isPatient = isPatientRequest(request, chunkOptions);
    const { timers } = this;
    const started_ms = timers.now();
    const extraTime_ms = (link: Link | undefined) => {
      if (timers.now() - started_ms > Math.max(timeout_ms, REQUEST_MS_MAX)) return 0;
      const links = link ? [link] : this.links.all.filter((other) => node === '' || other.node === node);
      return this.extraTimeAfter(Math.max(progress_ms(), lastProgressOf(links)), timeout_ms, isPatient, links);
    };
    const isBalanced = data?.direction === 'down' && node === '' && !kind.hasEffect && !kind.prefersLeader;
    const supervisor = { ...(isBalanced ? this.#balance(extraTime_ms) : { extraTime_ms }), ...data };
    const left_ms = Math.max(1, progress_ms() + timeout_ms - started_ms);
    const firstCheck_ms = isBalanced ? Math.min(left_ms, this.#balancer.overdue_ms) : left_ms;
    const deadline_ms = Math.ceil(Math.max(timeout_ms, isPatient ? PATIENT_TIMEOUT_MS_MIN : 0));
    const options = { timeout_ms: firstCheck_ms, signal, node, fence: '', onReceipt: undefined, tracer };
    return runQuery(this.#queries, options, { ...kind, supervisor }, node === '', (correlation) =>
      buildMessage(correlation, deadline_ms),
    );
  }

  /** A read leaves only one slow node, so that it does not multiply the load of an overloaded cluster. */
  #balance(extraTime_ms: QuerySupervisor['extraTime_ms']): QuerySupervisor {
    const { timers } = this;
    const balancer = this.#balancer;
    let hasMoved = false;
    let receivedBytes = this.#receivedBytes;
    return {
      chooseLink: (tried) =>
        balancer.choose(
          this.links.preferred.filter((link) => !tried.has(link)),
          timers.now(),
        ),
      extraTime_ms: (link) => Math.min(extraTime_ms(link), hasMoved ? Infinity : balancer.overdue_ms),
      shouldLeave: (link, sent_ms) => {
        const now_ms = timers.now();
        const isQuiet = this.#receivedBytes - receivedBytes < QUIET_BYTES_MAX;
        receivedBytes = this.#receivedBytes;
        if (hasMoved || !balancer.isOverdue(link, sent_ms, now_ms)) return false;
        if (this.links.preferred.every((other) => other === link)) return false;
        // The first node still sends the data, so a read that the client's own link delays must not be repeated.
        hasMoved = isQuiet || balancer.isOvertaken(link, sent_ms);
        if (hasMoved) balancer.onOverdue(link, sent_ms, now_ms);
        return hasMoved;
      },
      onResponse: (link, sent_ms) => balancer.onResponse(link, sent_ms, timers.now()),
    };
  }

  /** Returns the time of the last call that found newly received file data. */
  #observeLastData(): number {
    const receivedBytes = this.#receivedBytes;
    // The count of a link begins again with each connection.
    if (Math.abs(receivedBytes - this.#lastData.receivedBytes) >= QUIET_BYTES_MAX)
      this.#lastData = { receivedBytes, at_ms: this.timers.now() };
    return this.#lastData.at_ms;
  }

  get #receivedBytes(): number {
    return this.links.all.reduce((sum, link) => sum + link.receivedBytes, 0);
  }

  close(): void {
    this.#isClosed = true;
    this.#queries.abandonAll();
    this.#queries.stop();
    this.#wakeLinkWaiters();
  }
}

function isPatientRequest({ isPatient }: ChannelRequest, { isStrict }: ChunkOptions): boolean {
  return isPatient === true && isStrict !== true;
}

function lastProgressOf(links: readonly Link[]): number {
  let last_ms = Number.NEGATIVE_INFINITY;
  for (const link of links) last_ms = Math.max(last_ms, link.lastSlowProgress_ms);
  return last_ms;
}

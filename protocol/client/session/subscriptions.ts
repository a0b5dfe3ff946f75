/**
 * Subscriptions are reads that the leader repeats whenever their result changes. After a reconnect or a failover, the
 * client reopens each subscription with the argument that follows the last page, so no page is lost or repeated.
 */
import { encode } from '../../encoding/codec.js';
import { ConcordError } from '../../errors.js';
import { Backoff } from '../../platform/backoff.js';
import { CallbackTimer } from '../../platform/timer-heap.js';
import { type ArgumentOf, OPERATIONS, type OperationName, type ResultOf } from '../../schema/operations.js';
import type { RequestDestination } from '../../schema/routing.js';
import type { Operation } from '../../schema/services/service.js';
import type { MessageOf } from '../../wire/messages.js';
import type { Link, LinkRequest, NodeResponse } from '../links/link.js';
import { isBootstrapped, type LinksWatcher } from '../links/links.js';
import { abandonedQueryError, explainOutage } from './calls/call-errors.js';
import type { Queries } from './calls/query.js';
import { decodeReply, errorFromFailure, retryActionFor } from './calls/retry-policy.js';
import type { Wait } from './lanes/wait-verifier.js';
import type { LongRunningCall } from './long-running-calls.js';
import { Retrier, type RetrierHost } from './retrier.js';

/** Backoff before a rejected subscription is reopened. Learning of a new leader ends the backoff immediately. */
const BACKOFF_MS_MIN = 25;
const BACKOFF_MS_MAX = 1000;

/** Both callbacks run while a frame is being read, so they must not run application code or throw. */
export interface SubscriptionHandlers<R> {
  /** The call that learns of the rejections that the subscription retries. */
  readonly call?: LongRunningCall;
  onPage?(result: R): void;
  /** Called once with the final result or an error that reopening cannot cure, unless the subscription is closed. */
  onEnd(outcome: R | ConcordError): void;
}

export class Subscriptions implements LinksWatcher {
  readonly queries: Queries;
  readonly retrierHost: RetrierHost;
  readonly active = new Set<Subscription>();

  constructor(queries: Queries, settings: RetrierHost['settings']) {
    this.queries = queries;
    this.retrierHost = { timers: queries.timers, random: queries.random, settings };
    queries.links.watch(this);
  }

  /** Opens a subscription, which has no timeout. Operation `name` must declare `subscription`. */
  open<N extends OperationName>(
    destination: RequestDestination,
    name: N,
    argument: ArgumentOf<N>,
    handlers: SubscriptionHandlers<ResultOf<N>>,
  ): Subscription {
    return new Subscription(this, destination, OPERATIONS[name], argument, handlers);
  }

  onLinksChanged(): void {
    for (const subscription of this.active) subscription.followLeader();
  }

  onLeaderChanged(group: string): void {
    for (const subscription of this.active) if (subscription.destination.group === group) subscription.followLeader();
  }

  /** Ends all subscriptions with CLOSED. */
  abandonAll(): void {
    for (const subscription of this.active) subscription.end(abandonedQueryError('CLOSED', true));
  }
}

export class Subscription implements LinkRequest {
  readonly destination: RequestDestination;
  readonly #owner: Subscriptions;
  readonly #operation: Operation<unknown, unknown>;
  readonly #handlers: SubscriptionHandlers<unknown>;
  #argument: unknown;
  /** The full name of the cluster that sent the last page, or ''. The cursor is valid only in that cluster. */
  #cluster = '';
  #link: Link | undefined;
  /** The ID of the subscription on `#link`, or 0 while it is not open on any node. */
  #correlation = 0;
  #lastRejection: ConcordError | undefined;
  /** Allocated at the first retry, because most subscriptions are short and need none. */
  #retry: { readonly backoff: Backoff; readonly timer: CallbackTimer } | undefined;
  /** Reopens a subscription that no longer fits on its node. Allocated at the first such rejection. */
  #limitRetrier: Retrier | undefined;
  /** True once the subscription has had to leave a node that may have accepted it. */
  #hasMoved = false;

  constructor(
    owner: Subscriptions,
    destination: RequestDestination,
    operation: Operation<unknown, unknown>,
    argument: unknown,
    handlers: SubscriptionHandlers<unknown>,
  ) {
    this.#owner = owner;
    this.destination = destination;
    this.#operation = operation;
    this.#argument = argument;
    this.#handlers = handlers;
    owner.active.add(this);
    this.#sendTo(owner.queries.links.leaderLink(destination.group));
  }

  /** Why the subscription has no page yet, for a caller that stops waiting for the first one. */
  get delayError(): ConcordError {
    const { group } = this.destination;
    const blocker = this.#owner.queries.links.sendBlockerFor(group);
    if (blocker !== undefined) return new ConcordError(blocker.code, blocker.message, { details: blocker.details });
    return this.#lastRejection ?? new ConcordError('DEADLINE', `the leader of Raft group ${group} did not respond`);
  }

  /** Stops the subscription without calling a handler. Does nothing if it has ended. */
  close(): void {
    this.#owner.active.delete(this);
    this.#detach();
  }

  end(outcome: unknown): void {
    if (!this.#owner.active.has(this)) return;
    this.close();
    this.#handlers.onEnd(outcome);
  }

  /** Moves the subscription to the leader, because a deposed leader may not notice that for a while. */
  followLeader(): void {
    const leader = this.#owner.queries.links.leaderLink(this.destination.group);
    if (leader !== undefined && (leader !== this.#link || this.#correlation === 0)) this.#sendTo(leader);
  }

  *listWaits(): Iterable<Wait> {
    const [link, id] = [this.#link, this.#correlation];
    if (link === undefined || id === 0) return;
    const isUnchanged = () => this.#link === link && this.#correlation === id;
    yield { link, group: '', session: 0, type: 'subscription', id, isUnchanged };
  }

  onPage({ result }: MessageOf<'subscription_page'>, link: Link): void {
    const value = decodeReply({ ok: true, result }, link.node);
    if (value instanceof ConcordError) {
      this.end(value);
      return;
    }
    this.#argument = this.#operation.subscription?.next(this.#argument, value);
    if (isBootstrapped(link.cluster)) this.#cluster = link.cluster;
    this.#retry?.backoff.reset();
    this.#limitRetrier?.onSuccess();
    this.#handlers.call?.onRecovered();
    this.#handlers.onPage?.(value);
  }

  onResponse(response: NodeResponse, link: Link): void {
    this.#correlation = 0;
    if (response.kind === 'reply') this.end(decodeReply(response, link.node));
    else if (response.kind === 'failure') this.#onRejected(errorFromFailure(response), link);
    else
      this.end(new ConcordError('INTERNAL', `node ${link.node} sent an unexpected response of kind ${response.kind}`));
  }

  onLost(): void {
    this.#correlation = 0;
    this.#hasMoved = true;
    this.#backOff();
  }

  #onRejected(error: ConcordError, link: Link): void {
    const { call } = this.#handlers;
    // After a failover, the subscriptions of the failed node can exceed the limits of the remaining nodes.
    if (error.code === 'WAIT_LIMIT' && this.#hasMoved && call !== undefined) {
      this.#lastRejection = error;
      this.#limitRetrier ??= new Retrier(this.#owner.retrierHost, call);
      this.#limitRetrier.schedule(error, () => this.#reopen());
      return;
    }
    const action = retryActionFor(error.code);
    if (action !== 'elsewhere' && action !== 'again') {
      this.end(error);
      return;
    }
    this.#lastRejection = error;
    this.#hasMoved = true;
    call?.onTemporaryError(explainOutage(this.#owner.queries.links, error, [this.destination.group]));
    if (action === 'elsewhere') this.#owner.queries.links.recordRedirect(this.destination.group, link, error);
    this.#backOff();
  }

  #sendTo(link: Link | undefined): void {
    this.#detach();
    if (link === undefined) {
      this.#backOff();
      return;
    }
    this.#link = link;
    this.#correlation = link.register(this);
    link.send({
      kind: 'subscription_open',
      correlation: this.#correlation,
      cluster: this.#cluster,
      group: this.destination.group,
      name: this.destination.name,
      operation: this.#operation.number,
      body: encode(this.#argument),
    });
  }

  /** Reopens the subscription after a delay. If no leader is known by then, the next node is asked for it. */
  #backOff(): void {
    const { timers, random } = this.#owner.queries;
    this.#retry ??= {
      backoff: new Backoff(BACKOFF_MS_MIN, BACKOFF_MS_MAX, random),
      timer: new CallbackTimer(() => this.#reopen()),
    };
    timers.set(this.#retry.timer, this.#retry.backoff.nextDelayMs());
  }

  #reopen(): void {
    const { links } = this.#owner.queries;
    this.#sendTo(links.leaderLink(this.destination.group) ?? links.nextAfter(this.#link));
  }

  /** Closes the subscription on its current node, whose further pages are then ignored, and cancels any retry. */
  #detach(): void {
    if (this.#retry !== undefined) this.#owner.queries.timers.clear(this.#retry.timer);
    this.#limitRetrier?.cancel();
    if (this.#correlation === 0) return;
    this.#hasMoved = true;
    this.#link?.forget(this.#correlation);
    this.#link?.send({ kind: 'subscription_close', correlation: this.#correlation });
    this.#correlation = 0;
  }
}

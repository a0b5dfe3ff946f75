/**
 * Serves subscriptions: reads that the leader repeats whenever an applied entry changes their topic. A subscription
 * adds no log entry and buffers nothing. Its argument is its cursor, so a client can resume it at the next leader.
 */

import { decode, encode } from '../../protocol/encoding/codec.js';
import { toOwned } from '../../protocol/encoding/owned-bytes.js';
import { ConcordError } from '../../protocol/errors.js';
import { LIMITS } from '../../protocol/limits.js';
import { findOperation } from '../../protocol/schema/operations.js';
import type { SubscriptionRules, Topic } from '../../protocol/schema/services/service.js';
import { getOrInsert } from '../../protocol/util/maps.js';
import type { MessageOf } from '../../protocol/wire/messages.js';
import type { ChangeFeed } from '../engine/change-feed.js';
import type { Outcome } from '../engine/service.js';
import { validateArgument } from '../engine/validate.js';
import { type RequestDescription, toFailureFields } from '../network/client.js';
import type { ClientConnection } from '../network/clients.js';
import type { Groups } from '../replication/groups/groups.js';
import type { Replica } from '../replication/replicas/replica.js';
import { replicaStoppedError } from '../replication/replicas/stop.js';
import type { GroupMachine } from '../state-machine/group-machine.js';
import { REQUEST_OUTCOMES } from '../stats/request-counts.js';
import { screenResult } from './chunk-screening.js';
import type { ReadHost } from './reads.js';
import { requiredAccessOf } from './required-permissions.js';
import { TopicIndex } from './topic-index.js';
import { checkRetired } from './version-check.js';

/** Time limit per loop iteration for reading subscriptions. The next iteration continues. */
const SERVE_BUDGET_MS = 5;
/** How long a subscription can wait for a majority to confirm the leader. */
const BARRIER_WAIT_MS_MAX = 5000;
/** From this many subscribers of a topic on, a socket write for each costs more than the change itself. */
const CROWD_MIN = 8;
/** How long a crowd's page can wait for a further change, if its read allows that. */
const CROWD_WAIT_MS = 50;

type OpenMessage = MessageOf<'subscription_open'>;

export interface SubscriptionHost extends ReadHost {
  wake(): void;
  /** The cluster's full name, which differs in a cluster that was restored from a backup. */
  clusterName(): string;
}

/** The subscriptions to one service of one Raft group. They all end with the leadership or the state machine. */
interface Source {
  readonly replica: Replica;
  readonly machine: GroupMachine;
  readonly term: number;
  readonly feed: ChangeFeed;
  readonly topics: TopicIndex<Subscription>;
  readonly subscriptions: Set<Subscription>;
  /** Subscriptions that have something to send, and for which `serve` must request a read index. */
  unconfirmed: Subscription[];
}

interface Subscriber {
  readonly client: ClientConnection;
  readonly byCorrelation: Map<number, Subscription>;
  /** The bytes of results that were queued since all earlier results were last known to be sent. */
  unsentBytes: number;
  /** Subscriptions that are not read until the queued results are sent. */
  readonly blocked: Set<Subscription>;
}

interface Subscription {
  readonly subscriber: Subscriber;
  readonly source: Source;
  readonly rules: SubscriptionRules<unknown, unknown>;
  readonly topic: Topic;
  /** The request, whose `body` is the encoded `argument`. Both advance with each result. */
  request: OpenMessage;
  argument: unknown;
  /**
   * The read barrier: nothing is sent before this index is applied. It is the first index that this leader appends
   * after the request arrived, because that entry's commit proves the leadership as a heartbeat round would. A
   * subscription that waits for a later command therefore needs no round of its own. 0 once a read index is applied.
   */
  barrierIndex: number;
  hasRequestedReadIndex: boolean;
  /** True if the last change has affected a crowd, and the subscription has not waited for `CROWD_WAIT_MS` yet. */
  mayWait: boolean;
}

/** The result of one read for a subscription. `next` is undefined if the subscription ends with `outcome`. */
interface Page {
  readonly outcome: Outcome;
  readonly isEmpty: boolean;
  readonly canWait?: boolean | undefined;
  readonly next: { readonly argument: unknown; readonly body: Buffer } | undefined;
}

export class SubscriptionTable {
  readonly #groups: Groups;
  readonly #host: SubscriptionHost;
  readonly #sources = new Map<ChangeFeed, Source>();
  readonly #subscribers = new Map<ClientConnection, Subscriber>();
  /** For each blocked subscriber, a position in the connection's output that is after all of its queued results. */
  readonly #resumePositions = new Map<Subscriber, number>();
  readonly #countByUser = new Map<string, number>();
  #size = 0;
  /** The subscribers of changed topics. Collecting whole sets keeps the cost of a change independent of their size. */
  readonly #affected = new Set<ReadonlySet<Subscription>>();
  /** The subscriptions that must be read, in the order in which they are served. */
  readonly #due = new Set<Subscription>();
  /** The monotonic time at which each postponed page must be sent. The earliest comes first. */
  readonly #postponed = new Map<Subscription, number>();

  constructor(groups: Groups, host: SubscriptionHost) {
    this.#groups = groups;
    this.#host = host;
  }

  get size(): number {
    return this.#size;
  }

  /** Returns the monotonic time at which `serve` must send a postponed page, or Infinity. */
  deadline(): number {
    return this.#postponed.values().next().value ?? Number.POSITIVE_INFINITY;
  }

  /** Opens a subscription whose permissions were checked, or sends the reason why it cannot be opened. */
  open(client: ClientConnection, request: OpenMessage): void {
    this.close(client, request.correlation);
    const error = this.#tryOpen(client, request);
    const outcome = error === undefined ? REQUEST_OUTCOMES.done : REQUEST_OUTCOMES.failed;
    this.#groups.readCounts.increment(request.operation, outcome);
    if (error !== undefined) pushFailure(client, request.correlation, error);
  }

  has(client: ClientConnection, correlation: number): boolean {
    return this.#subscribers.get(client)?.byCorrelation.has(correlation) === true;
  }

  close(client: ClientConnection, correlation: number): void {
    const subscription = this.#subscribers.get(client)?.byCorrelation.get(correlation);
    if (subscription !== undefined) this.#remove(subscription);
  }

  /** Removes the subscriptions of a closed connection. */
  detach(client: ClientConnection): void {
    for (const subscription of this.#subscribers.get(client)?.byCorrelation.values() ?? []) this.#remove(subscription);
    this.#subscribers.delete(client);
  }

  /** Ends the client's subscriptions for whose required permissions `errorFor` returns an error. */
  revoke(client: ClientConnection, errorFor: (access: RequestDescription) => ConcordError | null): void {
    for (const subscription of this.#subscribers.get(client)?.byCorrelation.values() ?? []) {
      const error = errorFor(requiredAccessOf(subscription.request));
      if (error !== null) this.#fail(subscription, error);
    }
  }

  /** Sends the results of new subscriptions and of changed topics. Call in each loop iteration, after applying. */
  serve(): void {
    if (this.#size === 0) return;
    for (const source of this.#sources.values()) this.#endIfOutdated(source);
    for (const subscriptions of this.#affected)
      for (const subscription of subscriptions) {
        subscription.mayWait = subscriptions.size >= CROWD_MIN;
        this.#due.add(subscription);
      }
    this.#affected.clear();
    // The responses to a steady flow of reads can keep a connection from ever draining.
    for (const [subscriber, position] of this.#resumePositions) {
      const { totalQueuedBytes, pendingBytes } = subscriber.client.connection;
      if (totalQueuedBytes - pendingBytes >= position) this.#onResultsSent(subscriber);
    }
    for (const [subscription, dueAt] of this.#postponed) {
      if (dueAt > this.#host.now()) break;
      this.#postponed.delete(subscription);
      subscription.mayWait = false;
      this.#due.add(subscription);
    }
    if (this.#due.size === 0) return;
    const deadline = this.#host.now() + SERVE_BUDGET_MS;
    const sharedPages = new Map<string, Page>();
    for (const subscription of this.#due) {
      this.#due.delete(subscription);
      this.#serveOne(subscription, sharedPages);
      if (this.#host.now() >= deadline) break;
    }
    for (const source of this.#sources.values()) if (source.unconfirmed.length > 0) this.#requestReadIndex(source);
    if (this.#due.size > 0) this.#host.wake();
  }

  #tryOpen(client: ClientConnection, request: OpenMessage): ConcordError | undefined {
    const { group, operation, cluster } = request;
    const replica = this.#groups.replica(group);
    if (replica === undefined) return new ConcordError('NO_SUCH_GROUP', `this node has no Raft group ${group}`);
    const declared = findOperation(operation);
    if (declared === undefined) return new ConcordError('UNKNOWN_COMMAND');
    const rules = declared.operation.subscription;
    const feed = replica.machine.changeFeedOf(declared.service);
    if (rules === undefined || feed === undefined)
      return new ConcordError('INVALID', `${declared.name} is not a subscription of Raft group ${group}`);
    if (cluster !== '' && cluster !== this.#host.clusterName())
      return new ConcordError(
        'WRONG_CLUSTER',
        `the cursor is from cluster ${cluster}, not from ${this.#host.clusterName()}: subscribe again without a cursor`,
      );
    const error =
      checkRetired(operation) ??
      validateArgument(operation, request.body) ??
      this.#groups.checkRouting(request) ??
      this.#checkReplica(replica) ??
      this.#checkLimits(client);
    if (error !== undefined) return error;
    const argument = decode(request.body);
    this.#add({
      subscriber: this.#subscribers.get(client) ?? this.#addSubscriber(client),
      source: this.#sourceFor(replica, feed),
      rules,
      topic: rules.topic(argument, request.name),
      request,
      argument,
      barrierIndex: replica.raft.log.last + 1,
      hasRequestedReadIndex: false,
      mayWait: false,
    });
    return undefined;
  }

  #checkReplica(replica: Replica): ConcordError | undefined {
    const { raft, stopped, suspended } = replica;
    if (!raft.isLeader) return this.#host.notLeaderError(replica);
    if (stopped !== null) return replicaStoppedError(raft.id, stopped, true);
    return suspended
      ? new ConcordError('NO_LEADER', `this node has not loaded the state of Raft group ${raft.id} yet`)
      : undefined;
  }

  #checkLimits(client: ClientConnection): ConcordError | undefined {
    const { subscriptions_max, user_subscriptions_max, node_subscriptions_max } = LIMITS;
    if ((this.#subscribers.get(client)?.byCorrelation.size ?? 0) >= subscriptions_max)
      return limitError(subscriptions_max, 'connection');
    if (client.user !== undefined && (this.#countByUser.get(client.user) ?? 0) >= user_subscriptions_max)
      return limitError(user_subscriptions_max, 'user and node');
    return this.#size >= node_subscriptions_max ? limitError(node_subscriptions_max, 'node') : undefined;
  }

  #addSubscriber(client: ClientConnection): Subscriber {
    const subscriber: Subscriber = { client, byCorrelation: new Map(), unsentBytes: 0, blocked: new Set() };
    this.#subscribers.set(client, subscriber);
    client.drainObserver = () => this.#onResultsSent(subscriber);
    return subscriber;
  }

  #onResultsSent(subscriber: Subscriber): void {
    subscriber.unsentBytes = 0;
    if (!this.#resumePositions.delete(subscriber)) return;
    for (const subscription of subscriber.blocked) this.#due.add(subscription);
    subscriber.blocked.clear();
    this.#host.wake();
  }

  #sourceFor(replica: Replica, feed: ChangeFeed): Source {
    const existing = this.#sources.get(feed);
    if (existing !== undefined && !this.#endIfOutdated(existing)) return existing;
    const { machine, raft } = replica;
    const topics = new TopicIndex<Subscription>();
    const source: Source = {
      replica,
      machine,
      term: raft.term,
      feed,
      topics,
      subscriptions: new Set(),
      unconfirmed: [],
    };
    this.#sources.set(feed, source);
    feed.observer = (name, item) => topics.collect(name, item, this.#affected);
    return source;
  }

  /** Ends a source's subscriptions and returns true, unless its replica still leads with the same term and state. */
  #endIfOutdated({ replica, machine, term, subscriptions }: Source): boolean {
    let error = this.#checkReplica(replica);
    if (replica.raft.term !== term || replica.machine !== machine)
      error ??= new ConcordError('RETRY', `the leader of Raft group ${replica.raft.id} restarted: subscribe again`);
    if (error === undefined) return false;
    for (const subscription of subscriptions) this.#fail(subscription, error);
    return true;
  }

  #add(subscription: Subscription): void {
    const { subscriber, source, topic, request } = subscription;
    subscriber.byCorrelation.set(request.correlation, subscription);
    source.subscriptions.add(subscription);
    source.topics.add(topic, subscription);
    this.#count(subscriber, 1);
    this.#due.add(subscription);
  }

  #remove(subscription: Subscription): void {
    const { subscriber, source, topic, request } = subscription;
    subscriber.byCorrelation.delete(request.correlation);
    subscriber.blocked.delete(subscription);
    if (subscriber.blocked.size === 0) this.#resumePositions.delete(subscriber);
    source.subscriptions.delete(subscription);
    source.topics.delete(topic, subscription);
    this.#count(subscriber, -1);
    this.#due.delete(subscription);
    this.#postponed.delete(subscription);
    if (source.subscriptions.size > 0) return;
    source.feed.observer = undefined;
    this.#sources.delete(source.feed);
  }

  #count({ client: { user } }: Subscriber, change: number): void {
    this.#size += change;
    if (user === undefined) return;
    const count = (this.#countByUser.get(user) ?? 0) + change;
    if (count === 0) this.#countByUser.delete(user);
    else this.#countByUser.set(user, count);
  }

  #fail(subscription: Subscription, error: ConcordError): void {
    this.#remove(subscription);
    pushFailure(subscription.subscriber.client, subscription.request.correlation, error);
  }

  #serveOne(subscription: Subscription, sharedPages: Map<string, Page>): void {
    const { subscriber, source, request } = subscription;
    if (subscriber.unsentBytes >= LIMITS.subscription_bytes_pause) {
      subscriber.blocked.add(subscription);
      getOrInsert(this.#resumePositions, subscriber, () => subscriber.client.connection.totalQueuedBytes);
      return;
    }
    let page: Page;
    try {
      page = readSharedPage(subscription, sharedPages);
    } catch (error) {
      this.#fail(subscription, this.#host.reportException(findOperation(request.operation)?.name ?? 'a read', error));
      return;
    }
    const { outcome, isEmpty, canWait, next } = page;
    if (!isEmpty && canWait && subscription.mayWait) {
      getOrInsert(this.#postponed, subscription, () => this.#host.now() + CROWD_WAIT_MS);
      return;
    }
    this.#postponed.delete(subscription);
    if (!isEmpty && source.replica.applied < subscription.barrierIndex) {
      if (!subscription.hasRequestedReadIndex) source.unconfirmed.push(subscription);
      subscription.hasRequestedReadIndex = true;
      return;
    }
    if (!isEmpty && outcome.form === 'result') subscriber.unsentBytes += outcome.bytes.length;
    const { correlation } = request;
    if (next === undefined || outcome.form !== 'result') {
      this.#remove(subscription);
      subscriber.client.push(source.replica.createReadReply(correlation, outcome));
      return;
    }
    subscription.argument = next.argument;
    subscription.request = { ...request, body: toOwned(next.body) };
    if (isEmpty) return;
    subscriber.client.push({ kind: 'subscription_page', correlation, result: outcome.bytes });
    // A page is limited in size, so more can follow without another change.
    this.#due.add(subscription);
  }

  #requestReadIndex(source: Source): void {
    const { replica, subscriptions, unconfirmed } = source;
    source.unconfirmed = [];
    replica.confirmRead(this.#host.now() + BARRIER_WAIT_MS_MAX, (error) => {
      for (const subscription of unconfirmed) {
        if (!subscriptions.has(subscription)) continue;
        if (error === null) {
          subscription.barrierIndex = 0;
          this.#due.add(subscription);
        } else this.#fail(subscription, this.#checkReplica(replica) ?? new ConcordError('RETRY', error.message));
      }
    });
  }
}

/** No entry is applied while subscriptions are served, so those with equal requests can share one read. */
function readSharedPage(subscription: Subscription, sharedPages: Map<string, Page>): Page {
  const { group, operation, name, body } = subscription.request;
  const key = `${group} ${operation} ${subscription.subscriber.client.acceptsChunkedValues} ${body.toString('hex')} ${name}`;
  const page = sharedPages.get(key) ?? readPage(subscription);
  sharedPages.set(key, page);
  return page;
}

function readPage({ subscriber, source, rules, request, argument }: Subscription): Page {
  let outcome = source.replica.readState(request);
  if (outcome.form === 'result' && !subscriber.client.acceptsChunkedValues)
    outcome = screenResult(request, outcome.bytes, source.replica) ?? outcome;
  if (outcome.form !== 'result') return { outcome, isEmpty: false, next: undefined };
  const result = decode(outcome.bytes);
  const next = rules.next(argument, result);
  if (next === undefined) return { outcome, isEmpty: false, next: undefined };
  return {
    outcome,
    isEmpty: rules.isEmpty(argument, result),
    canWait: rules.canWait?.(result),
    next: { argument: next, body: encode(next) },
  };
}

function limitError(limit: number, scope: string): ConcordError {
  return new ConcordError(
    'WAIT_LIMIT',
    `subscription limit reached (${limit} per ${scope}): close a watch, an event stream or another subscription`,
  );
}

/** Ends a subscription with an error. Unlike `sendFailure`, it does not count a request as finished. */
export function pushFailure(client: ClientConnection, correlation: number, error: ConcordError): void {
  client.push({ kind: 'failure', correlation, ...toFailureFields(error) });
}

/**
 * Queries are requests without a sequence number. A query goes to one node at a time and fails over to the next, so it
 * can run twice and must be idempotent.
 */

import { ConcordError } from '../../../errors.js';
import { Backoff } from '../../../platform/backoff.js';
import type { Env, Random } from '../../../platform/env.js';
import { CallbackTimer, type HeapTimer, TimerHeap, UNSET_SLOT } from '../../../platform/timer-heap.js';
import { COORDINATION_GROUP } from '../../../schema/routing.js';
import type { TraceHop } from '../../../schema/trace-data.js';
import { addCount } from '../../../util/maps.js';
import { type MessageOf, payloadBytesOf, type WireMessage } from '../../../wire/messages.js';
import type { Link, LinkRequest, NodeResponse } from '../../links/link.js';
import { LinkPool, type LinkPoolOptions } from '../../links/links.js';
import type { FlowName } from '../../links/request-gate.js';
import { subjectOf } from './call.js';
import {
  abandonedQueryError,
  callError,
  copyError,
  explainKeyOutage,
  explainOutage,
  problemOf,
  withSubject,
} from './call-errors.js';
import type { HopTracer } from './hop-tracer.js';
import { errorFromFailure, retryActionFor } from './retry-policy.js';

/** Backoff between rounds, after a query has tried every eligible node. */
const BACKOFF_MS_MIN = 25;
const BACKOFF_MS_MAX = 1000;
/**
 * How long an at-most-once query is retried, including time that the machine sleeps. The node that received the query
 * may drop its deduplication record 15 s later.
 */
const AT_MOST_ONCE_RETRY_WINDOW_MS = 45_000;
/** The wire format stores a deadline in 32 bits. */
const DEADLINE_MS_MAX = 2 ** 32 - 1;

/** Chooses the nodes for one query that any node can serve. */
export interface QueryRoute {
  /** Returns the flow in which the query waits for its turn on a link. Default: the flow of its kind. */
  onStart?(bytes: number): FlowName;
  /** If this returns undefined, the query asks again after a backoff, or when the route calls `wake`. */
  chooseLink(tried: ReadonlySet<Link>, wake: () => void): Link | undefined;
  readonly onRejected: (error: ConcordError, link: Link) => void;
  onEnd?(): void;
}

/** Lets the owner of a query extend its timeout and choose its node. */
export interface QuerySupervisor {
  /** Called when the timeout ends. Returns the next timeout, or 0 to fail. `link` has the attempt in flight, if any. */
  extraTime_ms(link: Link | undefined): number;
  /** Called with each extension. If it returns true, the query abandons its attempt and tries another node. */
  shouldLeave?(link: Link, sent_ms: number): boolean;
  /** Returns the link to try next, if any node can serve the query. */
  chooseLink?(tried: ReadonlySet<Link>): Link | undefined;
  onSent?(link: Link): void;
  onResponse?(link: Link, sent_ms: number): void;
}

export interface QuerySpec {
  /** The node that must respond, or '' for any node. */
  readonly node: string;
  /** The Raft group that the query is addressed to, or '' for none. */
  readonly group: string;
  readonly needsLeader: boolean;
  /** If true, the query tries the leader first, although any node can serve it. */
  readonly prefersLeader?: boolean | undefined;
  readonly route?: QueryRoute | undefined;
  readonly supervisor?: QuerySupervisor | undefined;
  /** If false, the query fails on a redirect or a missing route instead of retrying on another node. */
  readonly followsRedirects: boolean;
  /** True if the query changes state, so that its outcome is unknown if the response is lost. */
  readonly hasEffect: boolean;
  /** If true, an attempt without a response is retried only on the same node process, which can deduplicate it. */
  readonly atMostOnce?: boolean;
  /**
   * Called if the timeout ends while an attempt is in flight. If it returns true, the timeout starts again. A query
   * that its owner would repeat needs this, or a node that is always slower than the timeout could never complete it.
   */
  shouldKeepWaiting?(link: Link, elapsed_ms: number): boolean;
  /** For a query to one `node`: if that node falls silent and this returns true, the query fails with UNREACHABLE. */
  readonly hasOtherNode?: (() => boolean) | undefined;
  /** Returns true if the query must fail with a rejection that it would otherwise retry. */
  readonly isFinalError?: ((error: ConcordError) => boolean) | undefined;
  /** The first backoff. A new leader or link ends any backoff. Default: `BACKOFF_MS_MIN`. */
  readonly backoff_ms?: number;
  buildMessage(correlation: number, deadline_ms: number): WireMessage;
  readonly tracer?: HopTracer | undefined;
  /** `sent_ms` is the send time of the attempt that got the response. */
  onResponse(response: MessageOf<'reply'> | MessageOf<'answer'>, link: Link, sent_ms: number): void;
  onFailure(error: ConcordError): void;
}

export class Queries {
  readonly timers: TimerHeap;
  readonly random: Random;
  readonly links: LinkPool;
  readonly inFlight = new Set<Query>();
  readonly countByFlow = new Map<FlowName, number>();

  constructor(env: Env, settings: LinkPoolOptions) {
    this.timers = new TimerHeap(env.scheduler);
    this.random = env.random;
    this.links = new LinkPool(env, this.timers, settings);
    this.links.watch(this);
  }

  onLinksChanged(): void {
    for (const query of [...this.inFlight]) query.wake();
  }

  /** Wakes the queries after a failed connection attempt, because the only node that can serve a query may be gone. */
  onLinkDown(_link: Link, wasUp: boolean): void {
    if (!wasUp) this.onLinksChanged();
  }

  abandonAll(): void {
    for (const query of [...this.inFlight]) query.abandon('CLOSED');
  }

  stop(): void {
    this.links.stop();
    this.timers.stop();
  }
}

export class Query implements HeapTimer, LinkRequest {
  at_ms = 0;
  slot = UNSET_SLOT;
  skipsGrace = false;
  readonly flow: FlowName;
  readonly #flowOfKind: FlowName;
  readonly #bytes: number;
  readonly #queries: Queries;
  readonly #spec: QuerySpec;
  readonly #backoff: Backoff;
  readonly #backoffTimer = new CallbackTimer(() => {
    this.#canProbeForLeader = true;
    this.#trySend();
    this.#canProbeForLeader = false;
  });
  /** Runs when a link can accept requests again. By then the query may have been sent elsewhere, or may have ended. */
  readonly #onDrain = () => {
    if (this.#correlation === 0 && this.#queries.inFlight.has(this)) this.#trySend();
  };
  readonly #started_ms: number;
  readonly #timeout_ms: number;
  readonly #triedLinks = new Set<Link>();
  /** True right after a backoff. If the leader is unknown, the query can then try any node to find it. */
  #canProbeForLeader = false;
  #leaderHint = '';
  #lastLink: Link | undefined;
  /** The node that received the last attempt, and the instance ID of its process. */
  #lastNode = '';
  #instanceId = '';
  #correlation = 0;
  #flushCountAtSend = 0;
  #hop: TraceHop | undefined;
  #sent_ms = 0;
  #inDoubtSince_ms = 0;
  #lastRejection: ConcordError | undefined;
  /** True if an earlier attempt may have run without returning a response. */
  #isInDoubt = false;
  /** A query leaves only one silent node, so that it does not multiply the load of an overloaded cluster. */
  #hasLeftSilentNode = false;

  constructor(queries: Queries, spec: QuerySpec, timeout_ms: number) {
    this.#queries = queries;
    this.#spec = spec;
    const message = spec.buildMessage(0, 0);
    this.#flowOfKind = flowOf(message);
    this.#bytes = payloadBytesOf(message);
    this.flow = spec.route?.onStart?.(this.#bytes) ?? this.#flowOfKind;
    this.#backoff = new Backoff(
      Math.min(spec.backoff_ms ?? BACKOFF_MS_MIN, BACKOFF_MS_MAX),
      BACKOFF_MS_MAX,
      queries.random,
    );
    this.#started_ms = queries.timers.now();
    this.#timeout_ms = timeout_ms;
    queries.inFlight.add(this);
    addCount(queries.countByFlow, this.#flowOfKind, 1);
    queries.timers.set(this, timeout_ms);
    this.#trySend();
  }

  dependsOnGroup(group: string): boolean {
    return this.#spec.group === group || this.#spec.group === '';
  }

  get isAtMostOnce(): boolean {
    return this.#spec.atMostOnce === true;
  }

  get failsIfLost(): boolean {
    return this.#spec.hasEffect && this.#spec.node !== '' && !this.isAtMostOnce;
  }

  get hasEffect(): boolean {
    return this.#spec.hasEffect;
  }

  /** True if the query changes nothing and is not about the session, so that only its caller needs the response. */
  get isPlainRead(): boolean {
    return !this.#spec.hasEffect && !this.#spec.needsLeader;
  }

  /** Reconsiders where to send the query after a link or a leader has changed. */
  wake(): void {
    if (this.#correlation === 0) {
      this.#trySend();
      return;
    }
    if (!this.#hasBetterLink()) {
      this.#leaveSilentNode();
      return;
    }
    // The node that received the query is no longer the leader or the key's home, and may never respond.
    this.#abandonAttempt();
    this.#triedLinks.clear();
    this.#leaderHint = '';
    this.#trySend();
  }

  #leaveSilentNode(): void {
    const { links } = this.#queries;
    const { node, needsLeader, route, hasEffect, followsRedirects, hasOtherNode } = this.#spec;
    if (this.#lastLink === undefined || this.#hasLeftSilentNode || !links.hasFallenSilent(this.#lastLink)) return;
    if (hasOtherNode?.() === true) this.#fail(new ConcordError('UNREACHABLE', `node ${node} has stopped responding`));
    if (node !== '' || needsLeader || route !== undefined || hasEffect || !followsRedirects) return;
    // A read that keeps its order at the leader moves when the leader changes.
    if (this.#spec.prefersLeader || this.#chooseLink()?.isSilent !== false) return;
    this.#hasLeftSilentNode = true;
    this.#abandonAttempt();
    this.#trySend();
  }

  #hasBetterLink(): boolean {
    const { node, group, needsLeader, prefersLeader, route, hasEffect } = this.#spec;
    const leader = needsLeader || prefersLeader ? this.#queries.links.leaderLink(group) : undefined;
    if (needsLeader) return leader !== undefined && leader !== this.#lastLink;
    if (hasEffect || node !== '') return false;
    const best = route?.chooseLink(new Set(), this.#onDrain) ?? leader;
    return best !== undefined && !this.#triedLinks.has(best);
  }

  abandon(reason: 'CANCELLED' | 'CLOSED'): void {
    if (this.#queries.inFlight.has(this)) this.#fail(abandonedQueryError(reason, this.#isDefinite));
  }

  /** True if the query has had no effect and will have none. */
  get #isDefinite(): boolean {
    return !this.#spec.hasEffect || (!this.#isInDoubt && this.#correlation === 0);
  }

  /** Fails the query with `error`, marked as definite unless the query may have had an effect. */
  #fail(error: ConcordError): void {
    const { code, details } = error;
    const definite = this.#isDefinite;
    this.#end();
    const failure =
      error.definite === definite ? copyError(error) : new ConcordError(code, problemOf(error), { definite, details });
    this.#spec.onFailure(this.#explain(failure));
  }

  #explain(error: ConcordError): ConcordError {
    const { links } = this.#queries;
    const { node, group } = this.#spec;
    const message = this.#spec.buildMessage(0, 0);
    const groups = group === '' ? groupsOfAdminRequest(message, error) : [group];
    // A quorum alone would not help a query whose chosen node is missing.
    if (node !== '' && links.connectedLink(node) === undefined)
      return explainOutage(links, error, groups, `no connection to ${node}`);
    if (message.kind === 'cache_read' || message.kind === 'cache_write')
      return explainKeyOutage(links, error, message.key);
    return explainOutage(links, error, groups, subjectOfQuery(message));
  }

  fire(): void {
    const { node } = this.#spec;
    const elapsed_ms = Math.round(this.#queries.timers.now() - this.#started_ms);
    const link = this.#correlation === 0 ? undefined : this.#lastLink;
    if (link !== undefined && this.#spec.shouldKeepWaiting?.(link, elapsed_ms) === true) {
      this.#queries.timers.set(this, this.#timeout_ms);
      return;
    }
    if (this.#extendTimeout(link)) return;
    const problem = `no response${node === '' ? '' : ` from ${node}`} within ${elapsed_ms} ms`;
    const subject = subjectOfQuery(this.#spec.buildMessage(0, 0));
    if (!this.#isDefinite) this.#fail(callError('TIMEOUT', { subject, isDefinite: false }, problem));
    else
      this.#fail(
        this.#lastRejection ?? this.#routingError() ?? new ConcordError('DEADLINE', withSubject(subject, problem)),
      );
  }

  #extendTimeout(link: Link | undefined): boolean {
    const { supervisor } = this.#spec;
    const extra_ms = supervisor?.extraTime_ms(link) ?? 0;
    if (extra_ms <= 0) return false;
    this.#queries.timers.set(this, extra_ms);
    if (link !== undefined && supervisor?.shouldLeave?.(link, this.#sent_ms) === true) {
      this.#abandonAttempt();
      this.#trySend();
    }
    return true;
  }

  onResponse(response: NodeResponse, link: Link): void {
    this.#correlation = 0;
    this.#spec.tracer?.recordResponse(this.#hop, response);
    switch (response.kind) {
      case 'reply':
      case 'answer':
        this.#end();
        this.#spec.supervisor?.onResponse?.(link, this.#sent_ms);
        this.#spec.onResponse(response, link, this.#sent_ms);
        return;
      case 'failure':
        this.#onRejected(errorFromFailure(response), link);
        return;
      case 'pending':
        this.#fail(
          new ConcordError('INTERNAL', `node ${link.node} responded with PENDING to a request that cannot wait`),
        );
        return;
      default:
        response satisfies never;
    }
  }

  onLost(link: Link, flushCount: number): void {
    this.#correlation = 0;
    this.#spec.tracer?.recordLoss(this.#hop);
    // A request that was never flushed to the socket cannot have run, so it is safe to send it to another node.
    // The same holds for a cache write if the node has closed the connection after answering all that it received.
    const wasDiscarded = this.isAtMostOnce && link.lastFailure?.error?.details['cache_writes_answered'] === true;
    if (flushCount !== this.#flushCountAtSend && !wasDiscarded) this.#isInDoubt = true;
    if (this.failsIfLost) this.#fail(new ConcordError('UNREACHABLE', `lost the connection to ${this.#spec.node}`));
    else this.#trySend();
  }

  #onRejected(error: ConcordError, link: Link): void {
    this.#spec.route?.onRejected(error, link);
    const action = retryActionFor(error.code);
    if (!error.definite) this.#isInDoubt = true;
    const cannotRedirect = action === 'elsewhere' && (!this.#spec.followsRedirects || this.#isPinnedToWrongNode(error));
    // After an indefinite error, a retry of an at-most-once query would only get the same error from the same node.
    const isFinal = (this.isAtMostOnce && !error.definite) || this.#spec.isFinalError?.(error) === true;
    if (isFinal || cannotRedirect || (action !== 'elsewhere' && action !== 'again')) {
      const { code, message, details } = error;
      this.#fail(new ConcordError(code, message, { details }));
      return;
    }
    this.#lastRejection = error;
    const { group } = this.#spec;
    const { leader } = error.details;
    if (typeof leader === 'string') this.#leaderHint = leader;
    if ((this.#spec.needsLeader && action === 'elsewhere') || (group !== '' && error.code === 'MOVED'))
      this.#queries.links.recordRedirect(group, link, error);
    this.#trySend();
  }

  /** True if the query is pinned to a node that cannot serve it, so that a retry would not help. */
  #isPinnedToWrongNode({ code }: ConcordError): boolean {
    return this.#spec.node !== '' && (code === 'MOVED' || code === 'NOT_LEADER');
  }

  /** Sends the query to the next eligible node, or backs off if there is none. */
  #trySend(): void {
    const { timers, links } = this.#queries;
    const lostReason = this.#isBoundToInstance() ? this.#outcomeLostReason() : '';
    if (lostReason !== '') {
      this.#fail(callError('TIMEOUT', { isDefinite: false }, lostReason));
      return;
    }
    const link = this.#chooseLink();
    if (link === undefined && links.wasRemoved(this.#spec.node)) {
      this.#fail(new ConcordError('UNREACHABLE', `node ${this.#spec.node} was removed from the cluster`));
      return;
    }
    if (link === undefined) {
      this.#triedLinks.clear();
      links.demand(this.#isBoundToInstance() ? this.#lastNode : this.#spec.node);
      const blocker = this.#spec.followsRedirects || this.#awaitsConnection() ? undefined : this.#routingError();
      if (blocker !== undefined) {
        this.#fail(blocker);
        return;
      }
      if (this.#backoffTimer.slot === UNSET_SLOT) timers.set(this.#backoffTimer, this.#backoff.nextDelayMs());
      return;
    }
    timers.clear(this.#backoffTimer);
    if (!link.admit(this.flow, this.#bytes, this.#onDrain)) return;
    const { group, needsLeader } = this.#spec;
    this.#triedLinks.add(link);
    this.#lastLink = link;
    this.#lastNode = link.node;
    this.#instanceId = link.instanceId;
    this.#sent_ms = timers.now();
    if (!this.#isInDoubt) this.#inDoubtSince_ms = this.#sent_ms;
    this.#correlation = link.register(this);
    this.#flushCountAtSend = link.flushCount;
    this.#hop = this.#spec.tracer?.recordSend(link, this.#correlation, needsLeader ? group : '');
    this.#spec.supervisor?.onSent?.(link);
    const remaining_ms = Math.max(1, Math.min(Math.floor(this.at_ms - this.#sent_ms), DEADLINE_MS_MAX));
    link.send(this.#spec.buildMessage(this.#correlation, remaining_ms), this.#bytes);
  }

  /** True if an at-most-once query may have run, so that only the node process that received it knows the outcome. */
  #isBoundToInstance(): boolean {
    return this.isAtMostOnce && this.#isInDoubt;
  }

  /** Returns why the query's outcome can no longer be learned, or '' if its node can still report the outcome. */
  #outcomeLostReason(): string {
    const { links } = this.#queries;
    const node = this.#lastNode;
    const link = links.connectedLink(node);
    if (link !== undefined && link.instanceId !== this.#instanceId) return `node ${node} restarted before it responded`;
    if (links.wasRemoved(node)) return `node ${node} was removed from the cluster before it responded`;
    if (link === undefined && links.isAddressVacated(node))
      return `lost the connection to ${node}, which no longer accepts connections`;
    const isExpired = this.#queries.timers.now() - this.#inDoubtSince_ms >= AT_MOST_ONCE_RETRY_WINDOW_MS;
    return isExpired ? `no response from ${node} within ${AT_MOST_ONCE_RETRY_WINDOW_MS / 1000} s` : '';
  }

  #chooseLink(): Link | undefined {
    const { links } = this.#queries;
    const { node, group } = this.#spec;
    const ifUntried = (link: Link | undefined) =>
      link !== undefined && !this.#triedLinks.has(link) ? link : undefined;
    if (this.#isBoundToInstance()) return ifUntried(links.connectedLink(this.#lastNode));
    if (node !== '') return ifUntried(links.connectedLink(node));
    if (this.#spec.route !== undefined) return this.#spec.route.chooseLink(this.#triedLinks, this.#onDrain);
    if (!this.#spec.needsLeader) {
      const first = this.#spec.prefersLeader
        ? links.leaderLink(group)
        : (links.readLink(group) ?? this.#spec.supervisor?.chooseLink?.(this.#triedLinks));
      const preferred = ifUntried(links.connectedLink(this.#leaderHint)) ?? ifUntried(first);
      if (preferred !== undefined && (this.#spec.prefersLeader || !links.shouldSkip(preferred))) return preferred;
      const next = links.firstAvailable(this.#triedLinks);
      // After the others have rejected a query, as they do during an election, a silent node would hold it for seconds.
      return next !== undefined && this.#triedLinks.size > 0 && links.shouldSkip(next) ? undefined : next;
    }
    const leader = links.leaderLink(group);
    const canProbe = this.#canProbeForLeader && this.#spec.followsRedirects;
    return leader === undefined && canProbe ? links.nextAfter(this.#lastLink) : ifUntried(leader);
  }

  /** True if the client is still connecting to the only node that can serve the query. */
  #awaitsConnection(): boolean {
    const { links } = this.#queries;
    const { node, group, needsLeader } = this.#spec;
    return links.isConnectingTo(needsLeader ? links.leaderOf(group) : node);
  }

  /** Returns the error that explains why no eligible node is reachable, or undefined if one is. */
  #routingError(): ConcordError | undefined {
    const { links } = this.#queries;
    const { node, group } = this.#spec;
    if (this.#spec.needsLeader) {
      const blocker = links.sendBlockerFor(group);
      return blocker && new ConcordError(blocker.code, blocker.message, { details: blocker.details });
    }
    if (node !== '' && links.connectedLink(node) === undefined) {
      const { message = `no connection to ${node}`, details = {} } = links.unusableNodeBlockerFor(node) ?? {};
      return new ConcordError('UNREACHABLE', message, { details });
    }
    if (links.firstAvailable() !== undefined) return undefined;
    const { text, details } = links.unreachableReason;
    return new ConcordError('UNREACHABLE', `no node of the cluster could be reached${text}`, { details });
  }

  #abandonAttempt(): void {
    if (this.#correlation === 0) return;
    this.#lastLink?.forget(this.#correlation);
    this.#correlation = 0;
    this.#isInDoubt = true;
  }

  #end(): void {
    this.#abandonAttempt();
    this.#queries.timers.clear(this);
    this.#queries.timers.clear(this.#backoffTimer);
    if (!this.#queries.inFlight.delete(this)) return;
    addCount(this.#queries.countByFlow, this.#flowOfKind, -1);
    this.#spec.route?.onEnd?.();
  }
}

export function flowOf(message: WireMessage): FlowName {
  return message.kind === 'read' ? message.operation : message.kind;
}

/** An admin request that names no Raft group can need only the leader of the coordination group. */
function groupsOfAdminRequest(message: WireMessage, { code }: ConcordError): string[] {
  if (message.kind !== 'admin') return [];
  const { group } = Object(message.argument);
  if (typeof group === 'string') return [group];
  return code === 'NO_LEADER' || code === 'NOT_LEADER' ? [COORDINATION_GROUP] : [];
}

/** Returns the subject of a query for error messages, such as `queue jobs`, or '' if it has none. */
function subjectOfQuery(message: WireMessage): string {
  if (message.kind === 'read') return subjectOf(message);
  return message.kind === 'cache_read' || message.kind === 'cache_write' ? `key ${message.key}` : '';
}

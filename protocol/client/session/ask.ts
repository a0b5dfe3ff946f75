/** Questions. Each is put to one node at a time, and to another when that one cannot answer. So it may be done twice, and has to be harmless then. */
import { CallbackTimer, type HeapTimer, TimerHeap, UNSET_SLOT } from '../../alarms.js';
import type { Env, Random } from '../../env.js';
import { ConcordError } from '../../errors.js';
import type { Message, MessageOf } from '../../messages.js';
import type { TraceHop } from '../../told.js';
import { Backoff } from '../links/backoff.js';
import type { Link, LinkRequest, NodeResponse } from '../links/link.js';
import { LinkPool } from '../links/links.js';
import { subjectOf } from './call.js';
import { abandonedQueryError, formatCallError, withSubject } from './ending.js';
import type { HopTracer } from './hops.js';
import { errorFromFailure, retryActionFor } from './treatment.js';

/** Pauses after every node that could be asked has been asked, ms. */
const BACKOFF_MS_MIN = 25;
const BACKOFF_MS_MAX = 1000;
/**
 * How long a question that is to be done once is sent again, ms, sleep of the machine included. The process that was asked may forget it a quarter of a
 * minute later (node/cache/writers.ts).
 */
const AT_MOST_ONCE_RETRY_MS = 45_000;
/** Longest deadline that messages can carry, ms. */
const DEADLINE_MS_MAX = 2 ** 32 - 1;

/** What is asked, which nodes may answer, and who hears the answer. */
export interface QuerySpec {
  /** The node that has to answer, or '' for any. */
  readonly node: string;
  /** The group that the question is put to, or ''. */
  readonly group: string;
  /** Only the leader of that group can answer. */
  readonly needsLeader: boolean;
  /** Ask again elsewhere or later when a node refuses. false: the refusal is the answer. */
  readonly follow: boolean;
  /** The question changes something. If its answer is lost, nobody knows whether it did. */
  readonly hasEffect: boolean;
  /** To be done once: when an attempt is not answered, only the process that was asked is asked again, for it knows whether it has done it. */
  readonly atMostOnce?: boolean;
  buildMessage(correlation: number, deadline_ms: number): Message;
  /** Notes which nodes were asked. */
  readonly tracer?: HopTracer | undefined;
  /** `sent_ms`: when the attempt that was answered was sent. */
  onResponse(response: MessageOf<'reply'> | MessageOf<'answer'>, link: Link, sent_ms: number): void;
  onFailure(error: ConcordError): void;
}

/** The questions of a client, and the links on which they are asked. */
export class Queries {
  readonly timers: TimerHeap;
  readonly random: Random;
  readonly links: LinkPool;
  readonly inFlight = new Set<Query>();

  /** `patience`: as for `Link`. */
  constructor(
    env: Env,
    settings: { readonly cluster: string; readonly clientId: string; readonly idleChecks_max?: number },
  ) {
    this.timers = new TimerHeap(env.scheduler);
    this.random = env.random;
    this.links = new LinkPool(env, this.timers, settings);
    this.links.watch(this);
  }

  onLinksChanged(): void {
    for (const query of [...this.inFlight]) query.wake();
  }

  /** A node that nobody can reach any more may be the only one that could have answered. */
  onLinkDown(_link: Link, wasUp: boolean): void {
    if (!wasUp) this.onLinksChanged();
  }

  /** The client closes: every question ends. */
  abandonAll(): void {
    for (const query of [...this.inFlight]) query.abandon('CLOSED');
  }

  /** Closes the links, and lets no alarm ring any more. */
  stop(): void {
    this.links.stop();
    this.timers.stop();
  }
}

/** A question under way. */
export class Query implements HeapTimer, LinkRequest {
  at_ms = 0;
  slot = UNSET_SLOT;
  skipsGrace = false;
  readonly #queries: Queries;
  readonly #spec: QuerySpec;
  readonly #backoff: Backoff;
  readonly #backoffTimer = new CallbackTimer(() => {
    this.#canProbe = true;
    this.#trySend();
    this.#canProbe = false;
  });
  /** A link has room again. Meanwhile this question may have been asked elsewhere, or have ended. */
  readonly #onDrain = () => {
    if (this.#correlation === 0 && this.#queries.inFlight.has(this)) this.#trySend();
  };
  readonly #started_ms: number;
  /** Nodes that have been asked since the last pause. */
  readonly #tried = new Set<Link>();
  /** A pause has just ended: while no leader is known, any node may be asked. */
  #canProbe = false;
  /** The node that a refusal named. */
  #leaderHint = '';
  #link: Link | undefined;
  /** Names the process that was asked last. */
  #instanceId = '';
  #correlation = 0;
  /** What the link had handed on when this was sent. */
  #flushCountAtSend = 0;
  /** The last attempt, where it is noted. */
  #hop: TraceHop | undefined;
  #sent_ms = 0;
  /** When the first attempt without an answer was sent. */
  #inDoubtSince_ms = 0;
  #lastRejection: ConcordError | undefined;
  /** Some attempt was lost without an answer. */
  #isInDoubt = false;

  /** Asks the first node at once. */
  constructor(queries: Queries, spec: QuerySpec, timeout_ms: number) {
    this.#queries = queries;
    this.#spec = spec;
    this.#backoff = new Backoff(queries.random, BACKOFF_MS_MIN, BACKOFF_MS_MAX);
    this.#started_ms = queries.timers.now();
    queries.inFlight.add(this);
    queries.timers.set(this, timeout_ms);
    this.#trySend();
  }

  /** True when a new leader of `group` may help this question on. */
  dependsOnGroup(group: string): boolean {
    return this.#spec.group === group || this.#spec.group === '';
  }

  /** It may change something. */
  get hasEffect(): boolean {
    return this.#spec.hasEffect;
  }

  /** It changes nothing, and is not about the session: only its caller needs the answer. */
  get isPlainRead(): boolean {
    return !this.#spec.hasEffect && !this.#spec.needsLeader;
  }

  /** A link or a leader has changed. */
  wake(): void {
    const { group } = this.#spec;
    if (this.#correlation === 0) {
      this.#trySend();
      return;
    }
    if (!this.#spec.needsLeader) return;
    const leader = this.#queries.links.leaderLink(group);
    if (leader === undefined || leader === this.#link) return;
    // The node that was asked leads no more, and may never answer.
    this.#abandonAttempt();
    this.#tried.clear();
    this.#trySend();
  }

  /** Ends the question: its caller gave up, or the client was closed. Does nothing when it has ended already. */
  abandon(reason: 'CANCELLED' | 'CLOSED'): void {
    if (this.#queries.inFlight.has(this)) this.#fail(abandonedQueryError(reason, this.#isDefinite));
  }

  /** True when the question has had no effect, and will have none. */
  get #isDefinite(): boolean {
    return !this.#spec.hasEffect || (!this.#isInDoubt && this.#correlation === 0);
  }

  /** Ends the question with `error`, which is definite unless the question may have had an effect. */
  #fail(error: ConcordError): void {
    const { code, message, details } = error;
    const definite = this.#isDefinite;
    this.#end();
    this.#spec.onFailure(new ConcordError(code, message, { definite, details }));
  }

  fire(): void {
    const { node } = this.#spec;
    const elapsed_ms = Math.round(this.#queries.timers.now() - this.#started_ms);
    const problem = `no response${node === '' ? '' : ` from ${node}`} within ${elapsed_ms} ms`;
    const subject = subjectOfQuery(this.#spec.buildMessage(0, 0));
    if (!this.#isDefinite)
      this.#fail(
        new ConcordError(
          'TIMEOUT',
          formatCallError({ subject, isDefinite: false, releasesLateResult: false }, problem),
        ),
      );
    else
      this.#fail(
        this.#lastRejection ?? this.#routingError() ?? new ConcordError('DEADLINE', withSubject(subject, problem)),
      );
  }

  onResponse(response: NodeResponse, link: Link): void {
    this.#correlation = 0;
    this.#spec.tracer?.recordResponse(this.#hop, response);
    switch (response.kind) {
      case 'reply':
      case 'answer':
        this.#end();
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

  onLost(_link: Link, flushCount: number): void {
    this.#correlation = 0;
    this.#spec.tracer?.recordLoss(this.#hop);
    // What has never left can be asked elsewhere.
    if (flushCount !== this.#flushCountAtSend) this.#isInDoubt = true;
    const { hasEffect, node } = this.#spec;
    if (hasEffect && node !== '' && this.#spec.atMostOnce !== true)
      this.#fail(new ConcordError('UNREACHABLE', `lost the connection to ${node}`));
    else this.#trySend();
  }

  #onRejected(error: ConcordError, link: Link): void {
    const action = retryActionFor(error.code);
    if (!error.definite) this.#isInDoubt = true;
    const cannotRedirect = action === 'elsewhere' && (!this.#spec.follow || this.#isPinnedToWrongNode(error));
    // The process that was asked knows whether it has done it, and will always say the same.
    const isFinal = this.#spec.atMostOnce === true && !error.definite;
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

  /** Only one node may be asked, and another one would have to answer. No pause helps. */
  #isPinnedToWrongNode({ code }: ConcordError): boolean {
    return this.#spec.node !== '' && (code === 'MOVED' || code === 'NOT_LEADER');
  }

  /** Asks the next node, or waits for one. */
  #trySend(): void {
    const { timers } = this.#queries;
    const lostReason = this.#isBoundToInstance() ? this.#outcomeLostReason() : '';
    if (lostReason !== '') {
      this.#fail(new ConcordError('TIMEOUT', `${lostReason}; the call may have taken effect`));
      return;
    }
    const link = this.#chooseLink();
    if (link === undefined) {
      this.#tried.clear();
      const blocker = this.#spec.follow ? undefined : this.#routingError();
      if (blocker !== undefined) {
        this.#fail(blocker);
        return;
      }
      if (this.#backoffTimer.slot === UNSET_SLOT) timers.set(this.#backoffTimer, this.#backoff.next());
      return;
    }
    timers.clear(this.#backoffTimer);
    if (!link.hasCapacity(this.#onDrain)) return;
    const { group, needsLeader } = this.#spec;
    this.#tried.add(link);
    this.#link = link;
    this.#instanceId = link.instanceId;
    this.#sent_ms = timers.now();
    if (!this.#isInDoubt) this.#inDoubtSince_ms = this.#sent_ms;
    this.#correlation = link.register(this);
    this.#flushCountAtSend = link.flushCount;
    this.#hop = this.#spec.tracer?.recordSend(link, this.#correlation, needsLeader ? group : '');
    const remaining_ms = Math.max(1, Math.min(Math.floor(this.at_ms - this.#sent_ms), DEADLINE_MS_MAX));
    link.send(this.#spec.buildMessage(this.#correlation, remaining_ms));
  }

  /** Only the process that was asked can tell what became of it. */
  #isBoundToInstance(): boolean {
    return this.#spec.atMostOnce === true && this.#isInDoubt;
  }

  /** Why nobody can tell any more what became of the question; '' while the process that was asked can. */
  #outcomeLostReason(): string {
    const node = this.#link?.node ?? '';
    if (this.#link?.isUp && this.#link.instanceId !== this.#instanceId)
      return `node ${node} restarted before it responded`;
    if (this.#link?.failure?.isPortClosed) return `lost the connection to ${node}, which no longer accepts connections`;
    const isExpired = this.#queries.timers.now() - this.#inDoubtSince_ms >= AT_MOST_ONCE_RETRY_MS;
    return isExpired ? `no response from ${node} within ${AT_MOST_ONCE_RETRY_MS / 1000} s` : '';
  }

  #chooseLink(): Link | undefined {
    const { links } = this.#queries;
    const { node, group } = this.#spec;
    const ifUntried = (link: Link | undefined) => (link !== undefined && !this.#tried.has(link) ? link : undefined);
    if (this.#isBoundToInstance()) return ifUntried(this.#link?.isUp ? this.#link : undefined);
    if (node !== '') return ifUntried(links.get(node));
    if (!this.#spec.needsLeader) {
      const preferred = ifUntried(links.get(this.#leaderHint)) ?? ifUntried(links.readLink(group));
      return preferred ?? links.firstAvailable(this.#tried);
    }
    const leader = links.leaderLink(group);
    return leader === undefined && this.#canProbe ? links.nextAfter(this.#link) : ifUntried(leader);
  }

  /** Why nobody can be asked at the moment, or undefined. */
  #routingError(): ConcordError | undefined {
    const { links } = this.#queries;
    const { node, group } = this.#spec;
    if (this.#spec.needsLeader) {
      const blocker = links.sendBlockerFor(group);
      return blocker && new ConcordError(blocker.code, blocker.message, { details: blocker.details });
    }
    if (node !== '' && links.get(node) === undefined)
      return new ConcordError('UNREACHABLE', `no connection to ${node}`);
    if (links.firstAvailable() !== undefined) return undefined;
    const { text, details } = links.unreachableReason;
    return new ConcordError('UNREACHABLE', `no node of the cluster could be reached${text}`, { details });
  }

  #abandonAttempt(): void {
    if (this.#correlation === 0) return;
    this.#link?.forget(this.#correlation);
    this.#correlation = 0;
    this.#isInDoubt = true;
  }

  #end(): void {
    this.#abandonAttempt();
    this.#queries.timers.clear(this);
    this.#queries.timers.clear(this.#backoffTimer);
    this.#queries.inFlight.delete(this);
  }
}

/** What a question is about, for errors: `queue jobs` for instance; '' when that has no name. */
function subjectOfQuery(message: Message): string {
  if (message.kind === 'read') return subjectOf(message);
  return message.kind === 'cache_read' || message.kind === 'cache_write' ? `key ${message.key}` : '';
}

/**
 * Opens a client's session on demand, and renews it with keepalives to the leader of the coordination group. The lease
 * is the time during which, by the local clock, the cluster cannot have expired the session.
 */

import { encode } from '../../encoding/codec.js';
import { ConcordError, type ErrorCode } from '../../errors.js';
import { discountClockDrift } from '../../platform/clock.js';
import type { ProcessIdentity, Timer } from '../../platform/env.js';
import { CallbackTimer, type TimerHeap } from '../../platform/timer-heap.js';
import { OPERATIONS } from '../../schema/operations.js';
import { COORDINATION_GROUP } from '../../schema/routing.js';
import { OPEN_SESSION_PARAMS, SESSION_SERVICE } from '../../schema/services/sessions.js';
import { isPrintable } from '../../util/printable.js';
import { encodeEnvelope } from '../../wire/envelope.js';
import type { MessageOf } from '../../wire/messages.js';
import type { KeepaliveThread } from '../keepalive/renewer.js';
import type { HopTracer } from './calls/hop-tracer.js';
import { type Queries, Query } from './calls/query.js';
import { decodeReply, retryActionFor } from './calls/retry-policy.js';
import { KeepaliveBridge } from './keepalive-bridge.js';
import type { CommandWaitListener } from './lanes/wait-verifier.js';
import type { SessionInfo } from './types.js';

const KEEPALIVES_PER_TTL = 3;
/** A keepalive's first backoff, as a fraction of its timeout. */
const KEEPALIVE_BACKOFF_FRACTION = 1 / 4;
/** How long the client looks for a leader to open a session. The search repeats for as long as a session is needed. */
const OPEN_TIMEOUT_MS = 5000;
/** How long commands are held back while the client asks the cluster whether a suspended session has ended. */
const EXPIRY_CHECK_TIMEOUT_MS = 500;

export interface SessionSettings {
  readonly clientId: string;
  readonly ttl_ms: number;
  /** How long the keepalive thread renews the session of a blocked event loop. Undefined means no limit. */
  readonly max_blocked_ms?: number | undefined;
  readonly follow: boolean;
  /** The session's purpose, for special sessions that the cluster treats differently. */
  readonly purpose?: string;
}

export interface SessionWatcher {
  needsSession?(): boolean;
  onSessionOpened?(session: number): void;
  /** Called if the cluster rejects the request to open a session. Calls that wait for one must fail with `error`. */
  onSessionRejected?(error: ConcordError): void;
  /** Called when the lease runs out by the local clock, so the cluster may have ended the session. */
  onSessionSuspended?(): void;
  /** Called when a suspended session has a valid lease again. */
  onSessionRenewed?(): void;
  /** Called when commands can be sent again after they were held back. */
  onSessionReady?(): void;
  /** `cause` is set if the session has ended because the cluster refuses the client. */
  onSessionLost?(session: number, cause?: ConcordError): void;
}

/** A client's current session. After a session ends, the same object represents the next one. */
export class Session {
  /** How often a lease has run out, as it does in an outage. */
  suspensionCount = 0;
  onCommandWait: CommandWaitListener | undefined;
  readonly queries: Queries;
  readonly followsRedirects: boolean;
  readonly keepaliveBridge: KeepaliveBridge;
  readonly #settings: SessionSettings;
  readonly #process: ProcessIdentity | undefined;
  readonly #timers: TimerHeap;
  readonly #watchers: SessionWatcher[] = [];
  readonly #keepaliveTimer = new CallbackTimer(() => this.#onKeepaliveTimer());
  /** Fires when the lease runs out, without waiting for pending input, because locks must be dropped on time. */
  #leaseTimer: Timer | undefined;
  #id = 0;
  #leaseEnd_ms = 0;
  #state: SessionInfo['state'] = 'none';
  #expiryCheckState: 'none' | 'asked' | 'unanswered' = 'none';
  #expiryCheckCount = 0;

  constructor(
    queries: Queries,
    settings: SessionSettings,
    keepaliveThread?: KeepaliveThread,
    process?: ProcessIdentity,
  ) {
    this.queries = queries;
    this.followsRedirects = settings.follow;
    this.keepaliveBridge = new KeepaliveBridge(keepaliveThread, queries, settings.ttl_ms, settings.max_blocked_ms);
    this.#settings = settings;
    this.#process = process;
    this.#timers = queries.timers;
    queries.links.session = this;
    queries.links.watch(this);
  }

  /** An expiry check can have failed for want of a link. The commands that a new link releases need another one. */
  onLinkUp(): void {
    this.#expiryCheckState = 'none';
  }

  watch(watcher: SessionWatcher): void {
    this.#watchers.push(watcher);
  }

  /** True if the session is open or suspended, that is, not known to have ended. */
  get isOpen(): boolean {
    return this.#state === 'open' || this.#state === 'suspended';
  }

  get #isNeeded(): boolean {
    return this.#watchers.some((watcher) => watcher.needsSession?.() === true);
  }

  get info(): SessionInfo {
    return { id: this.#id, state: this.#isLeaseOverdue() ? 'suspended' : this.#state };
  }

  /** Time during which the cluster cannot expire the session. Negative once the lease has run out. */
  get leaseRemaining_ms(): number {
    return Math.max(this.#leaseEnd_ms, this.#threadLeaseEnd_ms()) - this.#timers.now();
  }

  /** True while the cluster cannot have expired the session. Suspends the session if the lease has run out. */
  hasValidLease(now_ms = this.#timers.now()): boolean {
    if (this.#state === 'open' && now_ms >= this.#leaseEnd_ms) this.#onLeaseEnd(now_ms);
    return this.#state === 'open';
  }

  /**
   * True if commands can be sent. A suspended session is first checked with the cluster, to avoid wasted commands. If
   * that check is impossible, commands are sent anyway, because queues need no leader of the coordination group.
   */
  canSend(now_ms?: number): boolean {
    if (this.hasValidLease(now_ms) || this.#expiryCheckState === 'unanswered') return true;
    if (this.#expiryCheckState === 'asked') return false;
    if (this.queries.links.leaderOf(COORDINATION_GROUP) === '') return true;
    this.#expiryCheckState = 'asked';
    const check = ++this.#expiryCheckCount;
    this.#sendKeepalive(EXPIRY_CHECK_TIMEOUT_MS, () => {
      if (this.#expiryCheckState !== 'asked' || check !== this.#expiryCheckCount) return;
      this.#expiryCheckState = 'unanswered';
      for (const watcher of this.#watchers) watcher.onSessionReady?.();
    });
    return false;
  }

  /** Opens a session unless one is open or opening. `tracer` belongs to the call that needs the session. */
  ensureOpen(tracer?: HopTracer): void {
    if (this.#state !== 'none' && this.#state !== 'ended') return;
    this.#state = 'opening';
    this.#open(tracer);
  }

  /** Handles the cluster's report that `session` has ended. Ignores a report about an earlier session. */
  markEnded(session: number, cause?: ConcordError): void {
    if (session !== this.#id || (this.#state !== 'open' && this.#state !== 'suspended')) return;
    this.#state = 'ended';
    this.stopRenewing();
    for (const watcher of this.#watchers) watcher.onSessionLost?.(session, cause);
    if (this.#isNeeded) this.ensureOpen();
  }

  /** Marks the session as ended locally, without opening another one. */
  close(): void {
    this.stopRenewing();
    if (this.#state !== 'none') this.#state = 'ended';
  }

  stopRenewing(): void {
    this.#timers.clear(this.#keepaliveTimer);
    this.#leaseTimer?.cancel();
    this.keepaliveBridge.endSession();
  }

  /** True if the lease has run out but its timer has not fired yet, for example because the process was asleep. */
  #isLeaseOverdue(): boolean {
    return this.#state === 'open' && this.#timers.now() >= Math.max(this.#leaseEnd_ms, this.#threadLeaseEnd_ms());
  }

  #threadLeaseEnd_ms(): number {
    return this.keepaliveBridge.threadRenewed_ms + this.#leaseDuration_ms();
  }

  /** The lease's duration from when a keepalive is sent: safe, because the leader counts the TTL from arrival. */
  #leaseDuration_ms(): number {
    return discountClockDrift(this.#settings.ttl_ms);
  }

  /** Opens a session. If a response is lost, the retry may open a second session, and the first expires unused. */
  #open(tracer?: HopTracer): void {
    const { clientId, ttl_ms, follow: followsRedirects, purpose: name = '' } = this.#settings;
    const process = this.#process && toReportable(this.#process);
    const body = encode(OPEN_SESSION_PARAMS.toTuple({ client: clientId, ttl_ms, ...process }));
    const operation = OPERATIONS['session.open'].number;
    const principal = this.queries.links.identity?.user ?? '';
    const header = { group: COORDINATION_GROUP, session: 0, lane: 0, confirmed: 0, name, fence: '', principal };
    new Query(
      this.queries,
      {
        node: '',
        group: COORDINATION_GROUP,
        needsLeader: true,
        followsRedirects,
        hasEffect: false,
        // The leader responds unless its link or its leadership ends, and the query notices both.
        shouldKeepWaiting: () => true,
        buildMessage: (correlation, deadline_ms) => ({
          kind: 'command',
          correlation,
          envelope: encodeEnvelope({ ...header, deadline_ms, operation, body }),
        }),
        onResponse: (response, link, sent_ms) => this.#onOpenResponse(response, link.node, sent_ms),
        onFailure: (error) => this.#onOpenFailed(error),
        tracer,
      },
      OPEN_TIMEOUT_MS,
    );
  }

  #onOpenResponse(response: MessageOf<'reply'> | MessageOf<'answer'>, node: string, sent_ms: number): void {
    const session = response.kind === 'reply' ? decodeReply(response, node) : undefined;
    if (typeof session !== 'number') {
      this.#onOpenRejected(
        session instanceof ConcordError
          ? session
          : new ConcordError('INTERNAL', `node ${node} opened a session but returned no session id`),
      );
      return;
    }
    this.#id = session;
    this.#leaseEnd_ms = 0;
    this.#state = 'suspended';
    this.#expiryCheckState = 'none';
    this.keepaliveBridge.beginSession(session, sent_ms);
    this.#extendLease(sent_ms);
    // The lease began with the request, so a slow commit can have used up all of it.
    this.#timers.set(this.#keepaliveTimer, sent_ms + this.#settings.ttl_ms / KEEPALIVES_PER_TTL - this.#timers.now());
    for (const watcher of this.#watchers) watcher.onSessionOpened?.(session);
  }

  #onOpenFailed(error: ConcordError): void {
    if (!this.followsRedirects || !isTransient(error.code)) {
      this.#onOpenRejected(error);
      return;
    }
    if (this.#isNeeded) this.#open();
    else this.#state = 'none';
  }

  #onOpenRejected(error: ConcordError): void {
    this.#state = 'none';
    for (const watcher of this.#watchers) watcher.onSessionRejected?.(error);
  }

  /** Sends a keepalive, which is retried on each new leader until the next keepalive is due. */
  #onKeepaliveTimer(): void {
    const interval_ms = this.#settings.ttl_ms / KEEPALIVES_PER_TTL;
    this.#timers.set(this.#keepaliveTimer, interval_ms);
    // This keepalive can wait behind a large request for longer than the TTL. The thread has its own connection.
    if (this.queries.links.leaderLink(COORDINATION_GROUP)?.isSlow) this.keepaliveBridge.activate();
    this.#sendKeepalive(interval_ms, () => {}, this.#leaseDuration_ms());
  }

  /**
   * Asks the leader to renew the session. Calls `onUnconfirmed` if that fails or the session stays suspended. A request
   * in flight outlasts `timeout_ms` until it is `patience_ms` old.
   */
  #sendKeepalive(timeout_ms: number, onUnconfirmed: () => void, patience_ms = 0): void {
    const session = this.#id;
    new Query(
      this.queries,
      {
        node: '',
        group: COORDINATION_GROUP,
        needsLeader: true,
        followsRedirects: true,
        hasEffect: false,
        // Rapid retries of a whole fleet would delay the election that they wait for.
        backoff_ms: timeout_ms * KEEPALIVE_BACKOFF_FRACTION,
        // A response that arrives after the next keepalive was sent still extends the lease.
        shouldKeepWaiting: (_link, elapsed_ms) => elapsed_ms < patience_ms,
        buildMessage: (correlation) => ({ kind: 'keepalive', correlation, session }),
        onResponse: (response, _link, sent_ms) => {
          if (session === this.#id && response.kind === 'answer' && response.value === true) {
            this.keepaliveBridge.recordRenewal(sent_ms);
            this.#extendLease(sent_ms);
          }
          if (this.#state === 'suspended') onUnconfirmed();
        },
        onFailure: (error) => {
          if (error.code === 'SESSION_EXPIRED') this.markEnded(session);
          else onUnconfirmed();
        },
      },
      timeout_ms,
    );
  }

  #extendLease(sent_ms: number): void {
    if (this.#state !== 'open' && this.#state !== 'suspended') return;
    const now_ms = this.#timers.now();
    this.#leaseEnd_ms = Math.max(this.#leaseEnd_ms, sent_ms + this.#leaseDuration_ms());
    if (this.#leaseEnd_ms <= now_ms) return;
    const wasSuspended = this.#state === 'suspended';
    this.#state = 'open';
    this.#setLeaseTimer(now_ms);
    if (!wasSuspended) return;
    this.#expiryCheckState = 'none';
    for (const watcher of this.#watchers) watcher.onSessionRenewed?.();
    for (const watcher of this.#watchers) watcher.onSessionReady?.();
  }

  #setLeaseTimer(now_ms: number): void {
    this.#leaseTimer?.cancel();
    const remaining_ms = this.#leaseEnd_ms - now_ms;
    this.#leaseTimer = this.#timers.setStrict(remaining_ms, () => this.#onLeaseEnd(this.#timers.now()));
  }

  /** The event loop did not renew the session in time. Suspends the session unless the keepalive thread renewed it. */
  #onLeaseEnd(now_ms: number): void {
    this.#leaseEnd_ms = Math.max(this.#leaseEnd_ms, this.#threadLeaseEnd_ms());
    if (this.#leaseEnd_ms > now_ms) this.#setLeaseTimer(now_ms);
    else this.#suspend();
  }

  #suspend(): void {
    this.suspensionCount++;
    this.#state = 'suspended';
    this.#expiryCheckState = 'none';
    this.#leaseTimer?.cancel();
    for (const watcher of this.#watchers) watcher.onSessionSuspended?.();
  }
}

/** True if opening a session can be retried after this error. The calls that wait for it have their own timeouts. */
function isTransient(code: ErrorCode): boolean {
  const action = retryActionFor(code);
  return code === 'DEADLINE' || code === 'UNREACHABLE' || action === 'elsewhere' || action === 'again';
}

/** Truncates the host name and makes it printable, because the report must never prevent a session. */
function toReportable({ host, pid }: ProcessIdentity): ProcessIdentity {
  const characters = [...host.slice(0, SESSION_SERVICE.limits.host_length_max.value)];
  return { host: characters.map((character) => (isPrintable(character) ? character : '?')).join(''), pid };
}

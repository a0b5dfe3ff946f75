/** The session of a client. The first command that needs it opens it, and keepalives to the leader of `c` renew it. The clock tells when it may have ended. */
import { CallbackTimer, type TimerHeap } from '../../alarms.js';
import { discountClockDrift } from '../../clock.js';
import { encode } from '../../codec.js';
import type { Timer } from '../../env.js';
import { encodeEnvelope } from '../../envelope.js';
import { ConcordError, type ErrorCode } from '../../errors.js';
import { COORDINATION_GROUP } from '../../groups.js';
import type { MessageOf } from '../../messages.js';
import { OPERATIONS } from '../../operations.js';
import { type Queries, Query } from './ask.js';
import type { KeepaliveThread } from './deputy/deputy.js';
import { KeepaliveBridge } from './deputy/kept-session.js';
import type { HopTracer } from './hops.js';
import { decodeReply, retryActionFor } from './treatment.js';
import type { SessionInfo } from './types.js';

/** Keepalives within one TTL. */
const KEEPALIVES_PER_TTL = 3;
/** Time for one attempt to open a session, ms. While a session is needed another attempt follows. */
const OPEN_TIMEOUT_MS = 5000;
/** How long commands are held back, ms, while the cluster is asked whether the session has ended. */
const EXPIRY_CHECK_TIMEOUT_MS = 500;

/** How a session is opened. */
export interface SessionSettings {
  readonly clientId: string;
  readonly ttl_ms: number;
  readonly follow: boolean;
  /** What the session is for, where that matters to the cluster. */
  readonly purpose?: string;
}

/** What a session tells whoever watches it. Each watcher has the methods that it needs. */
export interface SessionWatcher {
  /** Something of this watcher waits for a session. */
  needsSession?(): boolean;
  onSessionOpened?(session: number): void;
  /** The cluster refuses to open a session: what waits for one fails with this error. */
  onSessionRejected?(error: ConcordError): void;
  /** By the clock of this process the cluster may have ended the session. */
  onSessionSuspended?(): void;
  /** The session is out of danger: the cluster keeps it for a while longer. */
  onSessionRenewed?(): void;
  /** Commands may go out again. */
  onSessionReady?(): void;
  /** The session has ended, whoever said so. */
  onSessionLost?(session: number): void;
}

/** The session of a client. After the end of one, the same object stands for the next. */
export class Session {
  readonly queries: Queries;
  readonly follow: boolean;
  readonly keepaliveBridge: KeepaliveBridge;
  readonly #settings: SessionSettings;
  readonly #timers: TimerHeap;
  readonly #watchers: SessionWatcher[] = [];
  readonly #keepaliveTimer = new CallbackTimer(() => this.#onKeepaliveTimer());
  /** Rings when the session may have ended. It does not wait until input is read: locks have to be given up at this moment. */
  #leaseTimer: Timer | undefined;
  #id = 0;
  /** Until this time, by the clock of this process, the cluster cannot have ended the session. */
  #leaseEnd_ms = 0;
  #state: SessionInfo['state'] = 'none';
  /** Whether the cluster has been asked if the session has ended, since it came in danger. */
  #expiryCheck: 'none' | 'asked' | 'unanswered' = 'none';

  /** `deputy`: renews the session while the event loop is busy. */
  constructor(queries: Queries, settings: SessionSettings, keepaliveThread?: KeepaliveThread) {
    this.queries = queries;
    this.follow = settings.follow;
    this.keepaliveBridge = new KeepaliveBridge(keepaliveThread, queries, settings.ttl_ms);
    this.#settings = settings;
    this.#timers = queries.timers;
  }

  /** Watchers are told in the order in which they came. */
  watch(watcher: SessionWatcher): void {
    this.#watchers.push(watcher);
  }

  /** True for a session that this client does not know to have ended. */
  get isOpen(): boolean {
    return this.#state === 'open' || this.#state === 'suspended';
  }

  get #isNeeded(): boolean {
    return this.#watchers.some((watcher) => watcher.needsSession?.() === true);
  }

  get info(): SessionInfo {
    return { id: this.#id, state: this.#isLeaseOverdue ? 'suspended' : this.#state };
  }

  /** Remaining time in which the cluster cannot let the session expire, ms. Negative once that time has passed. */
  get leaseRemaining_ms(): number {
    return Math.max(this.#leaseEnd_ms, this.#threadLeaseEnd_ms) - this.#timers.now();
  }

  /** True while the cluster cannot have ended the session. `now_ms`: the present time, if the caller knows it. */
  hasValidLease(now_ms = this.#timers.now()): boolean {
    if (this.#state === 'open' && now_ms >= this.#leaseEnd_ms) this.#onLeaseEnd(now_ms);
    return this.#state === 'open';
  }

  /**
   * True when commands may go out. Once the session may have ended, the cluster is asked first, so that nothing is sent in vain. Where nobody can be asked,
   * commands go out all the same: queues need no leader of `c`.
   */
  canSend(now_ms?: number): boolean {
    if (this.hasValidLease(now_ms) || this.#expiryCheck === 'unanswered') return true;
    if (this.#expiryCheck === 'asked') return false;
    if (this.queries.links.leaderLink(COORDINATION_GROUP) === undefined) return true;
    this.#expiryCheck = 'asked';
    this.#sendKeepalive(EXPIRY_CHECK_TIMEOUT_MS, () => {
      if (this.#expiryCheck !== 'asked') return;
      this.#expiryCheck = 'unanswered';
      for (const watcher of this.#watchers) watcher.onSessionReady?.();
    });
    return false;
  }

  /** Opens a session unless there is one, or one is being opened. `hops`: of the call that needs it. */
  ensureOpen(tracer?: HopTracer): void {
    if (this.#state !== 'none' && this.#state !== 'ended') return;
    this.#state = 'opening';
    this.#open(tracer);
  }

  /** The cluster says that `session` has ended. Does nothing when that is an earlier session. */
  markEnded(session: number): void {
    if (session !== this.#id || (this.#state !== 'open' && this.#state !== 'suspended')) return;
    this.#state = 'ended';
    this.stopRenewing();
    for (const watcher of this.#watchers) watcher.onSessionLost?.(session);
    if (this.#isNeeded) this.ensureOpen();
  }

  /** Ends the session for this client. No other follows. */
  close(): void {
    this.stopRenewing();
    if (this.#state !== 'none') this.#state = 'ended';
  }

  /** Renews the session no longer. */
  stopRenewing(): void {
    this.#timers.clear(this.#keepaliveTimer);
    this.#leaseTimer?.cancel();
    this.keepaliveBridge.endSession();
  }

  /** The cluster may have ended the session, and no timer has told so yet: timers may be late, above all in a process that slept. */
  get #isLeaseOverdue(): boolean {
    return this.#state === 'open' && this.#timers.now() >= Math.max(this.#leaseEnd_ms, this.#threadLeaseEnd_ms);
  }

  /** As `#sureUntil_ms`, but by the keepalives of the deputy. */
  get #threadLeaseEnd_ms(): number {
    return this.keepaliveBridge.threadRenewed_ms + this.#leaseDuration_ms;
  }

  /** How long the session is sure after a keepalive was sent. The leader counts from its arrival. */
  get #leaseDuration_ms(): number {
    return discountClockDrift(this.#settings.ttl_ms);
  }

  /** If an answer is lost a second session may be opened. The first one expires. */
  #open(tracer?: HopTracer): void {
    const { clientId, ttl_ms, follow, purpose: name = '' } = this.#settings;
    const body = encode([clientId, ttl_ms]);
    const operation = OPERATIONS['session.open'].number;
    const principal = this.queries.links.identity?.user ?? '';
    const header = { group: COORDINATION_GROUP, session: 0, lane: 0, confirmed: 0, name, fence: '', principal };
    new Query(
      this.queries,
      {
        node: '',
        group: COORDINATION_GROUP,
        needsLeader: true,
        follow,
        hasEffect: false,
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
    this.#expiryCheck = 'none';
    this.keepaliveBridge.beginSession(session, sent_ms);
    this.#extendLease(sent_ms);
    this.#timers.set(this.#keepaliveTimer, this.#settings.ttl_ms / KEEPALIVES_PER_TTL);
    for (const watcher of this.#watchers) watcher.onSessionOpened?.(session);
  }

  #onOpenFailed(error: ConcordError): void {
    if (!this.follow || !isTransient(error.code)) {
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

  /** Sends a keepalive, to each new leader of `c` too, until it is time for the next one. */
  #onKeepaliveTimer(): void {
    const interval_ms = this.#settings.ttl_ms / KEEPALIVES_PER_TTL;
    this.#timers.set(this.#keepaliveTimer, interval_ms);
    this.#sendKeepalive(interval_ms, () => {});
  }

  /** Asks the leader of `c` to keep the session for another TTL. `unsure` is called if the session is still in danger afterwards. */
  #sendKeepalive(timeout_ms: number, onUnconfirmed: () => void): void {
    const session = this.#id;
    new Query(
      this.queries,
      {
        node: '',
        group: COORDINATION_GROUP,
        needsLeader: true,
        follow: true,
        hasEffect: false,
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
    this.#leaseEnd_ms = Math.max(this.#leaseEnd_ms, sent_ms + this.#leaseDuration_ms);
    if (this.#leaseEnd_ms <= now_ms) return;
    const wasSuspended = this.#state === 'suspended';
    this.#state = 'open';
    this.#setLeaseTimer(now_ms);
    if (!wasSuspended) return;
    this.#expiryCheck = 'none';
    for (const watcher of this.#watchers) watcher.onSessionRenewed?.();
    for (const watcher of this.#watchers) watcher.onSessionReady?.();
  }

  #setLeaseTimer(now_ms: number): void {
    this.#leaseTimer?.cancel();
    const remaining_ms = this.#leaseEnd_ms - now_ms;
    this.#leaseTimer = this.#timers.setStrict(remaining_ms, () => this.#onLeaseEnd(this.#timers.now()));
  }

  /** This loop has not renewed the session in time. The deputy may have. */
  #onLeaseEnd(now_ms: number): void {
    this.#leaseEnd_ms = Math.max(this.#leaseEnd_ms, this.#threadLeaseEnd_ms);
    if (this.#leaseEnd_ms > now_ms) this.#setLeaseTimer(now_ms);
    else this.#suspend();
  }

  #suspend(): void {
    this.#state = 'suspended';
    this.#expiryCheck = 'none';
    this.#leaseTimer?.cancel();
    for (const watcher of this.#watchers) watcher.onSessionSuspended?.();
  }
}

/** True when another attempt may open a session. Calls that wait for it have deadlines of their own. */
function isTransient(code: ErrorCode): boolean {
  const action = retryActionFor(code);
  return code === 'DEADLINE' || code === 'UNREACHABLE' || action === 'elsewhere' || action === 'again';
}

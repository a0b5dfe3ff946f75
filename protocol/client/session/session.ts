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
import { Ask, type Questions } from './ask.js';
import type { Deputy } from './deputy/deputy.js';
import { KeptSession } from './deputy/kept-session.js';
import type { Hops } from './hops.js';
import { readReply, treatmentOf } from './treatment.js';
import type { SessionInfo } from './types.js';

/** Keepalives within one TTL. */
const KEEPALIVES = 3;
/** Time for one attempt to open a session, ms. While a session is needed another attempt follows. */
const OPEN_MS = 5000;
/** How long commands are held back, ms, while the cluster is asked whether the session has ended. */
const CHECK_MS = 500;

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
  sessionOpened?(session: number): void;
  /** The cluster refuses to open a session: what waits for one fails with this error. */
  sessionRefused?(error: ConcordError): void;
  /** By the clock of this process the cluster may have ended the session. */
  sessionInDanger?(): void;
  /** The session is out of danger: the cluster keeps it for a while longer. */
  sessionRenewed?(): void;
  /** Commands may go out again. */
  sessionReady?(): void;
  /** The session has ended, whoever said so. */
  sessionLost?(session: number): void;
}

/** The session of a client. After the end of one, the same object stands for the next. */
export class Session {
  readonly questions: Questions;
  readonly follow: boolean;
  readonly kept: KeptSession;
  readonly #settings: SessionSettings;
  readonly #alarms: TimerHeap;
  readonly #watchers: SessionWatcher[] = [];
  readonly #keepalive = new CallbackTimer(() => this.#keepAlive());
  /** Rings when the session may have ended. It does not wait until input is read: locks have to be given up at this moment. */
  #danger: Timer | undefined;
  #id = 0;
  /** Until this time, by the clock of this process, the cluster cannot have ended the session. */
  #sureUntil_ms = 0;
  #state: SessionInfo['state'] = 'none';
  /** Whether the cluster has been asked if the session has ended, since it came in danger. */
  #check: 'none' | 'asked' | 'unanswered' = 'none';

  /** `deputy`: renews the session while the event loop is busy. */
  constructor(questions: Questions, settings: SessionSettings, deputy?: Deputy) {
    this.questions = questions;
    this.follow = settings.follow;
    this.kept = new KeptSession(deputy, questions, settings.ttl_ms);
    this.#settings = settings;
    this.#alarms = questions.alarms;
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
    return { id: this.#id, state: this.#overdue ? 'suspended' : this.#state };
  }

  /** Remaining time in which the cluster cannot let the session expire, ms. Negative once that time has passed. */
  get sureFor_ms(): number {
    return Math.max(this.#sureUntil_ms, this.#keptUntil_ms) - this.#alarms.now();
  }

  /** True while the cluster cannot have ended the session. `now_ms`: the present time, if the caller knows it. */
  sure(now_ms = this.#alarms.now()): boolean {
    if (this.#state === 'open' && now_ms >= this.#sureUntil_ms) this.#runOut(now_ms);
    return this.#state === 'open';
  }

  /**
   * True when commands may go out. Once the session may have ended, the cluster is asked first, so that nothing is sent in vain. Where nobody can be asked,
   * commands go out all the same: queues need no leader of `c`.
   */
  ready(now_ms?: number): boolean {
    if (this.sure(now_ms) || this.#check === 'unanswered') return true;
    if (this.#check === 'asked') return false;
    if (this.questions.links.leaderLink(COORDINATION_GROUP) === undefined) return true;
    this.#check = 'asked';
    this.#ask(CHECK_MS, () => {
      if (this.#check !== 'asked') return;
      this.#check = 'unanswered';
      for (const watcher of this.#watchers) watcher.sessionReady?.();
    });
    return false;
  }

  /** Opens a session unless there is one, or one is being opened. `hops`: of the call that needs it. */
  ensure(hops?: Hops): void {
    if (this.#state !== 'none' && this.#state !== 'ended') return;
    this.#state = 'opening';
    this.#open(hops);
  }

  /** The cluster says that `session` has ended. Does nothing when that is an earlier session. */
  ended(session: number): void {
    if (session !== this.#id || (this.#state !== 'open' && this.#state !== 'suspended')) return;
    this.#state = 'ended';
    this.stop();
    for (const watcher of this.#watchers) watcher.sessionLost?.(session);
    if (this.#isNeeded) this.ensure();
  }

  /** Ends the session for this client. No other follows. */
  close(): void {
    this.stop();
    if (this.#state !== 'none') this.#state = 'ended';
  }

  /** Renews the session no longer. */
  stop(): void {
    this.#alarms.clear(this.#keepalive);
    this.#danger?.cancel();
    this.kept.end();
  }

  /** The cluster may have ended the session, and no timer has told so yet: timers may be late, above all in a process that slept. */
  get #overdue(): boolean {
    return this.#state === 'open' && this.#alarms.now() >= Math.max(this.#sureUntil_ms, this.#keptUntil_ms);
  }

  /** As `#sureUntil_ms`, but by the keepalives of the deputy. */
  get #keptUntil_ms(): number {
    return this.kept.renewed_ms + this.#sure_ms;
  }

  /** How long the session is sure after a keepalive was sent. The leader counts from its arrival. */
  get #sure_ms(): number {
    return discountClockDrift(this.#settings.ttl_ms);
  }

  /** If an answer is lost a second session may be opened. The first one expires. */
  #open(hops?: Hops): void {
    const { clientId, ttl_ms, follow, purpose: name = '' } = this.#settings;
    const body = encode([clientId, ttl_ms]);
    const operation = OPERATIONS['session.open'].number;
    const principal = this.questions.links.identity?.user ?? '';
    const place = { group: COORDINATION_GROUP, session: 0, lane: 0, confirmed: 0, name, fence: '', principal };
    new Ask(
      this.questions,
      {
        node: '',
        group: COORDINATION_GROUP,
        leader: true,
        follow,
        effect: false,
        message: (correlation, deadline_ms) => ({
          kind: 'command',
          correlation,
          envelope: encodeEnvelope({ ...place, deadline_ms, operation, body }),
        }),
        answered: (answer, link, sent_ms) => this.#opened(answer, link.node, sent_ms),
        failed: (error) => this.#notOpened(error),
        hops,
      },
      OPEN_MS,
    );
  }

  #opened(answer: MessageOf<'reply'> | MessageOf<'answer'>, node: string, sent_ms: number): void {
    const session = answer.kind === 'reply' ? readReply(answer, node) : undefined;
    if (typeof session !== 'number') {
      this.#refused(
        session instanceof ConcordError
          ? session
          : new ConcordError('INTERNAL', `node ${node} opened a session but returned no session id`),
      );
      return;
    }
    this.#id = session;
    this.#sureUntil_ms = 0;
    this.#state = 'suspended';
    this.#check = 'none';
    this.kept.begin(session, sent_ms);
    this.#renewed(sent_ms);
    this.#alarms.set(this.#keepalive, this.#settings.ttl_ms / KEEPALIVES);
    for (const watcher of this.#watchers) watcher.sessionOpened?.(session);
  }

  #notOpened(error: ConcordError): void {
    if (!this.follow || !isPassing(error.code)) {
      this.#refused(error);
      return;
    }
    if (this.#isNeeded) this.#open();
    else this.#state = 'none';
  }

  #refused(error: ConcordError): void {
    this.#state = 'none';
    for (const watcher of this.#watchers) watcher.sessionRefused?.(error);
  }

  /** Sends a keepalive, to each new leader of `c` too, until it is time for the next one. */
  #keepAlive(): void {
    const round_ms = this.#settings.ttl_ms / KEEPALIVES;
    this.#alarms.set(this.#keepalive, round_ms);
    this.#ask(round_ms, () => {});
  }

  /** Asks the leader of `c` to keep the session for another TTL. `unsure` is called if the session is still in danger afterwards. */
  #ask(timeout_ms: number, unsure: () => void): void {
    const session = this.#id;
    new Ask(
      this.questions,
      {
        node: '',
        group: COORDINATION_GROUP,
        leader: true,
        follow: true,
        effect: false,
        message: (correlation) => ({ kind: 'keepalive', correlation, session }),
        answered: (answer, _link, sent_ms) => {
          if (session === this.#id && answer.kind === 'answer' && answer.value === true) {
            this.kept.renewed(sent_ms);
            this.#renewed(sent_ms);
          }
          if (this.#state === 'suspended') unsure();
        },
        failed: (error) => {
          if (error.code === 'SESSION_EXPIRED') this.ended(session);
          else unsure();
        },
      },
      timeout_ms,
    );
  }

  #renewed(sent_ms: number): void {
    if (this.#state !== 'open' && this.#state !== 'suspended') return;
    const now_ms = this.#alarms.now();
    this.#sureUntil_ms = Math.max(this.#sureUntil_ms, sent_ms + this.#sure_ms);
    if (this.#sureUntil_ms <= now_ms) return;
    const wasInDanger = this.#state === 'suspended';
    this.#state = 'open';
    this.#guard(now_ms);
    if (!wasInDanger) return;
    this.#check = 'none';
    for (const watcher of this.#watchers) watcher.sessionRenewed?.();
    for (const watcher of this.#watchers) watcher.sessionReady?.();
  }

  #guard(now_ms: number): void {
    this.#danger?.cancel();
    const left_ms = this.#sureUntil_ms - now_ms;
    this.#danger = this.#alarms.setStrict(left_ms, () => this.#runOut(this.#alarms.now()));
  }

  /** This loop has not renewed the session in time. The deputy may have. */
  #runOut(now_ms: number): void {
    this.#sureUntil_ms = Math.max(this.#sureUntil_ms, this.#keptUntil_ms);
    if (this.#sureUntil_ms > now_ms) this.#guard(now_ms);
    else this.#suspend();
  }

  #suspend(): void {
    this.#state = 'suspended';
    this.#check = 'none';
    this.#danger?.cancel();
    for (const watcher of this.#watchers) watcher.sessionInDanger?.();
  }
}

/** True when another attempt may open a session. Calls that wait for it have deadlines of their own. */
function isPassing(code: ErrorCode): boolean {
  const treatment = treatmentOf(code);
  return code === 'DEADLINE' || code === 'UNREACHABLE' || treatment === 'elsewhere' || treatment === 'again';
}

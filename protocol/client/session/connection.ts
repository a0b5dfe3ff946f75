/**
 * The connection of a client to its cluster: links to the nodes, a session, its lanes, and questions. Services (locks, queues, cache, files) hold it.
 * It knows none of them: a service watches it to hear of the session, of the nodes, and of the end.
 */
import { CallbackTimer, type TimerHeap } from '../../alarms.js';
import { encode } from '../../codec.js';
import type { CloseReason } from '../../connection.js';
import type { Env, Random } from '../../env.js';
import { ConcordError, type ErrorCode } from '../../errors.js';
import { COORDINATION_DESTINATION, COORDINATION_GROUP, type Destination } from '../../groups.js';
import { type ArgumentOf, OPERATIONS, type OperationName } from '../../operations.js';
import type { Link, PushMessage } from '../links/link.js';
import type { LinkPool, LinksWatcher } from '../links/links.js';
import { promised, type Terms, termsOf } from './arguments.js';
import { type Question, Questions } from './ask.js';
import { bodyOf } from './body.js';
import type { Manner, Task } from './call.js';
import type { Deputy } from './deputy/deputy.js';
import { rejecter } from './failing.js';
import { Lane } from './lane.js';
import { type Kind, question } from './question.js';
import { same, telling } from './receipts.js';
import { Session, type SessionSettings, type SessionWatcher } from './session.js';
import type { CallOptions, CallResponse } from './types.js';

/** How long `close` waits for answers to what was asked, ms: a group that has lost its leader has the next one by then. */
export const ANSWERS_MS = 3000;
/** How often `close` looks whether questions are answered, ms. */
const LOOK_MS = 5;
/** How long `close` waits until the end of the session is confirmed, ms. */
const CLOSE_MS = 1000;
/** What these operations give to a program is lost with the session. */
const GIVING: ReadonlySet<OperationName> = new Set([
  'queue.take',
  'queue.dequeue',
  'queue.consume',
  'lock.acquire',
  'sem.acquire',
]);
/** A node that refuses a connection for one of these reasons will always refuse it. */
const FATAL: ReadonlySet<ErrorCode> = new Set([
  'VERSION',
  'WRONG_CLUSTER',
  'NOT_ALLOWED',
  'BAD_MESSAGE',
  'BAD_FRAME',
  'TLS_NEEDED',
  'LOGIN_FAILED',
]);

/** Settings of a client, complete. */
export interface Settings extends SessionSettings {
  /** Addresses to begin with. */
  readonly nodes: readonly string[];
  readonly cluster: string;
  /** Time for a call that names none, ms. */
  readonly timeout_ms: number;
}

/** What a service hears of its connection. Each service has the methods that it needs. */
export interface Service extends LinksWatcher, SessionWatcher {
  /** The cluster has removed the user of this client, and has taken back all that the client held. */
  userRemoved?(error: ConcordError): void;
  /** The client closes: what waits for something ends now. `close` waits for the promise. */
  closing?(): void | Promise<void>;
  /** Nothing waits any more. What the cluster has yet to be told is said now. */
  leaving?(): void;
  /** The session is over, and no news comes any more. */
  closed?(): void;
}

export class ClusterConnection implements LinksWatcher, SessionWatcher {
  readonly settings: Settings;
  readonly env: Env;
  readonly questions: Questions;
  readonly alarms: TimerHeap;
  readonly random: Random;
  readonly links: LinkPool;
  readonly session: Session;
  readonly #lanes = new Map<string, Lane>();
  readonly #services: Service[] = [];
  /** The terms of calls without options. */
  readonly #standard: Terms;
  #connecting: { resolve(): void; reject(error: ConcordError): void } | undefined;
  #closing: Promise<void> | undefined;
  /** The client has closed: not even what has become of messages is told any more. */
  #hasLeft = false;

  /** `deputy`: renews the session while the event loop is busy. */
  constructor(settings: Settings, env: Env, deputy?: Deputy) {
    this.settings = settings;
    this.env = env;
    this.#standard = termsOf({}, settings.timeout_ms);
    this.questions = new Questions(env, settings);
    this.alarms = this.questions.alarms;
    this.random = this.questions.random;
    this.links = this.questions.links;
    this.links.watch(this);
    this.session = new Session(this.questions, settings, deputy);
    this.session.watch(this);
  }

  /** Services are told in the order in which they came, after the lanes. */
  watch(service: Service): void {
    this.links.watch(service);
    this.session.watch(service);
    this.#services.push(service);
  }

  /** Resolves when the first node has welcomed the client, and has told who the members are and how many shards there are. */
  async connect(): Promise<void> {
    const late = new CallbackTimer(() => this.#connecting?.reject(this.#unreachable()), false);
    try {
      await new Promise<void>((resolve) => {
        this.#connecting = { resolve, reject: rejecter(resolve) };
        this.alarms.set(late, this.settings.timeout_ms);
        this.links.start(this.settings.nodes);
      });
    } catch (error) {
      await this.close();
      throw error;
    } finally {
      this.#connecting = undefined;
      this.alarms.clear(late);
    }
  }

  /** Runs a command of the coordination group. `take` makes the caller's result of a receipt. */
  run<T, N extends OperationName>(
    name: N,
    argument: ArgumentOf<N>,
    options: CallOptions | undefined,
    take: (receipt: CallResponse) => T,
    manner?: Manner,
  ): Promise<T> {
    return this.runAt(COORDINATION_DESTINATION, name, argument, options, take, manner);
  }

  /** Runs an operation in the lane of its group: a command, or a read that has to go through the log. */
  runAt<T, N extends OperationName>(
    place: Destination,
    name: N,
    argument: ArgumentOf<N>,
    options: CallOptions | undefined,
    take: (receipt: CallResponse) => T,
    manner?: Manner,
    form: 'command' | 'read' = 'command',
  ): Promise<T> {
    return promised(() => {
      const terms = this.check(options, manner?.lasting);
      const body = bodyOf(name, form, argument);
      if (GIVING.has(name)) this.session.kept.need();
      // Field by field: V8 builds an object with a spread in its middle the slow way.
      const task: Task = {
        operation: OPERATIONS[name].number,
        name: place.name,
        body,
        fence: terms.fence,
        late: manner?.late,
        steadfast: manner?.steadfast,
        prompt: manner?.prompt,
        lasting: manner?.lasting,
        onReceipt: terms.onReceipt,
        take,
        hops: terms.hops,
      };
      return this.lane(place.group).submit(task, terms) as Promise<T>;
    });
  }

  /** Answers a read, which changes nothing. */
  askAt<T, N extends OperationName>(
    place: Destination,
    name: N,
    argument: ArgumentOf<N>,
    options: CallOptions | undefined,
    take: (receipt: CallResponse) => T,
  ): Promise<T> {
    // A group promises to refuse older tokens from now on, and only an entry of the log can promise that.
    if (options?.fence !== undefined) return this.runAt(place, name, argument, options, take, undefined, 'read');
    return promised(() => {
      const terms = this.check(options);
      const body = bodyOf(name, 'read', argument);
      const operation = OPERATIONS[name].number;
      const kind = { effect: false, answers: 'reply', group: place.group } as const;
      const message: Question['message'] = (correlation, deadline_ms) => ({
        kind: 'read',
        correlation,
        deadline_ms,
        group: place.group,
        name: place.name,
        fence: '',
        operation,
        body,
      });
      return this.ask(terms, kind, message, take);
    });
  }

  /** Puts a question to one node at a time. `take` makes the caller's result of a receipt. */
  ask<T>(terms: Terms, kind: Kind, message: Question['message'], take: (receipt: CallResponse) => T): Promise<T> {
    return question(this.questions, terms, kind, this.settings.follow, message).then(telling(terms, take));
  }

  /**
   * Checks what every call has in common, before anything is registered. `isSaying`: the call tells what has become of something that this client was
   * given. That is allowed until the client has left. @throws ConcordError
   */
  check(options: CallOptions | null | undefined, isSaying = false): Terms {
    if (this.#hasLeft || (this.#closing !== undefined && !isSaying))
      throw new ConcordError('CLOSED', 'the client is closed', { definite: true });
    if (options === undefined || options === null) return this.#standard;
    const terms = termsOf(options, this.settings.timeout_ms);
    if (terms.node !== '' && !this.links.isMember(terms.node))
      throw new ConcordError('UNKNOWN_NODE', `unknown node ${terms.node}`);
    return terms;
  }

  /** The lane of `group`, for commands of the library itself. */
  lane(group: string): Lane {
    let lane = this.#lanes.get(group);
    if (lane === undefined) {
      lane = new Lane(group, this.session);
      this.#lanes.set(group, lane);
      if (this.session.isOpen) lane.begin(this.session.info.id);
    }
    return lane;
  }

  /** Ends a session: the present one, or one that a former process has left. */
  closeSession(session: number, timeout_ms: number, done: () => void): void {
    const operation = OPERATIONS['session.close'].number;
    const task: Task = { operation, name: '', body: encode([session]), fence: '', take: same };
    this.lane(COORDINATION_GROUP).submitOwn(task, timeout_ms, done);
  }

  /**
   * Leaves nothing half done. What waits for something ends at once. What this client has in hand goes back, and all that was decided is answered, if the
   * answers come in time. Then the session ends, if its group can be reached, and everything else.
   */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  /** Every call and every question ends: nobody will answer it. */
  abandon(why: string): void {
    for (const lane of this.#lanes.values()) lane.end('CLOSED', why);
    this.questions.abandon();
  }

  needsSession(): boolean {
    for (const lane of this.#lanes.values()) if (lane.waiting > 0) return true;
    return false;
  }

  sessionOpened(session: number): void {
    for (const lane of this.#lanes.values()) lane.begin(session);
  }

  sessionRefused(error: ConcordError): void {
    for (const lane of this.#lanes.values()) lane.refuseWaiting(error);
  }

  sessionReady(): void {
    for (const lane of this.#lanes.values()) lane.wake();
  }

  sessionLost(session: number): void {
    for (const lane of this.#lanes.values()) lane.expire(`session ${session} has ended`);
  }

  onLinkDown(_link: Link, _wasUp: boolean, reason: CloseReason): void {
    // The removal of a user has ended their sessions, and this client can no longer log in to learn that.
    // A session's id is its index in the log of `c`. A later one belongs to a user who was created again.
    if (reason.error?.code === 'LOGIN_FAILED' && this.session.info.id <= Number(reason.error.details['removedAt'])) {
      this.session.ended(this.session.info.id);
      for (const service of this.#services) service.userRemoved?.(reason.error);
    }
    const failures = this.links.all.map((one) => one.failure?.error?.code);
    if (failures.every((code) => code !== undefined && FATAL.has(code)))
      this.#connecting?.reject(reason.error ?? new ConcordError('UNREACHABLE', reason.message));
  }

  onPush(link: Link, news: PushMessage): void {
    if (news.kind === 'outcome') this.#lanes.get(news.group)?.outcome(news, link);
    else if (news.kind === 'leaders' && this.links.shards > 0) this.#connecting?.resolve();
  }

  onLinksChanged(): void {
    for (const lane of this.#lanes.values()) lane.wake();
  }

  onLeaderChanged(group: string): void {
    for (const ask of [...this.questions.underWay]) if (ask.concerns(group)) ask.wake();
    this.#lanes.get(group)?.wake();
  }

  async #close(): Promise<void> {
    const closed = this.#services.map((service) => service.closing?.());
    for (const lane of this.#lanes.values()) lane.stopAsking('CLOSED');
    for (const ask of [...this.questions.underWay]) if (ask.isRead) ask.abandon('CLOSED');
    for (const service of this.#services) service.leaving?.();
    await this.#answers();
    // A session that cannot be closed expires.
    if (this.session.isOpen && this.links.leaderLink(COORDINATION_GROUP) !== undefined)
      await new Promise<void>((resolve) => this.closeSession(this.session.info.id, CLOSE_MS, resolve));
    this.#hasLeft = true;
    this.session.close();
    this.abandon('the client was closed');
    await Promise.all(closed);
    for (const service of this.#services) service.closed?.();
    this.questions.stop();
  }

  /** Resolves when all that was asked is answered, or when no answer has come for too long. Also confirms what callers have received: it is theirs. */
  async #answers(): Promise<void> {
    await new Promise<void>((resolve) => {
      const late = new CallbackTimer(resolve);
      this.alarms.set(late, ANSWERS_MS);
      const asked = new Promise<void>((answered) => {
        const look = new CallbackTimer(() => {
          if ([...this.questions.underWay].some(({ hasEffect }) => hasEffect)) this.alarms.set(look, LOOK_MS);
          else answered();
        });
        look.fire();
      });
      void Promise.all([asked, ...[...this.#lanes.values()].map((lane) => lane.settled())]).then(() => {
        this.alarms.clear(late);
        resolve();
      });
    });
  }

  #unreachable(): ConcordError {
    const { nodes, timeout_ms } = this.settings;
    const { text, details } = this.links.unreachableReason;
    const whom = text === '' ? nodes.join(', ') : 'any node';
    return new ConcordError('UNREACHABLE', `no response from ${whom} within ${timeout_ms} ms${text}`, { details });
  }
}

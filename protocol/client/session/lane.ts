/**
 * The lane of a session in one group: what becomes of each command that the pipeline sends, and what the caller is told. A command that is sent again keeps
 * its number, and the group answers a repeated number from its record. So each command runs once or not at all, whatever happens on the way.
 */
import type { TimerHeap } from '../../alarms.js';
import { ConcordError, type ErrorCode } from '../../errors.js';
import { COORDINATION_GROUP } from '../../groups.js';
import type { MessageOf } from '../../messages.js';
import { hashedPart } from '../../shards.js';
import type { Link, NodeResponse } from '../links/link.js';
import type { LinkPool } from '../links/links.js';
import { cancelled } from './abort.js';
import type { Terms } from './arguments.js';
import { Arrivals } from './arrivals.js';
import { Call, type GivenUp, type Keeper, type Task } from './call.js';
import { endingOf, lentTo, toldOf } from './ending.js';
import type { Hops } from './hops.js';
import { Pipeline } from './pipeline.js';
import type { Session } from './session.js';
import { failureError, isPermanent, leavesNumber, readReply, treatmentOf } from './treatment.js';
import type { CallResponse } from './types.js';

/** Commands that are pending in one lane. */
const PENDING_MAX = 16_384;

/** A lane. It lives as long as the client; each session starts its numbers anew. */
export class Lane implements Keeper {
  readonly group: string;
  readonly #session: Session;
  readonly #links: LinkPool;
  readonly #alarms: TimerHeap;
  readonly #pipeline: Pipeline;
  readonly #arrivals: Arrivals;
  /** The group has been told that every number up to this one is answered. */
  #told = 0;
  /** Submits what gathers for one command. */
  #gathered: (() => void) | undefined;
  /** The queue that `#gathered` is for. */
  #gatheredFor = '';
  /** The listeners of `beforeNext`, by the hashed part of their queue's name. */
  readonly #beforeNext = new Map<string, Set<() => void>>();
  /** Calls that were lent a message while nobody could be sure of the session: somebody else may have the message by now. */
  readonly #unsure = new Map<Call, () => void>();

  constructor(group: string, session: Session) {
    this.group = group;
    this.#session = session;
    this.#links = session.questions.links;
    this.#alarms = session.questions.alarms;
    this.#pipeline = new Pipeline(group, session, (call, error) => this.#refuse(call, error));
    this.#arrivals = new Arrivals(this.#alarms, {
      submit: (task, ended) => this.submitOwn(task, Number.POSITIVE_INFINITY, ended),
      covered: (number) => (number <= this.#told ? 'yes' : this.#pipeline.window.isEmpty ? 'no' : 'soon'),
    });
  }

  /** How many calls have not been sent. While no session is open these are all calls. */
  get waiting(): number {
    return this.#pipeline.waiting.size;
  }

  /**
   * Runs `task` exactly once, after all tasks that were submitted before. Rejects with OVERLOADED when too many wait. Steadfast tasks are always taken:
   * services bound how many there are.
   */
  submit(task: Task, { timeout_ms, signal, node }: Terms): Promise<unknown> {
    this.#submitGathered();
    this.#announce(task.name);
    const mayRefuse = task.steadfast !== true;
    if (mayRefuse && signal?.aborted === true)
      return Promise.reject(cancelled('the call was cancelled before it was sent'));
    if (mayRefuse && (this.#pipeline.waiting.full(task.body.length) || this.#pipeline.pending.size >= PENDING_MAX))
      return Promise.reject(
        new ConcordError('OVERLOADED', `this client has too many pending commands for Raft group ${this.group}`),
      );
    const call = this.#add(task, timeout_ms, { node, internal: false });
    const promise = call.promise(signal);
    this.#go(task.hops);
    return promise;
  }

  /** Several calls of a program are to be one command. `submit` is called once the program waits for something, or before the next command of this lane. */
  gather(queue: string, submit: () => void): void {
    this.#submitGathered();
    this.#announce(queue);
    this.#gathered = submit;
    this.#gatheredFor = queue;
    queueMicrotask(() => this.#submitGathered());
  }

  /**
   * Reserves the present position in the order of a queue's commands: calls `listener` once, before the next command to
   * that queue or to one with the same part in braces. Returns a function that cancels the reservation.
   */
  beforeNext(queue: string, listener: () => void): () => void {
    const part = hashedPart(queue);
    if (this.#gathered !== undefined && hashedPart(this.#gatheredFor) === part) this.#submitGathered();
    const listeners = this.#beforeNext.get(part) ?? new Set();
    this.#beforeNext.set(part, listeners.add(listener));
    return () => {
      if (listeners.delete(listener) && listeners.size === 0) this.#beforeNext.delete(part);
    };
  }

  #announce(queue: string): void {
    if (this.#beforeNext.size === 0) return;
    const part = hashedPart(queue);
    const listeners = this.#beforeNext.get(part);
    if (listeners === undefined) return;
    this.#beforeNext.delete(part);
    const due = [...listeners];
    listeners.clear();
    for (const listener of due) listener();
  }

  #submitGathered(): void {
    const submit = this.#gathered;
    this.#gathered = undefined;
    submit?.();
  }

  /** Runs a task of the library itself, which follows redirects whatever the program chose. `ended` hears whether it was executed. */
  submitOwn(task: Task, timeout_ms: number, ended: (executed: boolean, error?: ConcordError) => void): void {
    const call = this.#add(task, timeout_ms, { node: '', internal: true });
    call.tell(
      () => ended(true),
      // No code of the program runs in such a task, so nothing else can be thrown.
      (error) => ended(false, error as ConcordError),
    );
    this.#go();
  }

  /** A session is open: sends the calls that wait. */
  begin(session: number): void {
    this.#pipeline.session = session;
    this.wake();
  }

  /**
   * The session has ended. Calls that have surely not run go on in the next session, in their order, unless a call before them may have run. All other
   * calls fail.
   */
  expire(message: string): void {
    const numbered = this.#pipeline.window.clear();
    const waiting = this.#pipeline.waiting.clear();
    const isOpen = numbered.some((call) => !call.settled && !call.internal && !call.never);
    const staying = new Set(
      [...numbered, ...waiting].filter((call) => call.lasting || (!isOpen && call.mayChangeSession)),
    );
    this.#fail(
      [...numbered, ...waiting].filter((call) => !staying.has(call)),
      'SESSION_EXPIRED',
      message,
    );
    for (const call of staying) {
      call.renew();
      this.#pipeline.waiting.push(call);
    }
  }

  /** No session follows: every call fails. The errors are definite where the command has surely not run. */
  end(code: ErrorCode, message: string): void {
    this.#fail([...this.#pipeline.waiting.clear(), ...this.#pipeline.window.clear()], code, message);
  }

  /** These calls fail, and all pending ones. The lane begins anew. */
  #fail(some: readonly Call[], code: ErrorCode, message: string): void {
    const calls = [...some, ...this.#pipeline.pending.values()];
    this.#pipeline.reset();
    this.#arrivals.clear();
    this.#unsure.clear();
    this.#told = 0;
    for (const call of calls) {
      call.reject(new ConcordError(code, toldOf(call, message), { definite: call.never, details: lentTo(call) }));
      if (call.correlation !== 0) call.link?.forget(call.correlation);
      call.correlation = 0;
      this.#alarms.clear(call);
      call.finish();
    }
  }

  /** The cluster refuses to open a session: calls that wait for one fail. */
  refuseWaiting(error: ConcordError): void {
    for (const call of this.#pipeline.waiting.clear()) {
      this.#alarms.clear(call);
      call.reject(error);
      call.finish();
    }
  }

  /** Gives up every call that waits in a line of the cluster, or that would give its caller something. The others go on until they are answered. */
  stopAsking(why: GivenUp): void {
    this.#submitGathered();
    const { waiting, window, pending } = this.#pipeline;
    const numbered = Array.from({ length: window.next - window.first }, (_, i) => window.at(window.first + i));
    for (const call of [...waiting.all(), ...numbered, ...pending.values()])
      if (call !== undefined && (call.returns || call.stage === 'pending')) this.abandon(call, why);
  }

  /** Ends a pause after refusals: what they were about may be over. */
  hurry(): void {
    this.#pipeline.route.stop();
    this.#pipeline.pump();
  }

  /** A leader, a link or the session may have changed. */
  wake(): void {
    if (this.#unsure.size > 0 && this.#session.sure()) for (const tell of [...this.#unsure.values()]) tell();
    this.#pipeline.wake();
  }

  /** The outcome of a pending command, for the first time or again. */
  outcome(outcome: MessageOf<'outcome'>, link: Link): void {
    if (outcome.session !== this.#pipeline.session) return;
    const call = this.#pipeline.pending.get(outcome.lane) ?? this.#pipeline.window.at(outcome.lane);
    if (call === undefined) {
      if (outcome.lane < this.#pipeline.window.next) this.#arrivals.add(outcome.lane);
      return;
    }
    // The `lane.void` that is on its way gives back the message.
    if (call.void && call.borrows && outcome.ok) return;
    this.#pipeline.withdraw(call);
    call.doubt = true;
    call.hops?.ended(call.hop, outcome);
    this.#executed(call, outcome, link);
    this.#pipeline.pump();
  }

  /** Confirms what callers have received. Resolves when the group has answered this and all commands before, or when it cannot be reached. */
  settled(): Promise<void> {
    const { route, session, waiting, window } = this.#pipeline;
    const isAsked = !window.isEmpty || waiting.size > 0;
    const isThere = isAsked ? this.#links.firstAvailable() !== undefined : session > 0 && route.leader !== undefined;
    return isThere ? new Promise((resolve) => this.#arrivals.flush(isAsked, resolve)) : Promise.resolve();
  }

  answered(call: Call, answer: NodeResponse, link: Link): void {
    call.hops?.answered(call.hop, answer);
    this.#pipeline.release(call);
    if (answer.kind === 'reply' || answer.kind === 'pending') this.#told = Math.max(this.#told, call.confirms);
    switch (answer.kind) {
      case 'reply':
        this.#executed(call, answer, link);
        break;
      case 'pending':
        this.#tookItsPlace(call, answer, link);
        break;
      case 'failure':
        this.#failed(call, failureError(answer), link);
        break;
      case 'answer':
        this.lost(call);
        this.#pipeline.route.pause();
        break;
      default:
        answer satisfies never;
    }
    this.#pipeline.pump();
  }

  lost(call: Call): void {
    call.hops?.lost(call.hop);
    call.doubt = true;
    this.#pipeline.release(call);
    this.#pipeline.rewind(call);
  }

  abandon(call: Call, why: GivenUp): void {
    this.#alarms.clear(call);
    this.#unsure.delete(call);
    if (!call.settled) {
      // While no session is open, everything waits for the group that opens sessions.
      const obstacle = this.#links.sendBlockerFor(this.#pipeline.session === 0 ? COORDINATION_GROUP : this.group);
      call.reject(endingOf(call, why, this.#alarms.now() - call.started_ms, obstacle));
    }
    if (call.steadfast && why !== 'CLOSED') return;
    switch (call.stage) {
      case 'waiting':
        this.#pipeline.waiting.drop(call);
        return;
      case 'numbered':
      case 'pending':
        this.#pipeline.giveUp(call);
        break;
      case 'done':
        return;
      default:
        call.stage satisfies never;
    }
    this.#pipeline.pump();
  }

  #add(task: Task, timeout_ms: number, options: { node: string; internal: boolean }): Call {
    const call = new Call(this, task, this.#alarms.now(), options);
    if (timeout_ms !== Number.POSITIVE_INFINITY) this.#alarms.set(call, timeout_ms, call.started_ms);
    this.#pipeline.waiting.push(call);
    return call;
  }

  #go(hops?: Hops): void {
    if (this.#pipeline.session === 0) this.#session.ensure(hops);
    else this.#pipeline.pump();
  }

  /** A reply, or the outcome of a pending command: the command ran, or the state machine refused it. */
  #executed(call: Call, reply: MessageOf<'reply'> | MessageOf<'outcome'>, link: Link): void {
    const { node } = link;
    const { term, index } = reply;
    const value = readReply(reply, node);
    if (value instanceof ConcordError && leavesNumber(value.code)) {
      this.#failed(call, value, link);
      return;
    }
    this.#pipeline.route.passed(link, term);
    // That may have been the first news of a leader, for which all calls are sent again, also this one. An answer to that attempt would come when the call is
    // done, and a refusal would free a number that is used. It leaves no doubt: the group answers it from its record.
    const { doubt } = call;
    this.#pipeline.withdraw(call);
    call.doubt = doubt;
    const borrowed = call.borrows && !(value instanceof ConcordError) && !isNothing(value);
    if (borrowed && call.void) {
      // This answers the command and not the `lane.void` after it, which has yet to give the message back.
      this.#pipeline.rewind(call);
      return;
    }
    const receipt = { value, node, group: this.group, term, index, ms: this.#alarms.now() - call.started_ms };
    if (borrowed) {
      this.#lent(call, receipt);
      return;
    }
    this.#done(call);
    if (!(value instanceof ConcordError)) {
      call.resolve(receipt);
    } else if (value.code === 'VOID' && call.verdict !== undefined) {
      // The number is used up by the `lane.void`: so the command did not run.
      const { code, message, details } = call.verdict;
      call.reject(new ConcordError(code, message, { definite: true, details }));
    } else {
      call.reject(value);
    }
    call.finish();
  }

  /**
   * Gives the caller what is lent, if nobody else can have it. Messages that a program acknowledges are confirmed first: while no confirmation can be sent,
   * they count as not received, and are asked for again. Messages of a dequeue are the caller's for good, so the session has to be sure.
   */
  #lent(call: Call, receipt: CallResponse): void {
    if (call.prompt) {
      if (this.#pipeline.isOpen) this.#handOver(call, receipt);
      else this.#pipeline.rewind(call);
      return;
    }
    if (this.#session.sure()) {
      this.#handOver(call, receipt);
      return;
    }
    call.doubt = true;
    call.unsure ??= call.look(receipt);
    this.#unsure.set(call, () => this.#handOver(call, receipt));
    // Has the cluster asked whether the session lives.
    this.#session.ready();
  }

  /** Gives the caller the message. If the caller does not take it, it goes back. */
  #handOver(call: Call, receipt: CallResponse): void {
    this.#unsure.delete(call);
    const { stage } = call;
    // The program may close the client when it gets the message: this call is done then.
    call.stage = 'done';
    const isTaken = call.resolve(receipt);
    call.stage = stage;
    if (!isTaken) {
      this.#alarms.clear(call);
      this.#pipeline.giveUp(call);
      return;
    }
    const hasWaited = stage === 'pending' || call.doubt;
    this.#done(call);
    if (call.prompt) {
      this.#arrivals.confirmNow(call.number, !hasWaited && call.number <= this.#pipeline.window.confirmed);
      this.#pipeline.route.leader?.flush();
    } else this.#arrivals.addLent(call.number);
    call.finish();
  }

  #tookItsPlace(call: Call, answer: MessageOf<'pending'>, link: Link): void {
    if (call.stage === 'numbered') {
      this.#pipeline.window.remove(call);
      call.stage = 'pending';
      this.#pipeline.pending.set(call.number, call);
    } else if (call.void) {
      this.#pipeline.route.pause();
    }
    if (call.void) this.#pipeline.rewind(call);
    this.#pipeline.route.passed(link, answer.term);
  }

  #failed(call: Call, error: ConcordError, link: Link): void {
    // After the end of the session a node cannot know whether an earlier attempt has run. This lane knows of each attempt.
    if (!error.definite && error.code !== 'SESSION_EXPIRED') call.doubt = true;
    switch (treatmentOf(error.code)) {
      case 'ended':
        this.#pipeline.rewind(call);
        this.#session.ended(this.#pipeline.session);
        return;
      case 'forgotten':
        this.#done(call);
        call.reject(error);
        call.finish();
        return;
      case 'elsewhere':
        this.#links.recordRedirect(this.group, link, error);
        call.node = '';
        if (!this.#session.follow && !call.own) {
          this.#refuse(call, error);
          return;
        }
        this.#pipeline.rewind(call);
        if (this.#links.leaderLink(this.group) !== undefined) this.#pipeline.route.again();
        else if (error.code === 'MOVED') this.#pipeline.route.onwards();
        else this.#pipeline.route.pause();
        return;
      case 'again':
        this.#pipeline.rewind(call);
        if (error.code === 'LANE_GAP') this.#pipeline.route.again();
        else this.#pipeline.route.pause();
        return;
      case 'answer':
        this.#refuse(call, error);
        return;
    }
  }

  /**
   * The caller gets `error`: at once if the command has surely not run. The number goes to another command if it was the last one and is surely free;
   * otherwise a `lane.void` uses it up. A `lane.void` itself is sent again, and so is a steadfast command, unless
   * the rejection is permanent.
   */
  #refuse(call: Call, error: ConcordError): void {
    this.#pipeline.rewind(call);
    if (call.void || (call.steadfast && !isPermanent(error.code, call.operation))) {
      this.#pipeline.route.pause();
      return;
    }
    if (!call.never) {
      call.verdict = error;
      this.#pipeline.window.giveUp(call);
      return;
    }
    this.#alarms.clear(call);
    call.reject(error);
    if (call.stage === 'waiting') this.#pipeline.waiting.drop(call);
    else if (this.#pipeline.window.retract(call)) call.finish();
    else this.#pipeline.window.giveUp(call);
  }

  /** Nothing more comes for this call. */
  #done(call: Call): void {
    if (call.stage === 'pending') this.#pipeline.pending.delete(call.number);
    else this.#pipeline.window.remove(call);
    // A lost answer may have said that the command is pending. Then this was its outcome, which the group keeps until it is confirmed.
    if ((call.stage === 'pending' || call.doubt) && !call.prompt) this.#arrivals.add(call.number);
    call.stage = 'done';
    this.#alarms.clear(call);
  }
}

/** True for the answer of an empty queue to `queue.take` or `queue.consume`. */
function isNothing(value: unknown): boolean {
  return value === null || (Array.isArray(value) && value.length === 0);
}

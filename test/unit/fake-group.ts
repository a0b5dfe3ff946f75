/** The replicated state of a group in a fake cluster: lanes, sessions, fences, locks and queues, as every node would apply it. */
import { decode, encode } from '../../protocol/codec.js';
import type { Envelope } from '../../protocol/envelope.js';
import { parseFence } from '../../protocol/fence.js';
import { DEFAULT_QUEUE, findOperation, OPERATIONS } from '../../protocol/operations.js';
import { FakeLockService } from './fake-lock-service.js';
import { FakeWorkQueues } from './fake-work.js';

/** What a command came to. */
export type FakeOutcome = { ok: boolean; result: Buffer } | 'pending';

interface LaneState {
  last: number;
  confirmed: number;
  replies: Map<number, FakeOutcome>;
  /** Of pending commands, until confirmed. */
  outcomes: Map<number, FakeOutcome>;
  /** Queue and message by the number of the command that it is lent to. */
  unconfirmedDeliveries: Map<
    number,
    { readonly queue: string; readonly id: number; readonly body: Buffer; readonly waited: boolean }
  >;
}

interface FakeQueue {
  /** Enqueued and not dequeued. */
  readonly messages: { id: number; body: Buffer }[];
  /** All values that ever were, by their ids from 1. */
  readonly enqueued: unknown[];
  waiters: DequeueWaiter[];
}

interface DequeueWaiter {
  readonly session: number;
  readonly lane: number;
  readonly needsConfirmation: boolean;
}

const rejection = (code: string): FakeOutcome => ({ ok: false, result: encode([code, `${code} in the fake`, {}]) });
const result = (value: unknown): FakeOutcome => ({ ok: true, result: encode(value) });

/** A group. */
export class FakeGroup {
  readonly name: string;
  term = 0;
  leader = '';
  index = 0;
  readonly lanes = new Map<number, LaneState>();
  readonly sessions = new Map<number, string>();
  readonly #queues = new Map<string, FakeQueue>();
  /** Values in the order in which they were enqueued, whatever the queue. */
  readonly enqueued: unknown[] = [];
  /** [operation name, session, lane] of everything that ran, voids and confirmations too. */
  readonly executed: [string, number, number][] = [];
  /** Their fences, '' where there was none. */
  readonly fences: string[] = [];
  /** Greatest token seen, by lock. */
  readonly highestTokens = new Map<string, number>();
  readonly confirmedOutcomes: number[] = [];
  readonly locks = new FakeLockService(
    () => this.index,
    (session, lane, outcome) => this.#settle({ session, lane }, outcome),
  );
  readonly work = new FakeWorkQueues((session, lane, outcome) => this.#settle({ session, lane }, outcome));
  /** Runs what no other part of the fake knows; undefined for what it does not know either. */
  run: (name: string, body: Buffer) => FakeOutcome | undefined = () => undefined;
  /** How long the command that was applied last may wait, when that is pending, ms. */
  wait_ms = 0;
  /** A pending command has its outcome. */
  settle: (session: number, lane: number, outcome: FakeOutcome) => void = () => {};

  constructor(name: string) {
    this.name = name;
  }

  /** The queue of that name; '' is the default one. */
  queue(name: string): FakeQueue {
    const queue = this.#queues.get(name || DEFAULT_QUEUE) ?? { messages: [], enqueued: [], waiters: [] };
    this.#queues.set(name || DEFAULT_QUEUE, queue);
    return queue;
  }

  /** Applies a command: what a replica does when the entry is committed. */
  apply(command: Envelope): FakeOutcome {
    this.index++;
    const { session, lane: number } = command;
    if (session === 0) {
      const [client] = decode(command.body) as [string, number];
      this.sessions.set(this.index, client);
      return result(this.index);
    }
    const lane = this.#lane(session);
    for (let n = lane.confirmed + 1; n <= command.confirmed; n++) lane.replies.delete(n);
    lane.confirmed = Math.max(lane.confirmed, command.confirmed);
    for (const [n, { waited }] of lane.unconfirmedDeliveries)
      if (!waited && n <= lane.confirmed) lane.unconfirmedDeliveries.delete(n);
    if (number <= lane.last) return this.#handleDuplicate(lane, command);
    if (number > lane.last + 1) return rejection('LANE_GAP');
    if (number > lane.confirmed + 1024) return rejection('WINDOW_FULL');
    lane.last = number;
    const outcome = this.#execute(lane, command);
    if (number > lane.confirmed) lane.replies.set(number, outcome);
    if (outcome === 'pending') lane.outcomes.set(number, 'pending');
    return outcome;
  }

  /** The wait of a pending command is over. */
  timeOut(session: number, lane: number): void {
    this.locks.timeOut(session, lane);
    const waiting = this.#removeWaiters((candidate) => candidate.session === session && candidate.lane === lane);
    for (const waiter of waiting) this.#settle(waiter, result(null));
    if (this.work.removeWaiter(session, lane)) this.#settle({ session, lane }, result([]));
  }

  /** Ends a session here. */
  endSession(session: number): void {
    this.lanes.delete(session);
    this.sessions.delete(session);
    this.locks.endSession(session);
    this.work.endSession(session);
    this.#removeWaiters((candidate) => candidate.session === session);
  }

  /** Takes waiters out of their lines. */
  #removeWaiters(matches: (waiter: { session: number; lane: number }) => boolean): { session: number; lane: number }[] {
    const removed = [...this.#queues.values()].flatMap(({ waiters }) => waiters.filter(matches));
    for (const queue of this.#queues.values()) queue.waiters = queue.waiters.filter((candidate) => !matches(candidate));
    return removed;
  }

  #lane(session: number): LaneState {
    let lane = this.lanes.get(session);
    if (lane === undefined) {
      lane = { last: 0, confirmed: 0, replies: new Map(), outcomes: new Map(), unconfirmedDeliveries: new Map() };
      this.lanes.set(session, lane);
    }
    return lane;
  }

  #handleDuplicate(lane: LaneState, command: Envelope): FakeOutcome {
    const { session, lane: number } = command;
    const outcome = lane.outcomes.get(number);
    const lent = lane.unconfirmedDeliveries.get(number);
    if (command.operation === OPERATIONS['lane.void'].number && this.work.hasUnconfirmedDelivery(session, number)) {
      this.work.cancel(session, number);
      (lane.outcomes.has(number) ? lane.outcomes : lane.replies).set(number, rejection('VOID'));
    }
    if (lent !== undefined && command.operation === OPERATIONS['lane.void'].number) {
      lane.unconfirmedDeliveries.delete(number);
      this.queue(lent.queue).messages.unshift(lent);
      (lent.waited ? lane.outcomes : lane.replies).set(number, rejection('VOID'));
    }
    if (outcome === 'pending' && command.operation === OPERATIONS['lane.void'].number) {
      this.#removeWaiters((candidate) => candidate.session === session && candidate.lane === number);
      this.locks.abandon(session, number);
      this.work.cancel(session, number);
      lane.outcomes.set(number, rejection('VOID'));
    }
    return lane.outcomes.get(number) ?? lane.replies.get(number) ?? rejection('LANE_FORGOTTEN');
  }

  #execute(lane: LaneState, command: Envelope): FakeOutcome {
    const name = findOperation(command.operation)?.name ?? '';
    this.executed.push([name, command.session, command.lane]);
    this.fences.push(command.fence);
    const fence = parseFence(command.fence);
    if (fence !== undefined) {
      if (fence.token < (this.highestTokens.get(fence.lock) ?? 0)) return rejection('FENCED');
      this.highestTokens.set(fence.lock, fence.token);
      if (name === 'queue.size') return result(this.queue(command.name).messages.length);
    }
    switch (name) {
      case 'lane.void':
        return rejection('VOID');
      case 'lane.confirm':
        for (const number of (decode(command.body) as [number[]])[0]) {
          lane.unconfirmedDeliveries.delete(number);
          this.work.confirmDelivery(command.session, number);
          if (lane.outcomes.get(number) !== 'pending' && lane.outcomes.delete(number))
            this.confirmedOutcomes.push(number);
        }
        return result(null);
      case 'session.close': {
        const [session] = decode(command.body) as [number];
        this.sessions.delete(session);
        this.locks.endSession(session);
        return result(true);
      }
      case 'queue.enqueue':
        return result(this.#enqueue(command.name, (decode(command.body) as [Buffer])[0]));
      case 'queue.produce': {
        // Those who consume find them in `work`, those who dequeue here.
        const workOutcome = this.work.apply(name, command.name, command.session, command.lane, command.body);
        if (workOutcome === undefined || workOutcome === 'pending' || !workOutcome.ok)
          return workOutcome ?? rejection('UNKNOWN_COMMAND');
        const [newMessages] = decode(command.body) as [[Buffer][]];
        return result(newMessages.map(([body]) => [this.#enqueue(command.name, body), false]));
      }
      case 'queue.take':
      case 'queue.dequeue':
        return this.#dequeue(lane, command, name === 'queue.take');
      default: {
        const workOutcome = this.work.apply(name, command.name, command.session, command.lane, command.body);
        if (workOutcome !== undefined) {
          if (workOutcome === 'pending') this.wait_ms = (decode(command.body) as number[])[1] ?? 0;
          return workOutcome;
        }
        const hookOutcome = this.run(name, command.body);
        if (hookOutcome !== undefined) return hookOutcome;
        const ran = this.locks.apply(name, command.session, command.lane, command.body);
        this.wait_ms = ran?.wait_ms ?? 0;
        return ran?.outcome ?? rejection('UNKNOWN_COMMAND');
      }
    }
  }

  /** The id of the new message. */
  #enqueue(name: string, body: Buffer): number {
    const queue = this.queue(name);
    const value = decode(body);
    const id = queue.enqueued.push(value);
    this.enqueued.push(value);
    const waiter = queue.waiters.shift();
    if (waiter === undefined) queue.messages.push({ id, body });
    else {
      if (waiter.needsConfirmation)
        this.#lane(waiter.session).unconfirmedDeliveries.set(waiter.lane, { queue: name, id, body, waited: true });
      this.#settle(waiter, result([id, body]));
    }
    return id;
  }

  #dequeue(lane: LaneState, command: Envelope, needsConfirmation: boolean): FakeOutcome {
    const queue = this.queue(command.name);
    const message = queue.messages.shift();
    if (message !== undefined) {
      if (needsConfirmation)
        lane.unconfirmedDeliveries.set(command.lane, { queue: command.name, ...message, waited: false });
      return result([message.id, message.body]);
    }
    this.wait_ms = (decode(command.body) as [number])[0];
    if (this.wait_ms === 0) return result(null);
    queue.waiters.push({ session: command.session, lane: command.lane, needsConfirmation });
    return 'pending';
  }

  #settle(waiter: { session: number; lane: number } | undefined, outcome: FakeOutcome): void {
    if (waiter === undefined) return;
    this.lanes.get(waiter.session)?.outcomes.set(waiter.lane, outcome);
    this.settle(waiter.session, waiter.lane, outcome);
  }
}

/**
 * The replicated state of one Raft group in a fake cluster: sessions with their cached responses, fencing tokens, locks
 * and queues.
 */
import { decode, encode } from '../../../protocol/encoding/codec.js';
import { parseFence } from '../../../protocol/schema/fence.js';
import { DEFAULT_QUEUE, findOperation, OPERATIONS } from '../../../protocol/schema/operations.js';
import type { Envelope } from '../../../protocol/wire/envelope.js';
import { FakeLockService } from './fake-lock-service.js';
import { FakeWorkQueues } from './fake-work-queues.js';

/** The result of a command, or 'pending' while the command waits. */
export type FakeOutcome = { ok: boolean; result: Buffer } | 'pending';

interface FakeLane {
  lastSequence: number;
  confirmed: number;
  cachedResponses: Map<number, FakeOutcome>;
  /** Outcomes of commands that had to wait, by sequence number. Each is kept until the client confirms it. */
  waiterOutcomes: Map<number, FakeOutcome>;
  /** Unconfirmed deliveries, by the sequence number of the command that received the message. */
  unconfirmedDeliveries: Map<
    number,
    { readonly queue: string; readonly id: number; readonly body: Buffer; readonly waited: boolean }
  >;
}

interface FakeQueue {
  /** Messages that were enqueued and not yet dequeued. */
  readonly messages: { id: number; body: Buffer }[];
  /** Every value that was ever enqueued. The value with message ID n is at index n - 1. */
  readonly enqueued: unknown[];
  waiters: DequeueWaiter[];
}

interface DequeueWaiter {
  readonly session: number;
  readonly lane: number;
  readonly needsConfirmation: boolean;
}

const rejection = (code: string): FakeOutcome => ({ ok: false, result: encode([code, `${code} in the fake`, {}]) });
const success = (value: unknown): FakeOutcome => ({ ok: true, result: encode(value) });

export class FakeGroup {
  readonly name: string;
  term = 0;
  leader = '';
  index = 0;
  readonly laneBySession = new Map<number, FakeLane>();
  readonly sessions = new Map<number, string>();
  readonly #queues = new Map<string, FakeQueue>();
  /** The values of all queues, in the order in which they were enqueued. */
  readonly enqueued: unknown[] = [];
  /** [operation name, session, sequence number] of every executed command, including `lane.void` and `lane.confirm`. */
  readonly executedCommands: [string, number, number][] = [];
  /** The lock name and fencing token (such as `build:8`) that each executed command carried, or '' if it had none. */
  readonly fences: string[] = [];
  /** The highest fencing token seen, by lock name. */
  readonly highestTokens = new Map<string, number>();
  readonly confirmedWaiterSequences: number[] = [];
  readonly locks = new FakeLockService(
    () => this.index,
    (session, lane, outcome) => this.#completeWaiter({ session, lane }, outcome),
  );
  readonly workQueues = new FakeWorkQueues((session, lane, outcome) =>
    this.#completeWaiter({ session, lane }, outcome),
  );
  /**
   * Hook for operations that the fake does not implement. Returns undefined if it does not handle the operation either.
   */
  onUnknownOperation: (name: string, body: Buffer) => FakeOutcome | undefined = () => undefined;
  /** If the most recently applied command is waiting, its maximum wait in ms. */
  lastCommandWait_ms = 0;
  onWaiterSettled: (session: number, lane: number, outcome: FakeOutcome) => void = () => {};

  constructor(name: string) {
    this.name = name;
  }

  /** Returns the named queue, and creates it if necessary. '' is the default queue. */
  queue(name: string): FakeQueue {
    const queue = this.#queues.get(name || DEFAULT_QUEUE) ?? { messages: [], enqueued: [], waiters: [] };
    this.#queues.set(name || DEFAULT_QUEUE, queue);
    return queue;
  }

  /** Applies a committed command, as a replica would. */
  apply(command: Envelope): FakeOutcome {
    this.index++;
    const { session, lane: number } = command;
    if (session === 0) {
      const [client] = decode(command.body) as [string, number];
      this.sessions.set(this.index, client);
      return success(this.index);
    }
    const lane = this.#getOrCreateLane(session);
    for (let n = lane.confirmed + 1; n <= command.confirmed; n++) lane.cachedResponses.delete(n);
    lane.confirmed = Math.max(lane.confirmed, command.confirmed);
    for (const [n, { waited }] of lane.unconfirmedDeliveries)
      if (!waited && n <= lane.confirmed) lane.unconfirmedDeliveries.delete(n);
    if (number === 0) return this.#execute(lane, command);
    if (number <= lane.lastSequence) return this.#handleDuplicate(lane, command);
    if (number > lane.lastSequence + 1) return rejection('LANE_GAP');
    if (number > lane.confirmed + 1024) return rejection('WINDOW_FULL');
    lane.lastSequence = number;
    const outcome = this.#execute(lane, command);
    if (number > lane.confirmed) lane.cachedResponses.set(number, outcome);
    if (outcome === 'pending') lane.waiterOutcomes.set(number, 'pending');
    return outcome;
  }

  /** Times out a pending command. */
  timeOut(session: number, lane: number): void {
    this.locks.timeOut(session, lane);
    const waiting = this.#removeWaiters((candidate) => candidate.session === session && candidate.lane === lane);
    for (const waiter of waiting) this.#completeWaiter(waiter, success(null));
    if (this.workQueues.removeWaiter(session, lane)) this.#completeWaiter({ session, lane }, success([]));
  }

  /** Removes a session's state from this Raft group. */
  endSession(session: number): void {
    this.laneBySession.delete(session);
    this.sessions.delete(session);
    this.locks.endSession(session);
    this.workQueues.endSession(session);
    this.#removeWaiters((candidate) => candidate.session === session);
  }

  /** Removes the matching waiters from all queues and returns them. */
  #removeWaiters(matches: (waiter: { session: number; lane: number }) => boolean): { session: number; lane: number }[] {
    const removed = [...this.#queues.values()].flatMap(({ waiters }) => waiters.filter(matches));
    for (const queue of this.#queues.values()) queue.waiters = queue.waiters.filter((candidate) => !matches(candidate));
    return removed;
  }

  #getOrCreateLane(session: number): FakeLane {
    let lane = this.laneBySession.get(session);
    if (lane === undefined) {
      lane = {
        lastSequence: 0,
        confirmed: 0,
        cachedResponses: new Map(),
        waiterOutcomes: new Map(),
        unconfirmedDeliveries: new Map(),
      };
      this.laneBySession.set(session, lane);
    }
    return lane;
  }

  #handleDuplicate(lane: FakeLane, command: Envelope): FakeOutcome {
    const { session, lane: number } = command;
    const outcome = lane.waiterOutcomes.get(number);
    const lent = lane.unconfirmedDeliveries.get(number);
    if (
      command.operation === OPERATIONS['lane.void'].number &&
      this.workQueues.hasUnconfirmedDelivery(session, number)
    ) {
      this.workQueues.cancel(session, number);
      (lane.waiterOutcomes.has(number) ? lane.waiterOutcomes : lane.cachedResponses).set(number, rejection('VOID'));
    }
    if (lent !== undefined && command.operation === OPERATIONS['lane.void'].number) {
      lane.unconfirmedDeliveries.delete(number);
      this.queue(lent.queue).messages.unshift(lent);
      (lent.waited ? lane.waiterOutcomes : lane.cachedResponses).set(number, rejection('VOID'));
    }
    if (outcome === 'pending' && command.operation === OPERATIONS['lane.void'].number) {
      this.#removeWaiters((candidate) => candidate.session === session && candidate.lane === number);
      this.locks.removeWaiter(session, number);
      this.workQueues.cancel(session, number);
      lane.waiterOutcomes.set(number, rejection('VOID'));
    }
    return lane.waiterOutcomes.get(number) ?? lane.cachedResponses.get(number) ?? rejection('LANE_FORGOTTEN');
  }

  #execute(lane: FakeLane, command: Envelope): FakeOutcome {
    const name = findOperation(command.operation)?.name ?? '';
    this.executedCommands.push([name, command.session, command.lane]);
    this.fences.push(command.fence);
    const fence = parseFence(command.fence);
    if (fence !== undefined) {
      if (fence.token < (this.highestTokens.get(fence.lock) ?? 0)) return rejection('FENCED');
      this.highestTokens.set(fence.lock, fence.token);
      if (name === 'queue.size') return success(this.queue(command.name).messages.length);
    }
    switch (name) {
      case 'lane.void':
        return rejection('VOID');
      case 'lane.confirm':
        for (const number of (decode(command.body) as [number[]])[0]) {
          lane.unconfirmedDeliveries.delete(number);
          this.workQueues.confirmDelivery(command.session, number);
          if (lane.waiterOutcomes.get(number) !== 'pending' && lane.waiterOutcomes.delete(number))
            this.confirmedWaiterSequences.push(number);
        }
        return success(null);
      case 'session.close': {
        const [session] = decode(command.body) as [number];
        this.sessions.delete(session);
        this.locks.endSession(session);
        return success(true);
      }
      case 'queue.enqueue':
        return success(this.#enqueue(command.name, (decode(command.body) as [Buffer])[0]));
      case 'queue.produce': {
        // Produced messages are stored twice: in `work` for consume, and in this group's queue for dequeue.
        const workOutcome = this.workQueues.apply(name, command.name, command.session, command.lane, command.body);
        if (workOutcome === undefined || workOutcome === 'pending' || !workOutcome.ok)
          return workOutcome ?? rejection('UNKNOWN_COMMAND');
        const [newMessages] = decode(command.body) as [[Buffer][]];
        return success(newMessages.map(([body]) => [this.#enqueue(command.name, body), false]));
      }
      case 'queue.take':
      case 'queue.dequeue':
        return this.#dequeue(lane, command, name === 'queue.take');
      default: {
        const workOutcome = this.workQueues.apply(name, command.name, command.session, command.lane, command.body);
        if (workOutcome !== undefined) {
          if (workOutcome === 'pending')
            this.lastCommandWait_ms = (decode(command.body) as number[])[name === 'queue.work' ? 2 : 1] ?? 0;
          return workOutcome;
        }
        const hookOutcome = this.onUnknownOperation(name, command.body);
        if (hookOutcome !== undefined) return hookOutcome;
        const ran = this.locks.apply(name, command.session, command.lane, command.body);
        this.lastCommandWait_ms = ran?.wait_ms ?? 0;
        return ran?.outcome ?? rejection('UNKNOWN_COMMAND');
      }
    }
  }

  /** Returns the ID of the new message. */
  #enqueue(name: string, body: Buffer): number {
    const queue = this.queue(name);
    const value = decode(body);
    const id = queue.enqueued.push(value);
    this.enqueued.push(value);
    const waiter = queue.waiters.shift();
    if (waiter === undefined) queue.messages.push({ id, body });
    else {
      if (waiter.needsConfirmation)
        this.#getOrCreateLane(waiter.session).unconfirmedDeliveries.set(waiter.lane, {
          queue: name,
          id,
          body,
          waited: true,
        });
      this.#completeWaiter(waiter, success([id, body]));
    }
    return id;
  }

  #dequeue(lane: FakeLane, command: Envelope, needsConfirmation: boolean): FakeOutcome {
    const queue = this.queue(command.name);
    const message = queue.messages.shift();
    if (message !== undefined) {
      if (needsConfirmation)
        lane.unconfirmedDeliveries.set(command.lane, { queue: command.name, ...message, waited: false });
      return success([message.id, message.body]);
    }
    this.lastCommandWait_ms = (decode(command.body) as [number])[0];
    if (this.lastCommandWait_ms === 0) return success(null);
    queue.waiters.push({ session: command.session, lane: command.lane, needsConfirmation });
    return 'pending';
  }

  #completeWaiter(waiter: { session: number; lane: number } | undefined, outcome: FakeOutcome): void {
    if (waiter === undefined) return;
    this.laneBySession.get(waiter.session)?.waiterOutcomes.set(waiter.lane, outcome);
    this.onWaiterSettled(waiter.session, waiter.lane, outcome);
  }
}

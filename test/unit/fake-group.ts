/** The replicated state of a group in a fake cluster: lanes, sessions, fences, locks and queues, as every node would apply it. */
import { decode, encode } from '../../protocol/codec.js';
import type { Envelope } from '../../protocol/envelope.js';
import { parseFence } from '../../protocol/fence.js';
import { DEFAULT_QUEUE, findOperation, OPERATIONS } from '../../protocol/operations.js';
import { FakeLockService } from './fake-lock-service.js';
import { FakeWork } from './fake-work.js';

/** What a command came to. */
export type Outcome = { ok: boolean; result: Buffer } | 'pending';

interface LaneState {
  last: number;
  confirmed: number;
  replies: Map<number, Outcome>;
  /** Of pending commands, until confirmed. */
  outcomes: Map<number, Outcome>;
  /** Queue and message by the number of the command that it is lent to. */
  lent: Map<number, { readonly queue: string; readonly id: number; readonly body: Buffer; readonly waited: boolean }>;
}

interface FakeQueue {
  /** Enqueued and not dequeued. */
  readonly messages: { id: number; body: Buffer }[];
  /** All values that ever were, by their ids from 1. */
  readonly enqueued: unknown[];
  waiters: Waiter[];
}

interface Waiter {
  readonly session: number;
  readonly lane: number;
  readonly borrows: boolean;
}

const refusal = (code: string): Outcome => ({ ok: false, result: encode([code, `${code} in the fake`, {}]) });
const result = (value: unknown): Outcome => ({ ok: true, result: encode(value) });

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
  readonly ran: [string, number, number][] = [];
  /** Their fences, '' where there was none. */
  readonly fences: string[] = [];
  /** Greatest token seen, by lock. */
  readonly seen = new Map<string, number>();
  readonly confirmedOutcomes: number[] = [];
  readonly locks = new FakeLockService(
    () => this.index,
    (session, lane, outcome) => this.#settle({ session, lane }, outcome),
  );
  readonly work = new FakeWork((session, lane, outcome) => this.#settle({ session, lane }, outcome));
  /** Runs what no other part of the fake knows; undefined for what it does not know either. */
  run: (name: string, body: Buffer) => Outcome | undefined = () => undefined;
  /** How long the command that was applied last may wait, when that is pending, ms. */
  wait_ms = 0;
  /** A pending command has its outcome. */
  settle: (session: number, lane: number, outcome: Outcome) => void = () => {};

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
  apply(command: Envelope): Outcome {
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
    for (const [n, { waited }] of lane.lent) if (!waited && n <= lane.confirmed) lane.lent.delete(n);
    if (number <= lane.last) return this.#repeat(lane, command);
    if (number > lane.last + 1) return refusal('LANE_GAP');
    if (number > lane.confirmed + 1024) return refusal('WINDOW_FULL');
    lane.last = number;
    const outcome = this.#run(lane, command);
    if (number > lane.confirmed) lane.replies.set(number, outcome);
    if (outcome === 'pending') lane.outcomes.set(number, 'pending');
    return outcome;
  }

  /** The wait of a pending command is over. */
  timeOut(session: number, lane: number): void {
    this.locks.timeOut(session, lane);
    const waiting = this.#leave((one) => one.session === session && one.lane === lane);
    for (const waiter of waiting) this.#settle(waiter, result(null));
    if (this.work.leave(session, lane)) this.#settle({ session, lane }, result([]));
  }

  /** Ends a session here. */
  end(session: number): void {
    this.lanes.delete(session);
    this.sessions.delete(session);
    this.locks.end(session);
    this.work.end(session);
    this.#leave((one) => one.session === session);
  }

  /** Takes waiters out of their lines. */
  #leave(goes: (waiter: { session: number; lane: number }) => boolean): { session: number; lane: number }[] {
    const gone = [...this.#queues.values()].flatMap(({ waiters }) => waiters.filter(goes));
    for (const queue of this.#queues.values()) queue.waiters = queue.waiters.filter((one) => !goes(one));
    return gone;
  }

  #lane(session: number): LaneState {
    let lane = this.lanes.get(session);
    if (lane === undefined) {
      lane = { last: 0, confirmed: 0, replies: new Map(), outcomes: new Map(), lent: new Map() };
      this.lanes.set(session, lane);
    }
    return lane;
  }

  #repeat(lane: LaneState, command: Envelope): Outcome {
    const { session, lane: number } = command;
    const outcome = lane.outcomes.get(number);
    const lent = lane.lent.get(number);
    if (command.operation === OPERATIONS['lane.void'].number && this.work.isLent(session, number)) {
      this.work.void(session, number);
      (lane.outcomes.has(number) ? lane.outcomes : lane.replies).set(number, refusal('VOID'));
    }
    if (lent !== undefined && command.operation === OPERATIONS['lane.void'].number) {
      lane.lent.delete(number);
      this.queue(lent.queue).messages.unshift(lent);
      (lent.waited ? lane.outcomes : lane.replies).set(number, refusal('VOID'));
    }
    if (outcome === 'pending' && command.operation === OPERATIONS['lane.void'].number) {
      this.#leave((one) => one.session === session && one.lane === number);
      this.locks.abandon(session, number);
      this.work.void(session, number);
      lane.outcomes.set(number, refusal('VOID'));
    }
    return lane.outcomes.get(number) ?? lane.replies.get(number) ?? refusal('LANE_FORGOTTEN');
  }

  #run(lane: LaneState, command: Envelope): Outcome {
    const name = findOperation(command.operation)?.name ?? '';
    this.ran.push([name, command.session, command.lane]);
    this.fences.push(command.fence);
    const fence = parseFence(command.fence);
    if (fence !== undefined) {
      if (fence.token < (this.seen.get(fence.lock) ?? 0)) return refusal('FENCED');
      this.seen.set(fence.lock, fence.token);
      if (name === 'queue.size') return result(this.queue(command.name).messages.length);
    }
    switch (name) {
      case 'lane.void':
        return refusal('VOID');
      case 'lane.confirm':
        for (const number of (decode(command.body) as [number[]])[0]) {
          lane.lent.delete(number);
          this.work.confirmed(command.session, number);
          if (lane.outcomes.get(number) !== 'pending' && lane.outcomes.delete(number))
            this.confirmedOutcomes.push(number);
        }
        return result(null);
      case 'session.close': {
        const [session] = decode(command.body) as [number];
        this.sessions.delete(session);
        this.locks.end(session);
        return result(true);
      }
      case 'queue.enqueue':
        return result(this.#enqueue(command.name, (decode(command.body) as [Buffer])[0]));
      case 'queue.produce': {
        // Those who consume find them in `work`, those who dequeue here.
        const worked = this.work.apply(name, command.name, command.session, command.lane, command.body);
        if (worked === undefined || worked === 'pending' || !worked.ok) return worked ?? refusal('UNKNOWN_COMMAND');
        const [products] = decode(command.body) as [[Buffer][]];
        return result(products.map(([body]) => [this.#enqueue(command.name, body), false]));
      }
      case 'queue.take':
      case 'queue.dequeue':
        return this.#dequeue(lane, command, name === 'queue.take');
      default: {
        const worked = this.work.apply(name, command.name, command.session, command.lane, command.body);
        if (worked !== undefined) {
          if (worked === 'pending') this.wait_ms = (decode(command.body) as number[])[1] ?? 0;
          return worked;
        }
        const other = this.run(name, command.body);
        if (other !== undefined) return other;
        const ran = this.locks.apply(name, command.session, command.lane, command.body);
        this.wait_ms = ran?.wait_ms ?? 0;
        return ran?.outcome ?? refusal('UNKNOWN_COMMAND');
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
      if (waiter.borrows) this.#lane(waiter.session).lent.set(waiter.lane, { queue: name, id, body, waited: true });
      this.#settle(waiter, result([id, body]));
    }
    return id;
  }

  #dequeue(lane: LaneState, command: Envelope, borrows: boolean): Outcome {
    const queue = this.queue(command.name);
    const message = queue.messages.shift();
    if (message !== undefined) {
      if (borrows) lane.lent.set(command.lane, { queue: command.name, ...message, waited: false });
      return result([message.id, message.body]);
    }
    this.wait_ms = (decode(command.body) as [number])[0];
    if (this.wait_ms === 0) return result(null);
    queue.waiters.push({ session: command.session, lane: command.lane, borrows });
    return 'pending';
  }

  #settle(waiter: { session: number; lane: number } | undefined, outcome: Outcome): void {
    if (waiter === undefined) return;
    this.lanes.get(waiter.session)?.outcomes.set(waiter.lane, outcome);
    this.settle(waiter.session, waiter.lane, outcome);
  }
}

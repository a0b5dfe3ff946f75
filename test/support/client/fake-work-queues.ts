/** The work queues of one Raft group in a fake cluster. Each message has one state, and timeouts use simulated time. */
import { decode, encode } from '../../../protocol/encoding/codec.js';
import type { MessageState } from '../../../protocol/schema/services/queues.js';

/** The encoded result or error of a completed queue command. */
export type WorkOutcome = { readonly ok: boolean; readonly result: Buffer };

export interface FakeMessage {
  readonly id: number;
  readonly body: Buffer;
  state: MessageState | 'done';
  deliveries: number;
  failures: number;
  due_ms: number;
  session: number;
  /** Sequence number of the command that received the message, or 0 once the delivery is confirmed. */
  lane: number;
}

interface WaitingConsumer {
  readonly queue: string;
  readonly session: number;
  readonly lane: number;
  readonly maxCount: number;
  readonly visibility_ms: number;
}

const success = (value: unknown): WorkOutcome => ({ ok: true, result: encode(value) });
const rejection = (code: string): WorkOutcome => ({ ok: false, result: encode([code, `${code} in the fake`, {}]) });

export class FakeWorkQueues {
  readonly #queues = new Map<string, FakeMessage[]>();
  #waitingConsumers: WaitingConsumer[] = [];
  /** [operation, argument] of every executed command. */
  readonly executedCommands: [string, unknown[]][] = [];
  /** If true, acts like the previous release, which supports neither `queue.fail` nor `queue.work`. */
  isPreviousRelease = false;
  /** The error code with which `queue.produce` is rejected, or '' to accept it. */
  produceErrorCode = '';
  now: () => number = () => 0;
  after: (ms: number, task: () => void) => void = () => {};
  readonly #completeWaiter: (session: number, lane: number, outcome: WorkOutcome) => void;

  constructor(settle: (session: number, lane: number, outcome: WorkOutcome) => void) {
    this.#completeWaiter = settle;
  }

  queue(name: string): FakeMessage[] {
    const queue = this.#queues.get(name) ?? [];
    this.#queues.set(name, queue);
    return queue;
  }

  /** Runs a work queue command, or returns undefined for any other command. */
  apply(name: string, queue: string, session: number, lane: number, body: Buffer): WorkOutcome | 'pending' | undefined {
    if (!/^queue\.(?:produce|consume|work|start|ack|nack|fail|extend|reject)$/.test(name)) return undefined;
    if (this.isPreviousRelease && /^queue\.(?:fail|work|start)$/.test(name)) return rejection('UNKNOWN_COMMAND');
    if (this.produceErrorCode !== '' && name === 'queue.produce') return rejection(this.produceErrorCode);
    const argument = decode(body) as unknown[];
    this.executedCommands.push([name, argument]);
    switch (name) {
      case 'queue.produce':
        return this.#produce(queue, argument[0] as [Buffer, number][]);
      case 'queue.consume': {
        const [maxCount = 1, wait_ms = 0, visibility_ms = 0] = argument as number[];
        return this.#consume({ queue, session, lane, maxCount, visibility_ms }, wait_ms);
      }
      case 'queue.work': {
        const [acks, maxCount, wait_ms, visibility_ms] = argument as [[number, number][], number, number, number];
        this.#processTimeouts();
        const isInFlight = ([id, delivery]: readonly number[]) =>
          this.queue(queue).some((item) => item.id === id && item.state === 'taken' && item.deliveries === delivery);
        if (!acks.every(isInFlight)) return rejection('STALE_RECEIPT');
        for (const key of acks) this.#ack(queue, key);
        return this.#consume({ queue, session, lane, maxCount, visibility_ms }, wait_ms);
      }
      case 'queue.start':
        return success(null);
      case 'queue.ack':
        return success((argument[0] as [number, number][]).map((key) => this.#ack(queue, key)));
      default:
        return this.#updateMessage(name, queue, argument);
    }
  }

  /** Removes a waiting command. Returns false if the command was not waiting. */
  removeWaiter(session: number, lane: number): boolean {
    const before = this.#waitingConsumers.length;
    this.#waitingConsumers = this.#waitingConsumers.filter((item) => item.session !== session || item.lane !== lane);
    return this.#waitingConsumers.length < before;
  }

  /** Cancels a command whose response was not confirmed, and requeues the messages that it received. */
  cancel(session: number, lane: number): void {
    this.removeWaiter(session, lane);
    for (const message of [...this.#queues.values()].flat())
      if (message.state === 'taken' && message.session === session && message.lane === lane) message.state = 'ready';
    this.#serveWaiters();
  }

  /** Returns true if the command received a message and that delivery is not yet confirmed. */
  hasUnconfirmedDelivery(session: number, lane: number): boolean {
    return [...this.#queues.values()].flat().some((item) => item.session === session && item.lane === lane);
  }

  confirmDelivery(session: number, lane: number): void {
    for (const message of [...this.#queues.values()].flat())
      if (message.session === session && message.lane === lane) message.lane = 0;
  }

  endSession(session: number): void {
    this.#waitingConsumers = this.#waitingConsumers.filter((item) => item.session !== session);
    for (const message of [...this.#queues.values()].flat())
      if (message.state === 'taken' && message.session === session) this.#recordFailure(message, 0);
    this.#serveWaiters();
  }

  #produce(name: string, messages: readonly [Buffer, number][]): WorkOutcome {
    const queue = this.queue(name);
    const ids = messages.map(([body, delay_ms]) => {
      const times = { due_ms: this.now() + delay_ms, session: 0, lane: 0 };
      const state = delay_ms > 0 ? 'delayed' : 'ready';
      queue.push({ id: queue.length + 1, body: Buffer.from(body), state, deliveries: 0, failures: 0, ...times });
      if (delay_ms > 0) this.after(delay_ms, () => this.#serveWaiters());
      return [queue.length, false];
    });
    this.#serveWaiters();
    return success(ids);
  }

  #consume(consumer: WaitingConsumer, wait_ms: number): WorkOutcome | 'pending' {
    const delivered = this.#deliver(consumer);
    if (delivered.length > 0 || wait_ms === 0) return success(delivered);
    this.#waitingConsumers.push(consumer);
    return 'pending';
  }

  #deliver({ queue, session, lane, maxCount, visibility_ms }: WaitingConsumer): unknown[] {
    this.#processTimeouts();
    const delivered = this.queue(queue)
      .filter(({ state }) => state === 'ready')
      .slice(0, maxCount);
    for (const message of delivered) {
      Object.assign(message, { state: 'taken', session, lane, due_ms: this.now() + (visibility_ms || 30_000) });
      message.deliveries++;
      this.after(visibility_ms || 30_000, () => this.#serveWaiters());
    }
    return delivered.map(({ id, body, deliveries, failures }) => [id, body, deliveries, failures]);
  }

  #ack(queue: string, [id, delivery]: readonly [number, number]): [number, number] {
    this.#processTimeouts();
    const message = this.queue(queue)[id - 1];
    if (message === undefined || delivery > message.deliveries) return [3, 0];
    if (message.state === 'done') return [1, delivery];
    if (delivery < message.deliveries) return [2, message.deliveries];
    const status = message.state === 'taken' ? 0 : 1;
    message.state = 'done';
    return [status, delivery];
  }

  #updateMessage(name: string, queue: string, [id, delivery, ...rest]: unknown[]): WorkOutcome {
    this.#processTimeouts();
    const message = this.queue(queue)[Number(id) - 1];
    if (message === undefined || message.state === 'done') return rejection('NOT_FOUND');
    if (message.deliveries !== delivery) return rejection('STALE_RECEIPT');
    if (name === 'queue.extend') {
      message.state = 'taken';
      message.due_ms = this.now() + Number(rest[0]);
      this.after(Number(rest[0]), () => this.#serveWaiters());
      return success(rest[0]);
    }
    if (name === 'queue.reject') {
      message.state = 'dead';
      return success('dead');
    }
    const [delay_ms, releaseOrReason] = rest as [number | null, boolean | string];
    const release = releaseOrReason === true;
    const backoff_ms = delay_ms ?? (release ? 0 : 1000);
    if (release) message.state = backoff_ms === 0 ? 'ready' : 'delayed';
    else this.#recordFailure(message, backoff_ms);
    message.due_ms = this.now() + backoff_ms;
    this.after(backoff_ms, () => this.#serveWaiters());
    return success([message.state, backoff_ms]);
  }

  #recordFailure(message: FakeMessage, backoff_ms: number): void {
    message.failures++;
    message.state = message.failures >= 5 ? 'dead' : backoff_ms === 0 ? 'ready' : 'delayed';
  }

  /** Makes due delayed messages ready, and fails messages whose visibility timeout has expired. */
  #processTimeouts(): void {
    for (const message of [...this.#queues.values()].flat()) {
      if (message.due_ms > this.now()) continue;
      if (message.state === 'delayed') message.state = 'ready';
      if (message.state === 'taken') this.#recordFailure(message, 0);
    }
  }

  #serveWaiters(): void {
    for (const item of [...this.#waitingConsumers]) {
      const delivered = this.#deliver(item);
      if (delivered.length === 0) continue;
      this.#waitingConsumers.splice(this.#waitingConsumers.indexOf(item), 1);
      this.#completeWaiter(item.session, item.lane, success(delivered));
    }
  }
}

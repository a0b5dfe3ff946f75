/** A simulated link that all connections of a client share, as they share a home or mobile uplink. */
import type { Env, Network, Scheduler, Socket } from '../../../protocol/platform/env.js';
import type { FakeEnv } from './fake-env.js';

/** Short enough for a slow link to show progress several times per second. */
const SEGMENT_MS = 50;
const SEGMENT_BYTES_MAX = 256 << 10;

type Deliver = (segment: Buffer) => void;

/** One direction of the link. The connections with queued bytes take turns, as TCP makes them do. */
class Direction {
  bytes_per_ms = Number.POSITIVE_INFINITY;
  /** The bytes that have entered this direction. */
  totalBytes = 0;
  queuedBytes = 0;
  readonly #scheduler: Scheduler;
  readonly #queues = new Map<Deliver, Buffer[]>();
  #isBusy = false;

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  carry(data: Buffer, deliver: Deliver): void {
    this.totalBytes += data.length;
    this.queuedBytes += data.length;
    const queue = this.#queues.get(deliver) ?? [];
    queue.push(Buffer.from(data));
    this.#queues.set(deliver, queue);
    if (!this.#isBusy) this.#sendSegment();
  }

  #sendSegment(): void {
    const [next] = this.#queues;
    this.#isBusy = next !== undefined;
    if (next === undefined || this.bytes_per_ms === 0) return;
    const [deliver, queue] = next;
    const data = queue.shift() as Buffer;
    const segment = data.subarray(0, Math.min(SEGMENT_BYTES_MAX, SEGMENT_MS * this.bytes_per_ms));
    if (segment.length < data.length) queue.unshift(data.subarray(segment.length));
    this.#scheduler.after(segment.length / this.bytes_per_ms, () => {
      this.#queues.delete(deliver);
      if (queue.length > 0) this.#queues.set(deliver, queue);
      this.queuedBytes -= segment.length;
      deliver(segment);
      this.#sendSegment();
    });
  }
}

export class NarrowLink {
  readonly up: Direction;
  readonly down: Direction;
  /** The extra delay of the responses from a distant address, in ms. */
  readonly delayByAddress = new Map<string, number>();
  /** The environment of a client behind this link. */
  readonly env: Env;

  constructor(env: FakeEnv) {
    const { externalScheduler, scheduler, random } = env;
    this.up = new Direction(externalScheduler);
    this.down = new Direction(externalScheduler);
    const connect: Network['connect'] = (address, handlers) => {
      const receive: Deliver = (segment) =>
        void externalScheduler.after(this.delayByAddress.get(address) ?? 0, () => handlers.data(segment));
      const socket = env.network.connect(address, { ...handlers, data: (data) => this.down.carry(data, receive) });
      const send: Deliver = (segment) => void socket.write(segment);
      return {
        remote: address,
        buffered: () => 0,
        write: (data) => {
          this.up.carry(data, send);
          return true;
        },
        pause: () => socket.pause(),
        resume: () => socket.resume(),
        end: () => socket.end(),
        destroy: () => socket.destroy(),
      } satisfies Socket;
    };
    this.env = { scheduler, random, network: { ...env.network, connect } };
  }

  /** Sets the bandwidth of both directions. With 0, the link never carries anything again. */
  set kbit_per_s(rate: number) {
    this.up.bytes_per_ms = rate / 8;
    this.down.bytes_per_ms = rate / 8;
  }
}

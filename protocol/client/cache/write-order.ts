/**
 * Keeps a client's concurrent `memory` writes of one key in call order when the key's home changes. One connection
 * delivers them in order, so a write waits only while the previous write is on its way to another node.
 */
import { LIMITS } from '../../limits.js';
import type { TimerHeap } from '../../platform/timer-heap.js';
import type { Link } from '../links/link.js';
import type { FlowName } from '../links/request-gate.js';
import type { QueryRoute } from '../session/calls/query.js';

/** A node that cannot serve rejects a write within this time, or else may hold it until its timeout. */
const REJECTION_MS_MAX = 500;

/** An element of a key's list of unfinished writes. */
interface Write {
  readonly flow: FlowName;
  previous: Write | undefined;
  next: Write | undefined;
  /** Undefined while the write waits for the previous write, or for any node. */
  link: Link | undefined;
  routed_ms: number;
  /** Defined while the write waits for the previous write. */
  wake: (() => void) | undefined;
}

export class WriteOrder {
  readonly #timers: TimerHeap;
  readonly #canServe: (link: Link) => boolean;
  readonly #lastWriteByKey = new Map<string, Write>();

  constructor(timers: TimerHeap, canServe: (link: Link) => boolean) {
    this.#timers = timers;
    this.#canServe = canServe;
  }

  /** Returns the route for one write, which offers no link while the write could overtake the previous one. */
  wrap(key: string, route: QueryRoute): QueryRoute {
    let write: Write;
    return {
      onStart: (bytes) => {
        write = this.#append(key, bytes);
        return write.flow;
      },
      chooseLink: (tried, wake) => {
        const link = route.chooseLink(tried, wake);
        // A node rejects writes in order, so their immediate retries need not wait.
        // That does not apply to a write that has lost its path, because the previous write may be resent.
        const isOrdered = tried.size === 0 || write.link === undefined || write.link.isRerouting;
        const mustWait = isOrdered && write.previous !== undefined && this.#canOvertake(write.previous, link);
        write.link = mustWait ? undefined : link;
        write.wake = mustWait ? wake : undefined;
        write.routed_ms = this.#timers.now();
        if (write.link !== undefined) this.#wakeFrom(write.next);
        return write.link;
      },
      onRejected: route.onRejected,
      onEnd: () => this.#remove(key, write),
    };
  }

  #canOvertake({ link, routed_ms }: Write, target: Link | undefined): boolean {
    if (link === undefined || link.isRerouting) return true;
    if (link === target || !link.isUp) return false;
    return this.#canServe(link) || this.#timers.now() - routed_ms < REJECTION_MS_MAX;
  }

  #append(key: string, bytes: number): Write {
    const previous = this.#lastWriteByKey.get(key);
    // Small writes need not wait behind the large writes of other keys. Only writes of one flow keep their order.
    const flow = previous?.flow ?? (bytes > LIMITS.light_bytes_max ? 'large cache_write' : 'cache_write');
    const write: Write = { flow, previous, next: undefined, link: undefined, routed_ms: 0, wake: undefined };
    if (previous !== undefined) previous.next = write;
    this.#lastWriteByKey.set(key, write);
    return write;
  }

  #remove(key: string, write: Write): void {
    const { previous, next } = write;
    if (previous !== undefined) previous.next = next;
    if (next !== undefined) next.previous = previous;
    else if (previous !== undefined) this.#lastWriteByKey.set(key, previous);
    else this.#lastWriteByKey.delete(key);
    this.#wakeFrom(next);
  }

  /** Deferred, because the previous write is sent only after its link has been chosen. */
  #wakeFrom(first: Write | undefined): void {
    if (first?.wake === undefined) return;
    this.#timers.defer(() => {
      for (let write: Write | undefined = first; write?.wake !== undefined; write = write.next) {
        write.wake();
        if (write.link === undefined) return;
      }
    });
  }
}

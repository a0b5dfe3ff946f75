/**
 * Detects the queues of a BullMQ that bypassed the CommonJS loader, as in an ES module bundle. A load hook cannot do
 * that: it misses the modules that are imported together with the preload.
 */
import { EventEmitter } from 'node:events';

/** The constructor of every emitter calls `init`, which `node:domain` replaces in the same way. */
interface EmitterClass {
  init(this: EventEmitter, ...args: unknown[]): void;
}

/** A process can load the preload both inside and outside a test's context. */
const REACHED = Symbol.for('concord.bullmq.reached');
/** The members that `QueueBase` and `FlowProducer` share. Their names survive minification, unlike those of classes. */
const QUEUE_MEMBERS = ['Job', 'waitUntilReady', 'disconnect'];

/** Exempts a class and its subclasses from `watchUnreachedQueues()`. */
export function markReached({ prototype }: { prototype: object }): void {
  Object.defineProperty(prototype, REACHED, { value: true });
}

/** Calls `onQueue` at the start of the constructor of each unmarked queue, worker, listener or flow. */
export function watchUnreachedQueues(onQueue: () => void): void {
  const emitterClass = EventEmitter as unknown as EmitterClass;
  const { init } = emitterClass;
  emitterClass.init = function (...args) {
    if (QUEUE_MEMBERS.every((name) => name in this) && !(REACHED in this)) onQueue();
    init.apply(this, args);
  };
}

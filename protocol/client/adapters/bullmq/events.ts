/** Converts the queue's native events to the stream that BullMQ's `QueueEvents` reads. */
import type { StreamReadRaw } from 'bullmq';
import { ConcordError } from '../../../errors.js';
import type { JobEvent, LifecycleEvent } from '../../types.js';
import { failedReasonOf } from './children.js';
import { hasCode } from './failures.js';
import { jobIdOf, NATIVE_REASON_LENGTH_MAX } from './job-format.js';
import { toReturnValue } from './jobs.js';
import type { NativeQueue } from './native-queue.js';

type NativeEvent = Exclude<JobEvent | LifecycleEvent, { kind: 'over' | 'missed' }>;
type Fields = Readonly<Record<string, unknown>>;

/** How long a listener can resume with `lastEventId`, unless the queue has its own `keep_ms`. */
const RETENTION_MS = 3_600_000;
/** Bounds the memory for the field `prev`, which names the state that a job has left. */
const REMEMBERED_JOBS_MAX = 50_000;
const STATE_AFTER: Readonly<Record<string, string>> = {
  ready: 'wait',
  delayed: 'delayed',
  taken: 'active',
  completed: 'completed',
  dead: 'failed',
};

/** A queue records events from its first `QueueEvents` on, because they cost more than the rest of a job. */
export async function enableEvents({ handle, options }: NativeQueue): Promise<void> {
  const { keep_ms, lifecycle_events } = await handle.settings({}, options);
  if (keep_ms === 0 || !lifecycle_events)
    await handle.settings({ keep_ms: keep_ms || RETENTION_MS, lifecycle_events: true }, options);
}

export class EventStream {
  readonly #queue: NativeQueue;
  readonly #onError: (error: unknown) => void;
  #after: number | undefined;
  #subscription: Promise<() => void> | undefined;
  #events: NativeEvent[] = [];
  #wake = () => {};
  #isClosed = false;
  readonly #stateById = new Map<string, string>();

  constructor(queue: NativeQueue, lastEventId: string | undefined, onError: (error: unknown) => void) {
    this.#queue = queue;
    this.#onError = onError;
    this.#after = lastEventId && lastEventId !== '$' ? Number.parseInt(lastEventId, 10) : undefined;
  }

  /** Resolves once no later event can be missed. */
  async open(): Promise<void> {
    if (this.#isClosed) return;
    this.#subscription ??= this.#subscribe();
    await this.#subscription.catch((error: unknown) => {
      this.#subscription = undefined;
      throw error;
    });
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#wake();
    (await this.#subscription?.catch(() => undefined))?.();
  }

  /** Waits without a timeout, because closing the stream ends the wait. */
  async read(): Promise<StreamReadRaw> {
    await this.open();
    if (this.#events.length === 0 && !this.#isClosed && this.#subscription !== undefined)
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    const entries: [string, string[]][] = [];
    for (const event of this.#isClosed ? [] : this.#events.splice(0)) {
      const fields = await this.#translate(event);
      if (fields !== undefined) entries.push([`${event.number}-0`, Object.entries(fields).flat().map(String)]);
    }
    return [[this.#queue.qualifiedName, entries]];
  }

  async #subscribe(): Promise<() => void> {
    await enableEvents(this.#queue);
    const options = { after: this.#after, lifecycle: true, onError: () => {} };
    return await this.#queue.handle.listen((event) => this.#receive(event), options);
  }

  #receive(event: JobEvent | LifecycleEvent): void {
    if (event.kind === 'over') {
      // Obliterating the queue turns its events off, and restarts their numbers. The next read turns them on again.
      this.#subscription = undefined;
      if (hasCode(event.error, 'INVALID')) this.#after = undefined;
      else if (!hasCode(event.error, 'CLOSED')) this.#onError(event.error);
    } else if (event.kind !== 'missed') {
      this.#after = event.number;
      this.#events.push(event);
    } else if (this.#after !== 0) {
      const message = `${event.count} events of queue ${this.#queue.name} were discarded before this QueueEvents read them: check the states of the jobs that it waits for`;
      this.#onError(new ConcordError('TOO_SLOW', message));
    }
    this.#wake();
  }

  async #translate(event: NativeEvent): Promise<Fields | undefined> {
    const jobId = jobIdOf(event);
    const previous = this.#stateById.get(jobId);
    const prev = previous && { prev: previous };
    const state = STATE_AFTER[event.kind];
    if (this.#stateById.size >= REMEMBERED_JOBS_MAX) this.#stateById.clear();
    if (state !== undefined) this.#stateById.set(jobId, state);
    switch (event.kind) {
      case 'added':
        return { event: 'added', jobId, name: event.name ?? '' };
      case 'ready':
        // A change of the priority leaves the job waiting.
        return previous === 'wait' ? undefined : { event: 'waiting', jobId, ...prev };
      case 'delayed':
        return { event: 'delayed', jobId, delay: Date.now() - event.ago_ms + event.delay_ms };
      case 'taken':
        return { event: 'active', jobId, prev: 'waiting' };
      case 'completed':
        return { event: 'completed', jobId, returnvalue: toReturnValue(event.value), prev: 'active' };
      case 'dead':
        return { event: 'failed', jobId, failedReason: await this.#reasonOf(event), prev: 'active' };
      // The backend releases a failed attempt, so only a lost lock is a native failure.
      case 'failed':
        return { event: 'stalled', jobId };
      case 'removed':
      case 'replaced':
        return { event: 'removed', jobId, ...prev };
      case 'drained':
      case 'paused':
      case 'resumed':
        return { event: event.kind };
      case 'custom': {
        const fields = (event.value ?? {}) as Fields;
        if (fields['event'] === 'waiting-children') this.#stateById.set(String(fields['jobId']), fields['event']);
        return typeof fields['event'] === 'string' ? fields : undefined;
      }
      default:
        return undefined;
    }
  }

  /** The event's own reason must do if the job is gone, or cannot be read now. */
  async #reasonOf({ id, reason }: { readonly id: number; readonly reason: string }): Promise<string> {
    if (reason.length < NATIVE_REASON_LENGTH_MAX && !reason.startsWith('child ')) return reason;
    const read = async () => {
      const job = await this.#queue.handle.get(id, this.#queue.options);
      return job?.state === 'dead' ? await failedReasonOf(this.#queue, job) : reason;
    };
    return await read().catch(() => reason);
  }
}

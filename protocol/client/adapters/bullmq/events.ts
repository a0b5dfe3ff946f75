/** Converts the queue's native events to the stream that BullMQ's `QueueEvents` reads. */
import type { StreamReadRaw } from 'bullmq';
import { ConcordError } from '../../../errors.js';
import { fromPairs } from '../../../schema/primitives/named-values.js';
import { EVENT_RETENTION_MS } from '../../../schema/services/queues/bullmq-format.js';
import { isChildFailure } from '../../../wire/released-texts.js';
import { RESULT_GONE } from '../../queues/chunked/results.js';
import type { Cluster, JobEvent, LifecycleEvent } from '../../types.js';
import { hasCode, ignoring } from './failures.js';
import { FinishWaits } from './finish-waits.js';
import { toReturnValue } from './job-format.js';
import { getJobData } from './jobs.js';
import type { NativeQueue } from './native-queue.js';

type NativeEvent = Exclude<JobEvent | LifecycleEvent, { kind: 'over' | 'missed' }>;
type Fields = Readonly<Record<string, unknown>>;

const ENDING_EVENTS: ReadonlySet<unknown> = new Set(['completed', 'failed', 'removed']);
const BULLMQ_STATE_NAMES: Readonly<Record<string, string>> = {
  ready: 'wait',
  blocked: 'waiting-children',
  taken: 'active',
  dead: 'failed',
};

/**
 * A queue records events from its first `QueueEvents` on, because they cost more than the rest of a job. Returns true if
 * the queue already recorded them.
 */
export async function enableEvents(queue: NativeQueue): Promise<boolean> {
  const { handle, options } = queue;
  const { keep_ms, lifecycle_events, reposition } = await handle.settings({}, options);
  const wasEnabled = keep_ms > 0 && lifecycle_events;
  if (wasEnabled && reposition) return true;
  // Events slow the queue, so a user who cannot read them must fail first.
  await queue.read('queue.follow', []).catch(ignoring('INVALID'));
  await queue.administer('record_events', {}, () =>
    handle.settings({ keep_ms: keep_ms || EVENT_RETENTION_MS, lifecycle_events: true, reposition: true }, options),
  );
  return wasEnabled;
}

export class EventStream {
  readonly #queue: NativeQueue;
  readonly #onError: (error: unknown) => void;
  readonly #waits: FinishWaits;
  /** The client of the last subscription. Event numbers are valid only in its cluster. */
  #cluster: Cluster | undefined;
  #after: number | undefined;
  #subscription: Promise<() => void> | undefined;
  #events: NativeEvent[] = [];
  #wake = () => {};
  #isClosed = false;

  constructor(queue: NativeQueue, lastEventId: string | undefined, onError: (error: unknown) => void) {
    this.#queue = queue;
    this.#onError = onError;
    this.#waits = FinishWaits.open(queue);
    this.#after = lastEventId && lastEventId !== '$' ? Number.parseInt(lastEventId, 10) : undefined;
  }

  get isClosed(): boolean {
    return this.#isClosed;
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

  close(): void {
    if (!this.#isClosed) this.#waits.close(this.#queue);
    this.#isClosed = true;
    this.#wake();
    this.#subscription?.then(
      (unsubscribe) => unsubscribe(),
      () => {},
    );
  }

  /** Waits without a timeout, because closing the stream ends the wait. */
  async read(): Promise<StreamReadRaw> {
    // After `disconnect()`, BullMQ keeps reading, and pauses only after an error.
    if (this.#isClosed) throw new ConcordError('CLOSED', 'the QueueEvents is disconnected');
    await this.open();
    if (this.#events.length === 0 && !this.#isClosed && this.#subscription !== undefined)
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    const entries: [string, string[]][] = [];
    for (const event of this.#isClosed ? [] : this.#events.splice(0)) {
      const fields = await this.#translate(event);
      if (ENDING_EVENTS.has(fields?.['event'])) this.#waits.onJobEnded(String(fields?.['jobId']));
      if (fields !== undefined) entries.push([`${event.number}-0`, Object.entries(fields).flat().map(String)]);
    }
    return [[this.#queue.qualifiedName, entries]];
  }

  async #subscribe(): Promise<() => void> {
    const { cluster } = this.#queue;
    const wasEnabled = await enableEvents(this.#queue);
    if (this.#cluster !== undefined && this.#cluster !== cluster) {
      this.#after = undefined;
      const message = `the cluster of queue ${this.#queue.name} was replaced, so this QueueEvents can have missed events`;
      this.#onError(new ConcordError('TOO_SLOW', message));
    }
    this.#cluster = cluster;
    if (this.#after !== undefined) await this.#checkCursor(this.#after, wasEnabled);
    const options = { after: this.#after, lifecycle: true, onError: () => {} };
    const unsubscribe = await this.#queue.handle.listen((event) => this.#receive(event), options);
    this.#waits.recheck();
    return unsubscribe;
  }

  /** Reports once if the listener asks for events that were not recorded, such as those after an id from Redis. */
  async #checkCursor(after: number, wasEnabled: boolean): Promise<void> {
    const [page, { counts = [] }] = await Promise.all([this.#queue.read('queue.follow', []), this.#queue.status()]);
    const { last = 0 } = fromPairs(page);
    if (after >= 0 && after <= last && (wasEnabled || !counts.some(Boolean))) return;
    this.#after = last;
    const message = `queue ${this.#queue.name} has not recorded the events after ${after}, so this QueueEvents gets only new events: check the states of the jobs that it waits for`;
    this.#onError(new ConcordError('TOO_SLOW', message));
  }

  #receive(event: JobEvent | LifecycleEvent): void {
    if (event.kind === 'over') {
      // Obliterating the queue turns its events off, and restarts their numbers. The next read turns them on again.
      this.#subscription = undefined;
      if (hasCode(event.error, 'INVALID')) this.#after = undefined;
      else void this.#queue.connection.explain(event.error).then((error) => this.#onEnded(error));
    } else if (event.kind !== 'missed') {
      this.#after = event.number;
      this.#events.push(event);
    } else if (this.#after !== 0) {
      this.#waits.recheck();
      const message = `${event.count} events of queue ${this.#queue.name} were discarded before this QueueEvents read them: check the states of the jobs that it waits for`;
      this.#onError(new ConcordError('TOO_SLOW', message));
    }
    this.#wake();
  }

  #onEnded(error: unknown): void {
    // The stream continues on a restored cluster.
    if (hasCode(error, 'UNREACHABLE') || this.#isClosed) return;
    this.#waits.fail(`cannot receive the events of queue ${this.#queue.name}: ${(error as Error).message}`);
    if (!hasCode(error, 'CLOSED')) this.#onError(error);
  }

  async #translate(event: NativeEvent): Promise<Fields | undefined> {
    const jobId = event.key ?? String(event.id);
    const previous = 'previous' in event && event.previous;
    const prev = previous && { prev: BULLMQ_STATE_NAMES[previous] ?? previous };
    switch (event.kind) {
      case 'added':
        return { event: 'added', jobId, name: event.name ?? '' };
      case 'ready':
        return { event: 'waiting', jobId, ...prev };
      case 'delayed':
        return { event: 'delayed', jobId, delay: Date.now() - event.ago_ms + event.delay_ms };
      case 'taken':
        return { event: 'active', jobId, prev: 'waiting' };
      case 'completed':
        if (event.resultError === RESULT_GONE) await this.#onResultGone(jobId);
        return { event: 'completed', jobId, returnvalue: toReturnValue(event.value), prev: 'active' };
      case 'dead':
        return { event: 'failed', jobId, failedReason: await this.#reasonOf(jobId, event.reason), prev: 'active' };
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
        return typeof fields['event'] === 'string' ? fields : undefined;
      }
      default:
        return undefined;
    }
  }

  async #onResultGone(jobId: string): Promise<void> {
    const message = `job ${jobId} of queue ${this.#queue.name} has completed, but its large return value was removed before this QueueEvents read it: keep completed jobs for longer`;
    this.#waits.onJobEnded(jobId, message);
    this.#onError(new ConcordError('TOO_SLOW', message));
    // The waits must fail before the event resolves them with null.
    await new Promise(process.nextTick);
  }

  /** The event's own reason must do if the job is gone, or cannot be read now. */
  async #reasonOf(jobId: string, reason: string): Promise<string> {
    if (!isChildFailure(reason)) return reason;
    return (await getJobData(this.#queue, jobId).catch(() => undefined))?.failedReason ?? reason;
  }
}

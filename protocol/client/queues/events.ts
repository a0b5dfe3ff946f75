/** What becomes of the jobs of a queue, as programs hear it: all that listen to one queue share one command, which waits in the cluster for news. */
import { CallbackTimer } from '../../alarms.js';
import { decodeBody } from '../../body-value.js';
import { ConcordError, type ErrorCode } from '../../errors.js';
import type { Destination } from '../../groups.js';
import { decodeIdBitmap, hasIdBitmap } from '../../job-ids.js';
import type { ArgumentOf, ResultOf } from '../../operations.js';
import { QUEUES } from '../../services/queues.js';
import { callListener } from '../callbacks.js';
import { Backoff } from '../links/backoff.js';
import { onAbort } from '../session/abort.js';
import { needFunction, optionsOf, timeWithWait, waitOf } from '../session/arguments.js';
import type { ClusterConnection } from '../session/connection.js';
import { givenUp } from '../session/ending.js';
import { valueIn } from '../session/receipts.js';
import type { CallOptions } from '../session/types.js';
import { decodeResult } from './results.js';
import type { JobEvent, JobStatus } from './types.js';
import { withFallback } from './upkeep.js';

type Heard = ResultOf<'queue.events'>;
type Told = Heard[2][number];
type Listener = (news: JobEvent) => void;

interface JobLookup {
  /** The job is dead or gone, so waiting is pointless even if no event of it is retained. */
  readonly hasEnded: boolean;
  readonly report: JobStatus | undefined;
}

/** In place of a job id: the listener receives the events of all jobs. */
const ALL_JOBS = -1;
const ENDINGS: ReadonlySet<JobEvent['kind']> = new Set(['completed', 'dead', 'removed', 'purged', 'expired']);
/** Programs that log the `reason` of every job that did not complete get a text for these events too. */
const REASONS = {
  removed: 'the job was removed',
  purged: 'the job was purged',
  expired: 'the job expired before a worker took it',
  redriven: 'the job was redriven',
  released: 'the job was returned to the queue without a failure',
} as const;

/** How long one command waits for news, ms. Then the next one does. */
const WAIT_MS = 30_000;
const PAUSE_MS = { first: 100, last: 5000 };
const MOST = QUEUES.limits.messages_per_command_max.value;
/** After these errors no second attempt helps. */
const FINAL: ReadonlySet<ErrorCode> = new Set(['INVALID', 'NOT_ALLOWED', 'FORBIDDEN', 'CLOSED']);

export class JobEvents {
  readonly #connection: ClusterConnection;
  readonly #place: Destination;
  readonly #idle: () => void;
  /** By job id, so that a purge of many jobs does not call every waiting `result` for each of them. */
  readonly #listeners = new Map<number, Set<Listener>>();
  /** Number of the last event that was heard; undefined while nobody listens. */
  #last: number | undefined;
  /** Resolves once nothing can be missed any more. */
  #begun: Promise<void> | undefined;
  /** Ends the command that waits for news. */
  #stop = new AbortController();

  /** `idle`: called when nobody listens any more. */
  constructor(connection: ClusterConnection, place: Destination, idle: () => void) {
    this.#connection = connection;
    this.#place = place;
    this.#idle = idle;
  }

  /** Calls `listener` with all that happens from when this resolves on. Returns a function that removes the listener. */
  async listen(listener: Listener, id = ALL_JOBS): Promise<() => void> {
    needFunction('the listener', listener);
    // The same function may listen twice.
    const own = (news: JobEvent) => listener(news);
    const listeners = this.#listeners.get(id) ?? new Set();
    this.#listeners.set(id, listeners.add(own));
    const stop = () => {
      if (!listeners.delete(own) || listeners.size > 0) return;
      this.#listeners.delete(id);
      if (this.#listeners.size === 0) this.#end();
    };
    try {
      this.#begun ??= this.#begin();
      await this.#begun;
    } catch (error) {
      stop();
      throw error;
    }
    return stop;
  }

  /** The last that is known of a job. With `wait_ms` that is its end, if it comes in time. */
  async result(
    id: number,
    given: (CallOptions & { readonly wait_ms?: number }) | undefined,
  ): Promise<JobStatus | undefined> {
    const { wait_ms, ...options } = optionsOf(given);
    const wait = waitOf(wait_ms, 0);
    const { signal } = this.#connection.check(options);
    const known = await this.#find(id, options);
    if (wait === 0 || isOver(known.report)) return known.report;
    let settle = (_: JobStatus | ConcordError | undefined) => {};
    const settled = new Promise<JobStatus | ConcordError | undefined>((resolve) => {
      settle = resolve;
    });
    const look = (death?: JobStatus) =>
      this.#find(id, options).then(
        ({ hasEnded, report }) => hasEnded && settle(report ?? death),
        (error: ConcordError) => settle(death ?? error),
      );
    const late = new CallbackTimer(() => settle(undefined));
    const unlisten = await this.listen((news) => {
      if (news.kind === 'missed') void look();
      // Deleting a queue purges its jobs and then discards its events, possibly before this client has read them.
      else if (news.kind === 'over') void look().then(() => settle(news.error));
      // The shared subscription can lag, and deliver the death of a job that has been redriven since.
      else if (news.kind === 'dead') void look(news);
      else if (isOver(news)) settle(news);
    }, id);
    const unheard = onAbort(signal, () => settle(givenUp('CANCELLED', true)));
    this.#connection.alarms.set(late, wait);
    // It may have ended before anybody listened.
    void look();
    try {
      const end = await settled;
      if (end instanceof ConcordError) throw end;
      return end ?? (await this.#find(id, options)).report;
    } finally {
      this.#connection.alarms.clear(late);
      unheard();
      unlisten();
    }
  }

  #find(id: number, options: CallOptions): Promise<JobLookup> {
    const current = this.#connection.askAt(this.#place, 'queue.report', [id], options, ({ value }) => {
      const [hasEnded, found] = value as ResultOf<'queue.report'>;
      return { hasEnded, report: found === null ? undefined : reportOf([id, ...found]) };
    });
    return withFallback(current, () =>
      this.#connection.askAt(this.#place, 'queue.recall', [id], options, ({ value }) => {
        const found = value as ResultOf<'queue.recall'>;
        const report = found === null ? undefined : reportOf([id, ...found]);
        return { hasEnded: isOver(report), report };
      }),
    );
  }

  async #begin(): Promise<void> {
    this.#stop = new AbortController();
    const { signal } = this.#stop;
    const [last] = await this.#ask(null, 0, signal);
    this.#last = last;
    void this.#hear(signal);
  }

  #end(): void {
    this.#begun = undefined;
    this.#last = undefined;
    this.#stop.abort();
    this.#idle();
  }

  /** Asks for news until nobody listens any more. What is lost on the way is asked for again: so each event is heard once. */
  async #hear(signal: AbortSignal): Promise<void> {
    const { alarms, random } = this.#connection;
    const backoff = new Backoff(random, PAUSE_MS.first, PAUSE_MS.last);
    while (!signal.aborted)
      try {
        const [last, missed, told] = await this.#ask(this.#last ?? 0, WAIT_MS, signal);
        if (signal.aborted) return;
        backoff.reset();
        this.#last = last;
        if (missed > 0) this.#tell({ kind: 'missed', count: missed });
        for (const one of told) {
          const [first, kind, ago_ms, value] = one;
          if (!hasIdBitmap(kind, value)) this.#tell(reportOf(one));
          else {
            for (const id of decodeIdBitmap(first, value)) this.#tell(reportOf([id, kind, ago_ms, null]));
            // One response can cover a million jobs. Let the listeners run before more calls are queued.
            await undefined;
            if (signal.aborted) return;
          }
        }
      } catch (error) {
        if (signal.aborted) return;
        if (error instanceof ConcordError && FINAL.has(error.code)) {
          this.#tell({ kind: 'over', error });
          this.#end();
          return;
        }
        await new Promise<void>((resolve) => alarms.set(new CallbackTimer(resolve), backoff.next()));
      }
  }

  #ask(after: number | null, wait_ms: number, signal: AbortSignal): Promise<Heard> {
    const timeout_ms = timeWithWait(undefined, this.#connection.settings.timeout_ms, wait_ms);
    const argument: ArgumentOf<'queue.listen'> = [after, MOST, wait_ms];
    const run = (name: 'queue.events' | 'queue.listen') =>
      this.#connection.runAt(this.#place, name, argument, { timeout_ms, signal }, valueIn<Heard>);
    return withFallback(run('queue.events'), async () => {
      const heard = await run('queue.listen');
      const [last, missed, told] = heard;
      // If the upgrade of the cluster ended during the wait, the response can skip events of the newer kinds.
      return after !== null && last - after > missed + told.length ? await run('queue.events') : heard;
    });
  }

  /** Listeners run the program's own code, so call them later. */
  #tell(news: JobEvent): void {
    const name = `queue ${this.#place.name}: a listener`;
    for (const id of 'id' in news ? [ALL_JOBS, news.id] : this.#listeners.keys())
      for (const listener of this.#listeners.get(id) ?? []) queueMicrotask(() => callListener(name, listener, news));
  }
}

function reportOf([id, kind, ago_ms, value]: Told): JobStatus {
  if (kind === 'completed') return { kind, id, ago_ms, ...decodeResult(value) };
  const said = value === null ? undefined : decodeBody(value);
  if (kind === 'progress') return { kind, id, ago_ms, value: said };
  if (kind === 'failed' || kind === 'dead') return { kind, id, ago_ms, reason: typeof said === 'string' ? said : '' };
  return { kind, id, ago_ms, reason: REASONS[kind] };
}

function isOver(news: JobStatus | undefined): boolean {
  return news !== undefined && ENDINGS.has(news.kind);
}

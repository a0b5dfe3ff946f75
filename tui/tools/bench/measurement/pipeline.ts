/** Keeps a constant number of calls in flight: each slot makes its next call as soon as the last one completes. */
import { performance } from 'node:perf_hooks';
import { ConcordError } from '../../../../protocol/errors.js';
import type { LatencyHistogram } from './histogram.js';

/** Delay before a slot's next call after a failure, so that a cluster that rejects calls is not flooded. */
export const FAILURE_BACKOFF_MS = 5;
/** A pipeline continues after a failed call, but stops once this many calls have failed. */
export const PIPELINE_FAILURES_MAX = 1000;

export interface PipelineOptions {
  /** One function per client that makes one call. They are assigned to the pipeline's slots round-robin. */
  readonly calls: readonly (() => Promise<unknown>)[];
  readonly depth: number;
  readonly calls_max: number;
}

export class CallPipeline {
  readonly #ended = Promise.withResolvers<void>();
  /** Resolves when the pipeline has stopped and no call is in flight. */
  readonly ended = this.#ended.promise;
  readonly #now: () => number;
  readonly #failuresByCode = new Map<string, number>();
  #remainingCalls: number;
  #activeSlots = 0;
  #successCount = 0;
  #failureCount = 0;
  #firstFailure: ConcordError | null = null;
  #latencies: LatencyHistogram | null = null;

  /** Starts making calls immediately. `now` returns the time in ms. */
  constructor(options: PipelineOptions, now: () => number = () => performance.now()) {
    this.#now = now;
    this.#remainingCalls = options.calls_max;
    this.#activeSlots = options.depth;
    for (let i = 0; i < options.depth; i++) {
      const call = options.calls[i % options.calls.length];
      if (call === undefined) this.#closeSlot();
      else this.#runSequentialCalls(call);
    }
    if (options.depth === 0) this.#ended.resolve();
  }

  get successCount(): number {
    return this.#successCount;
  }

  get failureCount(): number {
    return this.#failureCount;
  }

  get failuresByCode(): ReadonlyMap<string, number> {
    return this.#failuresByCode;
  }

  get isDone(): boolean {
    return this.#activeSlots === 0;
  }

  get hasTooManyFailures(): boolean {
    return this.#failureCount >= PIPELINE_FAILURES_MAX;
  }

  get firstFailure(): ConcordError | null {
    return this.#firstFailure;
  }

  /** Records the latencies of calls that complete from now on. Null stops the recording. */
  recordInto(latencies: LatencyHistogram | null): void {
    this.#latencies = latencies;
  }

  /** Waits until the pipeline has ended. @throws ConcordError the first failure, if any call failed */
  async finish(): Promise<void> {
    await this.ended;
    if (this.#firstFailure !== null) throw this.#firstFailure;
  }

  stop(): void {
    this.#remainingCalls = 0;
  }

  /** Makes one call after another. The callbacks are created only once, to keep the overhead per call low. */
  #runSequentialCalls(call: () => Promise<unknown>): void {
    let started = 0;
    const next = () => {
      if (this.#remainingCalls === 0) {
        this.#closeSlot();
        return;
      }
      this.#remainingCalls--;
      started = this.#now();
      call().then(onSuccess, onFailure);
    };
    const onSuccess = () => {
      this.#successCount++;
      this.#latencies?.record(this.#now() - started);
      next();
    };
    const onFailure = (error: unknown) => {
      this.#countFailure(error instanceof ConcordError ? error : new ConcordError('INTERNAL', String(error)));
      setTimeout(next, FAILURE_BACKOFF_MS);
    };
    next();
  }

  #countFailure(error: ConcordError): void {
    this.#failuresByCode.set(error.code, (this.#failuresByCode.get(error.code) ?? 0) + 1);
    this.#failureCount++;
    this.#firstFailure ??= error;
    if (this.hasTooManyFailures) this.stop();
  }

  #closeSlot(): void {
    this.#activeSlots--;
    if (this.#activeSlots === 0) this.#ended.resolve();
  }
}

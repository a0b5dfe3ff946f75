/** Keeps calls under way, always the same number: each is followed by the next one as soon as it is answered. */
import { performance } from 'node:perf_hooks';
import { ConcordError } from '../../protocol/errors.js';
import { createDeferred } from '../control-flow.js';
import type { LatencyHistogram } from './histogram.js';

/** A place whose call failed waits so long before the next one, ms: a cluster that refuses is not flooded. */
const FAILURE_BACKOFF_MS = 5;
/** Failures after which a pipeline ends. */
export const PIPELINE_FAILURES_MAX = 1000;

/** What to call, and how much of it. */
export interface PipelineOptions {
  /** Ways to make the call, one a client. The places of the pipeline are dealt out to them in turn. */
  readonly calls: readonly (() => Promise<unknown>)[];
  /** Calls under way at once. */
  readonly depth: number;
  /** Calls in all. */
  readonly calls_max: number;
}

/** A pipeline. Calls that fail are counted, and it goes on up to a number of them. */
export class CallPipeline {
  readonly #ended = createDeferred();
  /** Resolves when nothing is under way any more. */
  readonly ended = this.#ended.promise;
  readonly #now: () => number;
  readonly #failuresByCode = new Map<string, number>();
  #remainingCalls: number;
  /** Places that still have a call under way, or will have one. */
  #activeSlots = 0;
  #successCount = 0;
  #failureCount = 0;
  #firstFailure: ConcordError | null = null;
  #latencies: LatencyHistogram | null = null;

  /** Starts at once. `now` in ms. */
  constructor(options: PipelineOptions, now: () => number = () => performance.now()) {
    this.#now = now;
    this.#remainingCalls = options.calls_max;
    this.#activeSlots = options.depth;
    for (let i = 0; i < options.depth; i++) {
      const call = options.calls[i % options.calls.length];
      if (call === undefined) this.#closeSlot();
      else this.#runSlot(call);
    }
    if (options.depth === 0) this.#ended.resolve();
  }

  /** Calls that were answered so far. */
  get successCount(): number {
    return this.#successCount;
  }

  /** Failed calls. */
  get failureCount(): number {
    return this.#failureCount;
  }

  /** Failed calls by code. */
  get failuresByCode(): ReadonlyMap<string, number> {
    return this.#failuresByCode;
  }

  /** Nothing is under way any more. */
  get isDone(): boolean {
    return this.#activeSlots === 0;
  }

  /** It has ended because too many calls failed. */
  get hasTooManyFailures(): boolean {
    return this.#failureCount >= PIPELINE_FAILURES_MAX;
  }

  /** The first failure. */
  get firstFailure(): ConcordError | null {
    return this.#firstFailure;
  }

  /** Records what is answered from now on; null for nothing. */
  recordInto(latencies: LatencyHistogram | null): void {
    this.#latencies = latencies;
  }

  /** Waits for the end. @throws ConcordError the first failure, if a call has failed */
  async finish(): Promise<void> {
    await this.ended;
    if (this.#firstFailure !== null) throw this.#firstFailure;
  }

  /** Makes no further call. */
  stop(): void {
    this.#remainingCalls = 0;
  }

  /** One place in the pipeline. What it needs is made once, so that a call costs this process as little as may be. */
  #runSlot(call: () => Promise<unknown>): void {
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

/** Runs the durable steps and sleeps of one delivery of a job. */
import { ConcordError } from '../../errors.js';
import { checkDuration, checkFunction, checkName, describeValue, throwInvalid } from '../session/arguments.js';
import { isAwaitedBy } from '../session/async-stack.js';
import { decodeSavedValue, encodeStepResult, type SavedState } from './saved-state.js';
import type { DurableSteps } from './step-types.js';

export interface StepHost {
  loadState(): Promise<SavedState>;
  /** @throws if the worker no longer has the job, so that no further step may start */
  checkActive(): void;
  /** Rejects if the cluster cannot store step results. */
  checkSupport(): Promise<void>;
  storeResult(name: string, result: Buffer): Promise<unknown>;
  /** Stores the sleeps, and requeues the job in the same command. */
  release(sleeps: string[], delay_ms: number): Promise<unknown>;
  /** Stops waiting for the handler. The attempt ends as `outcome` does. */
  endAttempt(outcome: Promise<unknown>): void;
  /** Resolves at the end of this event loop iteration. */
  nextIteration(): Promise<void>;
}

export class StepRunner implements DurableSteps {
  /** Settles when every `sleep()` so far is skipped or stored. The worker must not ack the job before. */
  pendingSleeps: Promise<unknown> | undefined;
  readonly #host: StepHost;
  readonly #usedNames = new Set<string>();
  /** The errors for results that cannot be stored. A retry would only repeat the side effects of their steps. */
  readonly #resultErrors = new Set<unknown>();
  /** The duration of each sleep that the release will store. */
  readonly #newSleeps = new Map<string, number>();
  #runningStepCount = 0;
  #onStepEnded: (() => void) | undefined;
  #suspension: Promise<void> | undefined;
  #isSuspended = false;

  constructor(host: StepHost) {
    this.#host = host;
  }

  isResultError(error: unknown): boolean {
    return this.#resultErrors.has(error);
  }

  async step<T>(name: string, run: () => T | PromiseLike<T>): Promise<T> {
    if (this.#isSuspended) return await forever();
    checkFunction('the second argument of step(name, run)', run);
    this.#claimName(name);
    this.#runningStepCount++;
    try {
      const stored = (await this.#host.loadState()).steps.get(name);
      // Even the first run gets the stored value, so that every delivery continues with the same one.
      return decodeSavedValue(stored ?? (await this.#runStep(name, run))) as T;
    } catch (error) {
      // The handler can try a failed step again.
      this.#usedNames.delete(name);
      throw error;
    } finally {
      this.#runningStepCount--;
      this.#onStepEnded?.();
    }
  }

  async sleep(name: string, ms: number): Promise<void> {
    if (this.#isSuspended) return await forever();
    if (ms === undefined || ms === null) throwInvalid('sleep() takes (name, ms): the duration is missing');
    const delay_ms = checkDuration('ms', ms);
    this.#claimName(name);
    const skipping = this.#skipOrSuspend(name, delay_ms);
    this.pendingSleeps = Promise.all([this.pendingSleeps, skipping]);
    this.pendingSleeps.catch(() => {});
    if (this.#runningStepCount > 0) {
      // The caller can await this call only after it has returned.
      await this.#host.nextIteration();
      // The sleep and the step would wait for each other.
      if (isAwaitedBy(this.#runStep)) {
        const message = `cannot sleep ${describeValue(name)} inside a step: end the step before the sleep`;
        return await this.#endAttempt(Promise.reject(new ConcordError('INVALID', message)));
      }
    }
    if (!(await skipping.catch(() => false))) await this.#endAttempt(skipping);
  }

  /** A failure goes to the worker too, because a `catch` in the handler would continue without the sleep. */
  #endAttempt(outcome: Promise<unknown>): Promise<never> {
    this.#host.endAttempt(outcome);
    return forever();
  }

  #claimName(name: string): void {
    checkName('the name of a step or sleep', name);
    if (this.#usedNames.has(name))
      throwInvalid(
        `the job already has a step or sleep named ${describeValue(name)}: in a loop, add the index to the name`,
      );
    this.#usedNames.add(name);
  }

  /** Each runner has its own closure, by which `sleep` recognizes that one of the runner's steps awaits it. */
  readonly #runStep = async (name: string, run: () => unknown): Promise<Buffer> => {
    await this.#host.checkSupport();
    this.#host.checkActive();
    const value = await run();
    try {
      const result = encodeStepResult(value);
      await this.#host.storeResult(name, result);
      return result;
    } catch (cause) {
      if (!(cause instanceof ConcordError) || (cause.code !== 'INVALID' && cause.code !== 'TOO_BIG')) throw cause;
      const error = new ConcordError(cause.code, `step ${describeValue(name)} has run, but ${cause.message}`);
      this.#resultErrors.add(error);
      throw error;
    }
  };

  /** Resolves with true if an earlier delivery has stored the sleep, and with false once this one has. */
  async #skipOrSuspend(name: string, delay_ms: number): Promise<boolean> {
    if ((await this.#host.loadState()).sleeps.has(name)) return true;
    this.#newSleeps.set(name, delay_ms);
    this.#suspension ??= this.#suspend();
    await this.#suspension;
    return false;
  }

  /** Releases the job once no parallel branch of the handler runs a step, which would otherwise run again. */
  async #suspend(): Promise<void> {
    do {
      while (this.#runningStepCount > 0)
        await new Promise<void>((resolve) => {
          this.#onStepEnded = resolve;
        });
      // A branch can now start its next step or sleep, or fail the attempt.
      await this.#host.nextIteration();
    } while (this.#runningStepCount > 0);
    this.#isSuspended = true;
    this.#host.checkActive();
    await this.#host.release([...this.#newSleeps.keys()], Math.max(...this.#newSleeps.values()));
  }
}

/** Each call needs its own promise, so that the handler that awaits it can be garbage collected. */
function forever(): Promise<never> {
  return new Promise(() => {});
}

/** Runs the durable steps and sleeps of one delivery of a job. protocol/client/docs/steps.md has the replay rules. */

import { ConcordError } from '../../../errors.js';
import { JOB_UPDATE_SERVICE, type JobUpdate } from '../../../schema/services/queues/job-updates.js';
import { checkDuration, checkFunction, checkName, describeValue, throwInvalid } from '../../session/arguments.js';
import { isAwaitedBy } from '../../session/calls/async-stack.js';
import { enclosingGuards, type Guard } from '../../session/guard-scope.js';
import type { ChildJob } from '../flows/child-job.js';
import { type EncodedChildren, encodeChildren } from '../flows/flows.js';
import type { RetryPolicy } from '../retry-policy.js';
import type { FlowChild } from '../types.js';
import { describeError } from '../workers/error-description.js';
import { decodeSavedValue, encodeStepResult, FAILURE_PREFIX, type SavedState } from './saved-state.js';
import { StepJournal } from './step-journal.js';
import { type StepClock, StepOrder } from './step-order.js';
import { parseStepPolicy, stepBackoff } from './step-retries.js';
import type { DurableSteps, StepOptions } from './step-types.js';

const ENTRIES_MAX = JOB_UPDATE_SERVICE.limits.job_state_entries_max.value;
const TIMER_MS_MAX = 2 ** 31 - 1;

export interface StepHost extends StepClock {
  readonly queue: string;
  loadState(): Promise<SavedState>;
  /** @throws if the worker no longer has the job, so that no further step may start */
  checkActive(): void;
  isAborted(): boolean;
  /** Rejects if the cluster cannot store step results. */
  checkSupport(): Promise<void>;
  store(change: JobUpdate): Promise<unknown>;
  /** Stores the sleeps, and requeues the job in the same command. */
  release(sleeps: string[], delay_ms: number): Promise<unknown>;
  /** Adds the children of each call, and blocks the job in the same command. */
  spawn(calls: ReadonlyMap<string, EncodedChildren>): Promise<unknown>;
  children(): Promise<ChildJob[]>;
  /** Stops waiting for the handler. The attempt ends as `outcome` does. */
  endAttempt(outcome: Promise<unknown>): void;
  warn(text: string, cause: unknown): void;
  random(): number;
}

interface Replay {
  readonly journal: StepJournal;
  readonly order: StepOrder;
  readonly sleeps: SavedState['sleeps'];
}

export class StepRunner implements DurableSteps {
  readonly #host: StepHost;
  readonly #usedNames = new Set<string>();
  /** The errors for results that cannot be stored. A retry would only repeat the side effects of their steps. */
  readonly #resultErrors = new Set<unknown>();
  /** The duration of each sleep that the release will store. */
  readonly #newSleeps = new Map<string, number>();
  readonly #newChildren = new Map<string, EncodedChildren>();
  readonly #backoffs = new Set<{ readonly end_ms: number; readonly cancel: () => void }>();
  readonly #idleWaiters: (() => void)[] = [];
  /** The calls of `run` in progress, except those that have returned the job. */
  readonly #runs = new Set<() => Promise<unknown>>();
  /** The busy calls that never end: each that has failed the attempt, and each `run` that awaits an abandoned call. */
  readonly #stuckCalls = new Set<object>();
  #replay: Replay | undefined;

  /** The calls that are running, or waiting for their stored outcome. A backoff and a new sleep do not count. */
  #busyCount = 0;
  #suspension: Promise<void> | undefined;
  #isSuspended = false;
  #hasThrown = false;
  #handlerState: 'running' | 'returned' | 'failed' = 'running';

  constructor(host: StepHost) {
    this.#host = host;
  }

  get hasNewSleeps(): boolean {
    return this.#newSleeps.size + this.#newChildren.size > 0;
  }

  async step<T>(name: string, run: () => T | PromiseLike<T>, options?: StepOptions): Promise<T> {
    if (this.#isSuspended) return await this.#abandonCaller();
    const isLate = this.#handlerState !== 'running';
    const policy = parseStepPolicy(options);
    this.#claimName(name);
    this.#busyCount++;
    try {
      const replay = await this.#load();
      const { journal, order } = replay;
      const isNested = this.#runs.size > 0 && isAwaitedBy(this.#runStep);
      if (isNested) journal.nestedSteps.add(name);
      const stored = journal.takeOutcome(name);
      if (stored !== undefined) {
        await order.stored(stored.rank);
        if ('failure' in stored) throw journal.replay(stored.failure);
        return decodeSavedValue(stored.result) as T;
      }
      checkFunction('the second argument of step(name, run)', run);
      // A running step needs its nested steps in order to settle.
      if (isLate && !isNested) throwInvalid(`cannot run step ${describeValue(name)}: the handler has ended`);
      // Even the first run gets the stored value, so that every delivery continues with the same one.
      return decodeSavedValue(await this.#runStep(name, run, policy, replay)) as T;
    } catch (error) {
      // The handler can try a failed step again.
      this.#usedNames.delete(name);
      throw error;
    } finally {
      this.#onCallEnded();
    }
  }

  sleep(name: string, ms: number): Promise<void> {
    return this.#waitDurably(name, ({ sleeps, order }) => {
      if (sleeps.has(name)) return order.sleep();
      if (typeof ms === 'number' && ms < 0) return Promise.resolve();
      if (ms === undefined || ms === null) throwInvalid('sleep() takes (name, ms): the duration is missing');
      const delay_ms = checkDuration('ms', ms);
      return () => this.#newSleeps.set(name, delay_ms);
    });
  }

  runChildren<Result>(name: string, children: readonly FlowChild[]): Promise<ChildJob<Result>[]> {
    const encoded = Array.isArray(children) ? encodeChildren(this.#host.queue, children) : undefined;
    return this.#waitDurably(name, ({ journal, order }) => {
      const stored = journal.takeOutcome(name);
      if (stored !== undefined && 'result' in stored) {
        const range = decodeSavedValue(stored.result) as [number, number];
        return order
          .stored(stored.rank)
          .then(async () => (await this.#host.children()).slice(...range) as ChildJob<Result>[]);
      }
      if (encoded === undefined)
        throwInvalid(`runChildren() takes (name, array of jobs), got ${describeValue(children)}`);
      return encoded.count === 0 ? Promise.resolve([]) : () => this.#newChildren.set(name, encoded);
    });
  }

  /** `decide` returns the outcome of a wait that is over, or a function that registers a new wait for the release. */
  async #waitDurably<T>(name: string, decide: (replay: Replay) => Promise<T> | (() => unknown)): Promise<T> {
    if (this.#isSuspended) return await this.#abandonCaller();
    const isLate = this.#handlerState !== 'running';
    this.#claimName(name);
    const canBeInStep = this.#busyCount++ > 0;
    try {
      const decision = decide(await this.#load().catch((error) => this.#failAttempt(error)));
      if (typeof decision !== 'function') return await decision;
      // The caller can await this call only after it has returned.
      if (canBeInStep) await this.#host.nextIteration();
      // The sleep and the step would wait for each other.
      if (canBeInStep && isAwaitedBy(this.#runStep)) {
        const message = `cannot sleep or run children inside a step: end the step before ${describeValue(name)}`;
        await this.#failAttempt(new ConcordError('INVALID', message));
      }
      if (!isLate) decision();
    } finally {
      this.#onCallEnded();
    }
    this.#suspendWhenIdle();
    return await this.#abandonCaller();
  }

  /** Call when the handler has ended. Resolves when no step runs, and any sleep that was not awaited is stored. */
  async drain(hasFailed: boolean): Promise<void> {
    this.#handlerState = hasFailed ? 'failed' : 'returned';
    this.#hasThrown = hasFailed;
    await this.#untilIdle();
    this.#cancelBackoffs();
    await this.#suspension;
  }

  /** Decides how the job continues after the handler's error. `isLastAttempt`: a nack makes it a dead letter. */
  onAttemptFailed(error: unknown, isLastAttempt: boolean): 'nack' | 'reject' | 'release' {
    this.#handlerState = 'failed';
    this.#cancelBackoffs();
    const journal = this.#replay?.journal;
    const isFinal = this.#resultErrors.has(error) || journal?.isExhaustedBy(error) === true;
    const unrecognized = journal?.findUnrecognized(error);
    const isFree = unrecognized !== undefined || journal?.isCounted(error);
    if (unrecognized !== undefined) {
      const advice = 'compare `error.name` or `error.code` instead of using `instanceof`';
      this.#host.warn(
        `step ${describeValue(unrecognized)} runs again, because the handler rethrew its replayed failure; ${advice}`,
        error,
      );
      journal?.stopRecording();
    }
    // After a timeout, as after a crash, the handler had caught every failure.
    if (!this.#host.isAborted() || this.#hasThrown)
      journal?.onAttemptFailed(error, isFinal || (isLastAttempt && !isFree));
    const steps = journal?.takeChanges() ?? [];
    // If this write is lost, the next delivery replays the failure, and then forgets it.
    if (steps.length > 0) this.#host.store({ steps }).catch(() => {});
    if (isFinal) return 'reject';
    return isFree ? 'release' : 'nack';
  }

  /** A handler that returns its job itself ends the attempt as an error does. */
  beforeReturning(isLastAttempt: boolean): void {
    for (const call of this.#runs) if (isAwaitedBy(call)) this.#runs.delete(call);
    if (this.#handlerState === 'running' && !this.#host.isAborted()) this.onAttemptFailed(undefined, isLastAttempt);
  }

  async #load(): Promise<Replay> {
    const saved = await this.#host.loadState();
    if (this.#replay === undefined) {
      const journal = new StepJournal(saved);
      this.#replay = { journal, order: new StepOrder(this.#host, journal.storedCount), sleeps: saved.sleeps };
    }
    return this.#replay;
  }

  /** The failure goes to the worker, because a `catch` in the handler would continue without the sleep. */
  #failAttempt(error: unknown): Promise<never> {
    this.#host.endAttempt(Promise.reject(error));
    return this.#abandonCaller(enclosingGuards(), [{}, ...this.#enclosingRuns()]);
  }

  #enclosingRuns(): object[] {
    return [...this.#runs].filter(isAwaitedBy);
  }

  /** Never settles. The caller's `withLock()` calls release their locks once no parallel step needs them. */
  #abandonCaller(guards: readonly Guard[] = enclosingGuards(), stuckCalls: readonly object[] = []): Promise<never> {
    for (const call of stuckCalls) this.#stuckCalls.add(call);
    this.#wakeIdleWaiters();
    void this.#untilIdle(() => this.#stuckCalls.size).then(() => {
      for (const guard of guards) guard.abandon?.();
    });
    return forever();
  }

  #claimName(name: string): void {
    if (checkName('the name of a step or sleep', name).startsWith(FAILURE_PREFIX))
      throwInvalid(`the step name ${describeValue(name)} is reserved`);
    if (this.#usedNames.has(name))
      throwInvalid(
        `the job already has a step or sleep named ${describeValue(name)}: in a loop, add the index to the name`,
      );
    this.#usedNames.add(name);
  }

  /** Each runner has its own closure, by which it recognizes that one of its steps awaits a call. */
  readonly #runStep = async (
    name: string,
    run: () => unknown,
    policy: RetryPolicy | undefined,
    replay: Replay,
  ): Promise<Buffer> => {
    const { journal, order } = replay;
    await this.#host.checkSupport();
    for (;;) {
      this.#host.checkActive();
      let value: unknown;
      const call = async () => await run();
      this.#runs.add(call);
      try {
        value = await call();
        this.#stuckCalls.delete(call);
      } catch (error) {
        this.#runs.delete(call);
        this.#stuckCalls.delete(call);
        // A timeout or a shutdown is no failure of the step.
        if (this.#host.isAborted()) throw error;
        if (policy !== undefined) {
          await this.#awaitRetry(name, error, policy, replay);
          continue;
        }
        journal.onFailure(name, error, 0);
        await order.fresh();
        throw error;
      }
      // A step that has returned its job, for example with `throttle()`, has not done its work.
      if (!this.#runs.delete(call)) return encodeStepResult(undefined);
      return await this.#storeResult(name, value, replay);
    }
  };

  async #storeResult(name: string, value: unknown, { journal, order }: Replay): Promise<Buffer> {
    try {
      const result = encodeStepResult(value);
      journal.onSuccess(name);
      await order.fresh(this.#write(journal, { steps: [[name, result]] }));
      return result;
    } catch (cause) {
      if (!isOverLimit(cause)) throw cause;
      const error = new ConcordError(cause.code, `step ${describeValue(name)} has run, but ${cause.message}`);
      this.#resultErrors.add(error);
      journal.onFailure(name, error, 0);
      throw error;
    }
  }

  /** Stores a failed attempt, and waits for its backoff. @throws `error` if that was the last attempt */
  async #awaitRetry(name: string, error: unknown, policy: RetryPolicy, { journal, order }: Replay): Promise<void> {
    const attempts = journal.attemptsOf(name) + 1;
    const isLast = policy.max_deliver > 0 && attempts >= policy.max_deliver;
    if (isLast) journal.onFailure(name, error, attempts);
    else journal.onRetry(name, error, attempts);
    await order.fresh(
      this.#write(journal, { log: [`attempt ${attempts} of step ${name} failed: ${describeError(error)[0]}`] }),
    );
    if (isLast) throw error;
    const delay_ms = stepBackoff(policy, attempts, this.#host.random());
    if (delay_ms === 0 && this.#handlerState === 'running') return;
    // While other steps keep the worker busy anyway, the retry needs no new delivery.
    const [guards, outerRuns] = [enclosingGuards(), journal.nestedSteps.has(name) ? this.#enclosingRuns() : []];
    await new Promise<void>((resolve) => {
      const clearTimer = this.#host.setTimer(Math.min(delay_ms + 1, TIMER_MS_MAX), () => {
        this.#backoffs.delete(backoff);
        this.#busyCount++;
        resolve();
      });
      const cancel = () => {
        clearTimer();
        void this.#abandonCaller(guards, outerRuns);
      };
      const backoff = { end_ms: this.#host.now() + delay_ms, cancel };
      this.#backoffs.add(backoff);
      this.#onCallEnded();
      this.#suspendWhenIdle();
    });
  }

  /** Stores the journal's changes with `change`. At the limit of the job's state, results displace the failures. */
  #write(journal: StepJournal, change: JobUpdate): Promise<unknown> {
    const steps = [...journal.takeChanges(), ...(change.steps ?? [])];
    if (steps.length === 0) return Promise.resolve();
    return this.#host.store({ ...change, steps }).catch(async (error: unknown) => {
      if (!isOverLimit(error) || !journal.stopRecording()) throw error;
      this.#host.warn('the failures of its steps do not fit into its state, so a replay runs those steps again', error);
      const deletions = journal.takeChanges();
      const deleted = new Set(deletions.map(([entry]) => entry));
      while (deletions.length > 0) await this.#host.store({ steps: deletions.splice(0, ENTRIES_MAX) });
      await this.#host.store({ ...change, steps: steps.filter(([entry]) => !deleted.has(entry)) });
    });
  }

  #onCallEnded(): void {
    this.#busyCount--;
    this.#wakeIdleWaiters();
  }

  #wakeIdleWaiters(): void {
    if (this.#busyCount <= this.#stuckCalls.size) for (const resolve of this.#idleWaiters.splice(0)) resolve();
  }

  async #untilIdle(countIgnored = () => 0): Promise<void> {
    do {
      while (this.#busyCount > countIgnored()) await new Promise<void>((resolve) => this.#idleWaiters.push(resolve));
      // A branch can now start its next step or sleep, or fail the attempt.
      await this.#host.nextIteration();
    } while (this.#busyCount > countIgnored());
  }

  #cancelBackoffs(): void {
    for (const { cancel } of this.#backoffs) cancel();
    this.#backoffs.clear();
  }

  /** Releases the job once no parallel branch of the handler runs a step, which would otherwise run again. */
  #suspendWhenIdle(): void {
    this.#suspension ??= this.#untilIdle().then(async () => {
      if (this.#handlerState !== 'running') this.#cancelBackoffs();
      if (this.#handlerState === 'failed' || (this.#backoffs.size === 0 && !this.hasNewSleeps)) {
        this.#suspension = undefined;
        return;
      }
      this.#host.endAttempt(this.#release());
      await forever();
    });
  }

  async #release(): Promise<void> {
    const backoffs_ms = Array.from(this.#backoffs, ({ end_ms }) => Math.max(0, Math.ceil(end_ms - this.#host.now())));
    this.#isSuspended = true;
    this.#cancelBackoffs();
    this.#host.checkActive();
    await this.#write((this.#replay as Replay).journal, {});
    // A sleep begins only after the retries of parallel steps, and after parallel children.
    if (backoffs_ms.length > 0) await this.#host.release([], Math.max(...backoffs_ms));
    else if (this.#newChildren.size > 0) await this.#host.spawn(this.#newChildren);
    else await this.#host.release([...this.#newSleeps.keys()], Math.max(...this.#newSleeps.values()));
  }
}

function isOverLimit(error: unknown): error is ConcordError {
  return error instanceof ConcordError && (error.code === 'INVALID' || error.code === 'TOO_BIG');
}

/** Each call needs its own promise, so that the handler that awaits it can be garbage collected. */
function forever(): Promise<never> {
  return new Promise(() => {});
}

/**
 * The outcomes of a job's steps, in their order. A failure is stored among the step results under a reserved name, which
 * workers of 0.4.0 ignore. It is written with the next result or sleep, because only those can depend on it.
 */
import { encodeValue } from '../../../encoding/user-value.js';
import { listCauses } from '../workers/error-description.js';
import { decodeSavedValue, FAILURE_PREFIX, type SavedState } from './saved-state.js';
import { hasKnownClass, restoreError, type StoredError, toStoredError } from './step-errors.js';

export type StepChanges = [name: string, value: Buffer | null][];

interface StoredFailure {
  readonly step: string;
  /** The number of sleeps that the job had stored before the failure. */
  readonly sleeps: number;
  /** The failed attempts of a step that has its own limit, and otherwise 0. */
  readonly attempts: number;
  /** Null while the step has attempts left. */
  readonly error: StoredError | null;
}

interface Failure extends StoredFailure {
  readonly entry: string;
  isWritten: boolean;
  readonly isFromEarlierDelivery?: true;
  /** Set once this delivery has thrown the failure. `count` numbers the failures in the order of their throws. */
  thrown?: { readonly error: unknown; readonly count: number };
}

export type StoredOutcome = { readonly rank: number } & ({ readonly result: Buffer } | { readonly failure: Failure });

export class StepJournal {
  readonly storedCount: number;
  /** The steps that were called inside another step. A retry of that step retries them too. */
  readonly nestedSteps = new Set<string>();
  #thrownCount = 0;
  readonly #sleepCount: number;
  readonly #outcomesByStep = new Map<string, StoredOutcome[]>();
  readonly #failures = new Set<Failure>();
  readonly #deletedEntries: string[] = [];
  #lastNumber = 0;
  #isRecording = true;

  constructor({ steps, sleeps }: SavedState) {
    this.#sleepCount = sleeps.size;
    let rank = 0;
    const add = (step: string, outcome: StoredOutcome) =>
      this.#outcomesByStep.set(step, [...(this.#outcomesByStep.get(step) ?? []), outcome]);
    for (const [entry, result] of steps) {
      if (!entry.startsWith(FAILURE_PREFIX)) {
        add(entry, { rank: rank++, result });
        continue;
      }
      const failure: Failure = {
        ...(decodeSavedValue(result) as StoredFailure),
        entry,
        isWritten: true,
        isFromEarlierDelivery: true,
      };
      this.#failures.add(failure);
      this.#lastNumber = Math.max(this.#lastNumber, Number(entry.slice(FAILURE_PREFIX.length)));
      if (failure.error !== null) add(failure.step, { rank: rank++, failure });
    }
    this.storedCount = rank;
  }

  /** A step has several outcomes if the handler called it again after a failure. */
  takeOutcome(step: string): StoredOutcome | undefined {
    return this.#outcomesByStep.get(step)?.shift();
  }

  /** Returns the error to throw for a stored failure. */
  replay(failure: Failure): unknown {
    failure.thrown = { error: restoreError(failure.error as StoredError), count: ++this.#thrownCount };
    return failure.thrown.error;
  }

  attemptsOf(step: string): number {
    return [...this.#failures].find((failure) => failure.step === step && failure.error === null)?.attempts ?? 0;
  }

  onSuccess(step: string): void {
    this.#forget((failure) => failure.step === step && failure.error === null);
  }

  /** Records a failure after which the step runs again. */
  onRetry(step: string, error: unknown, attempts: number): void {
    this.#add({ step, attempts, error: null }, error);
  }

  /** Records a failure that the handler receives. */
  onFailure(step: string, error: unknown, attempts: number): void {
    if (attempts === 0 && (!this.#isRecording || this.nestedSteps.has(step))) return;
    const failure = this.#add({ step, attempts, error: toStoredError(error) }, error);
    failure.thrown = { error, count: ++this.#thrownCount };
  }

  /** True if the handler has failed because a step has used up its attempts. */
  isExhaustedBy(error: unknown): boolean {
    return this.#causesOf(error).some(({ attempts }) => attempts > 0);
  }

  /** True if `error` replays a failure of an earlier attempt, which the handler had only seemed to deal with. */
  isCounted(error: unknown): boolean {
    const causes = this.#causesOf(error);
    return (
      causes.length > 0 &&
      causes.every(({ isFromEarlierDelivery, sleeps }) => isFromEarlierDelivery && sleeps === this.#sleepCount)
    );
  }

  /** Returns the step whose replayed failure the handler may have rethrown only because `instanceof` was false. */
  findUnrecognized(error: unknown): string | undefined {
    return this.#causesOf(error).find(
      (failure) =>
        failure.attempts === 0 && failure.isFromEarlierDelivery && !hasKnownClass(failure.error as StoredError),
    )?.step;
  }

  /**
   * Forgets the failures that can have ended the attempt, so that their steps are retried. The handler has dealt with a
   * failure if it has slept since, or if a later failure caused `error`.
   * `isLast`: the job becomes a dead letter, whose redrive also retries the steps that have used up their attempts.
   */
  onAttemptFailed(error: unknown, isLast: boolean): void {
    const causes = this.#causesOf(error);
    const handledCount = causes.length === 0 ? 0 : Math.min(...causes.map(({ thrown }) => (thrown?.count ?? 0) - 1));
    const isHandled = ({ step, sleeps, thrown }: Failure) =>
      !this.nestedSteps.has(step) && (sleeps < this.#sleepCount || (thrown?.count ?? 0) <= handledCount);
    this.#forget((failure) => (isLast || failure.attempts === 0) && (causes.includes(failure) || !isHandled(failure)));

    this.#isRecording = false;
  }

  /** Forgets all failures of steps without their own limit. Returns false if there are none. */
  stopRecording(): boolean {
    const { size } = this.#failures;
    this.#forget(({ attempts }) => attempts === 0);
    this.#isRecording = false;
    return this.#failures.size < size;
  }

  /** Returns what has changed since the last call. The caller must store it. */
  takeChanges(): StepChanges {
    const changes: StepChanges = this.#deletedEntries.splice(0).map((entry) => [entry, null]);
    for (const failure of this.#failures) {
      const { entry, isWritten, step, sleeps, attempts, error } = failure;
      if (!isWritten) changes.push([entry, encodeValue({ step, sleeps, attempts, error })]);
      failure.isWritten = true;
    }
    return changes;
  }

  #add(fields: Omit<StoredFailure, 'sleeps'>, error: unknown): Failure {
    this.onSuccess(fields.step);
    // A retry of this step must also run the nested step that has failed it.
    const nested = fields.error === null ? this.#causesOf(error) : [];
    this.#forget((failure) => failure.attempts === 0 && nested.includes(failure));
    const entry = `${FAILURE_PREFIX}${++this.#lastNumber}`;
    const failure = { ...fields, sleeps: this.#sleepCount, entry, isWritten: false };
    this.#failures.add(failure);
    return failure;
  }

  #causesOf(error: unknown): Failure[] {
    const chain = listCauses(error);
    return [...this.#failures].filter(({ thrown }) => thrown !== undefined && chain.includes(thrown.error));
  }

  #forget(matches: (failure: Failure) => boolean): void {
    for (const failure of this.#failures)
      if (matches(failure)) {
        this.#failures.delete(failure);
        if (failure.isWritten) this.#deletedEntries.push(failure.entry);
      }
  }
}

/** Runs the steps of one client of a batch, and keeps its variables. */

import type { Reply } from '../../commands/runtime/reply.js';
import type { CommandContext } from '../../connection/command-call.js';
import { estimateBytes } from '../../screen/state/output-reducer.js';
import { type AttemptResult, type BatchClock, runWithRetries, type StepExecutor } from './attempt.js';
import type { Barriers } from './barriers.js';
import type { BatchClient, BatchStep, LeafStep, Repetition, RunStep } from './batch.js';
import { fillCommand } from './fill-command.js';
import { BATCH_LIMITS } from './limits.js';
import { FieldPathError, fillFieldPath, getReplyField } from './reply-fields.js';
import { createSyntheticReply, type StepResult } from './step-result.js';
import type { Stepper } from './stepper.js';
import { MissingVariableError, type VariableLookup } from './template.js';

export interface ClientEnvironment {
  context(client: string): CommandContext;
  vanish(client: string): void;
  onStepStart?(line: string): void;
  report(stepResult: StepResult): void;
  readonly execute: StepExecutor;
  readonly clock: BatchClock;
  readonly barriers: Barriers;
  readonly stepper?: Stepper | undefined;
  readonly continueOnFailure: boolean;
}

interface Iteration {
  readonly repeatCounter: number | null;
  /** True if the step will not run again, because every enclosing repeat is in its last iteration. */
  readonly isLast: boolean;
  readonly signal: AbortSignal;
}

interface StepTally {
  readonly runs: number;
  readonly ms: number;
  /** The result to report if the step does not run again. */
  readonly stepResult: StepResult;
}

export class ClientRunner {
  readonly #client: BatchClient;
  readonly #env: ClientEnvironment;
  readonly #variables: ClientVariables;
  /** The totals so far of repeated steps that will run again. A repeated step is reported only once. */
  readonly #tallyByStep = new Map<LeafStep, StepTally>();

  constructor(client: BatchClient, env: ClientEnvironment) {
    this.#client = client;
    this.#env = env;
    this.#variables = new ClientVariables(client.variables);
  }

  /** Runs the client's steps until one fails or the signal is aborted. */
  async runSteps(signal: AbortSignal): Promise<void> {
    await this.#runStepList(this.#client.steps, { repeatCounter: null, isLast: true, signal });
    this.#reportTallies();
  }

  /** Runs every step of the client's `finally` list, even if an earlier one fails. */
  async runFinally(signal: AbortSignal): Promise<void> {
    for (const step of this.#client.finally) await this.#runStep(step, { repeatCounter: null, isLast: true, signal });
    this.#reportTallies();
  }

  /** Resolves to false if the client must stop. */
  async #runStepList(steps: readonly BatchStep[], iteration: Iteration): Promise<boolean> {
    for (const step of steps) if (!(await this.#runStep(step, iteration))) return false;
    return true;
  }

  async #runStep(step: BatchStep, iteration: Iteration): Promise<boolean> {
    const { stepper } = this.#env;
    if (stepper && step.kind !== 'do') await stepper.awaitTurn(this.#client.name, step, iteration.signal);
    switch (step.kind) {
      case 'do':
        return this.#runRepeated(step.repeat, iteration, (inner) => this.#runStepList(step.steps, inner));
      case 'run':
        return this.#runRepeated(step.repeat, iteration, (inner) => this.#runCommand(step, inner));
      default:
        return this.#runDirective(step, iteration);
    }
  }

  async #runRepeated(
    repeat: Repetition | null,
    iteration: Iteration,
    body: (iteration: Iteration) => Promise<boolean>,
  ): Promise<boolean> {
    if (repeat === null) return body(iteration);
    for (let repeatCounter = 1; repeatCounter <= repeat.times; repeatCounter++) {
      if (repeatCounter > 1 && repeat.pace_ms > 0) await this.#env.clock.sleep(repeat.pace_ms, iteration.signal);
      if (!(await body({ ...iteration, repeatCounter, isLast: iteration.isLast && repeatCounter === repeat.times })))
        return false;
    }
    return true;
  }

  async #runCommand(step: RunStep, iteration: Iteration): Promise<boolean> {
    if (iteration.signal.aborted) return false;
    const { clock, context } = this.#env;
    const started = clock.now();
    const lookup = this.#variables.createLookup(iteration.repeatCounter);
    let attempted: AttemptResult;
    try {
      const commandContext = context(step.asClient ?? this.#client.name);
      this.#announce(step, () => fillCommand(step.command, lookup).text);
      attempted = await runWithRetries(step, lookup, commandContext, this.#env, iteration.signal);
    } catch (error) {
      // The step that captures the variable was skipped. Only `finally` steps can get this error.
      if (error instanceof MissingVariableError) return true;
      throw error;
    }
    const { reply, expected, difference, tries: lastRunAttempts } = attempted;
    const reason =
      attempted.failureReason ?? (difference === null ? this.#variables.capture(step, reply, lookup) : null);
    const outcome = difference === null && reason === null ? 'held' : iteration.signal.aborted ? 'stopped' : 'missed';
    const canContinue = this.#recordRun(
      step,
      iteration,
      { outcome, reply, expected, difference, reason, lastRunAttempts },
      clock.now() - started,
    );
    await reply.settle?.(!this.#tallyByStep.has(step));
    return canContinue;
  }

  /** Runs a step that sends no command: `barrier`, `sleep` or `vanish`. */
  async #runDirective(step: Exclude<LeafStep, RunStep>, iteration: Iteration): Promise<boolean> {
    if (iteration.signal.aborted) return false;
    const { barriers, clock } = this.#env;
    const started = clock.now();
    const finish = (command: string, isPassed: boolean, reason: string | null = null) => {
      const ms = clock.now() - started;
      const outcome = isPassed ? 'held' : iteration.signal.aborted ? 'stopped' : 'missed';
      return this.#recordRun(
        step,
        iteration,
        { ...DEFAULT_STEP_RESULT_FIELDS, outcome, reply: createSyntheticReply(command, ms), reason },
        ms,
      );
    };
    if (step.kind === 'barrier') {
      this.#announce(step, () => `barrier ${step.name}`);
      const reason = await barriers.arrive(step.name, this.#client.name);
      return finish(`barrier ${step.name}`, reason === null, reason);
    }
    if (step.kind === 'sleep') {
      this.#announce(step, () => `sleep ${step.ms}ms`);
      await clock.sleep(step.ms, iteration.signal);
      return finish(`sleep ${step.ms}ms`, !iteration.signal.aborted);
    }
    this.#env.vanish(step.client);
    return finish(`vanish ${step.client}`, true);
  }

  #announce(step: LeafStep, getLine: () => string): void {
    if (!this.#tallyByStep.has(step)) this.#env.onStepStart?.(getLine());
  }

  /** Records one run of a step, and reports the step after its last run. Returns false if the client must stop. */
  #recordRun(
    step: LeafStep,
    iteration: Iteration,
    result: Pick<StepResult, keyof typeof DEFAULT_STEP_RESULT_FIELDS | 'outcome' | 'reply'>,
    ms: number,
  ): boolean {
    const previous = this.#tallyByStep.get(step);
    const runs = (previous?.runs ?? 0) + 1;
    const total_ms = (previous?.ms ?? 0) + ms;
    const stepResult: StepResult = { ...result, client: this.#client.name, step, runs, ms: total_ms };
    if (iteration.isLast || result.outcome !== 'held') {
      this.#tallyByStep.delete(step);
      if (result.outcome !== 'held') this.#reportTallies();
      this.#env.report(stepResult);
    } else {
      this.#tallyByStep.set(step, { runs, ms: total_ms, stepResult });
    }
    return result.outcome === 'held' || (result.outcome === 'missed' && this.#env.continueOnFailure);
  }

  #reportTallies(): void {
    for (const { stepResult } of this.#tallyByStep.values()) this.#env.report(stepResult);
    this.#tallyByStep.clear();
  }
}

const DEFAULT_STEP_RESULT_FIELDS = { expected: null, difference: null, reason: null, lastRunAttempts: 1 } as const;

class ClientVariables {
  readonly #predefined: ReadonlyMap<string, unknown>;
  readonly #captured = new Map<string, unknown>();

  constructor(predefined: ReadonlyMap<string, unknown>) {
    this.#predefined = predefined;
  }

  createLookup(repeatCounter: number | null): VariableLookup {
    return (name) => {
      if (name === 'i' && repeatCounter !== null) return repeatCounter;
      return this.#captured.has(name) ? this.#captured.get(name) : this.#predefined.get(name);
    };
  }

  /** Stores the reply fields that a step captures. Returns an error message, or null on success. */
  capture(step: RunStep, reply: Reply, lookup: VariableLookup): string | null {
    for (const [name, path] of step.capture) {
      const field = fillFieldPath(path, lookup);
      let value: unknown;
      try {
        value = field === 'result' ? reply.result : getReplyField(reply, field);
      } catch (error) {
        if (!(error instanceof FieldPathError)) throw error;
        return `cannot capture ${name}: ${error.message}`;
      }
      if (value === undefined) return `cannot capture ${name}: the reply has no field ${field}`;
      this.#captured.set(name, value);
    }
    const bytes = [...this.#captured.values()].reduce((sum: number, value) => sum + estimateBytes(value), 0);
    if (step.capture.length === 0 || bytes <= BATCH_LIMITS.captured_bytes_max) return null;
    return `the captured values total ${bytes} bytes; the maximum per client is ${BATCH_LIMITS.captured_bytes_max}`;
  }
}

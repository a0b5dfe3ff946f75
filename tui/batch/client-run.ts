/** One client of a batch while it runs. */
import type { CommandContext } from '../session/call.js';
import { estimateBytes } from '../session/output.js';
import type { Reply } from '../session/reply.js';
import { type AttemptResult, type BatchClock, runWithRetries } from './attempt.js';
import type { Barriers } from './barriers.js';
import type { BatchClient, BatchStep, LeafStep, Repetition, RunStep } from './batch.js';
import { createSyntheticReply, type StepResult } from './ended.js';
import { getReplyField } from './fields.js';
import { BATCH_LIMITS } from './limits.js';
import { fillText, MissingVariableError, parseTemplate, type VariableLookup } from './template.js';

/** What a client runs in. */
export interface ClientEnvironment {
  context(client: string): CommandContext;
  /** Cuts a client off; its next command is that of a new one. */
  vanish(client: string): void;
  report(stepResult: StepResult): void;
  readonly clock: BatchClock;
  readonly barriers: Barriers;
  /** Go on after a miss. */
  readonly goesOn: boolean;
}

/** Where in its repeats a step stands. */
interface Iteration {
  /** The count of the innermost repeat, or null outside of any. */
  readonly repeatCounter: number | null;
  /** The last time for this step: all repeats around it are in their last turn. */
  readonly isLast: boolean;
  readonly signal: AbortSignal;
}

/** What is known of a step that ran and will run again. */
interface StepTally {
  readonly runs: number;
  readonly ms: number;
  /** As it would be reported if it did not run again. */
  readonly stepResult: StepResult;
}

/** Runs the steps of one client. */
export class ClientRunner {
  readonly #client: BatchClient;
  readonly #env: ClientEnvironment;
  readonly #variables: ClientVariables;
  /** Steps inside repeats that have not had their last turn: each is reported once. */
  readonly #tallies = new Map<LeafStep, StepTally>();

  constructor(client: BatchClient, env: ClientEnvironment) {
    this.#client = client;
    this.#env = env;
    this.#variables = new ClientVariables(client.variables);
  }

  /** Runs its steps up to a miss, or until the signal is aborted. */
  async runSteps(signal: AbortSignal): Promise<void> {
    await this.#runList(this.#client.steps, { repeatCounter: null, isLast: true, signal });
    this.#reportTallies();
  }

  /** Runs the steps at its end: each of them, whatever became of the one before. */
  async runFinally(signal: AbortSignal): Promise<void> {
    for (const step of this.#client.finally) await this.#runStep(step, { repeatCounter: null, isLast: true, signal });
    this.#reportTallies();
  }

  /** Resolves false when nothing of this client is to follow. */
  async #runList(steps: readonly BatchStep[], iteration: Iteration): Promise<boolean> {
    for (const step of steps) if (!(await this.#runStep(step, iteration))) return false;
    return true;
  }

  #runStep(step: BatchStep, iteration: Iteration): Promise<boolean> {
    switch (step.kind) {
      case 'do':
        return this.#runRepeated(step.repeat, iteration, (inner) => this.#runList(step.steps, inner));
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
      const commandContext = context(step.as ?? this.#client.name);
      attempted = await runWithRetries(step, lookup, commandContext, clock, iteration.signal);
    } catch (error) {
      // A capture that was skipped: only steps of `finally` can meet it.
      if (error instanceof MissingVariableError) return true;
      throw error;
    }
    const { reply, expected, difference, tries: lastRunAttempts } = attempted;
    const reason = attempted.reason ?? (difference === null ? this.#variables.capture(step, reply, lookup) : null);
    const outcome = difference === null && reason === null ? 'held' : iteration.signal.aborted ? 'stopped' : 'missed';
    return this.#recordRun(
      step,
      iteration,
      { outcome, reply, expected, difference, reason, lastRunAttempts },
      clock.now() - started,
    );
  }

  /** Runs a step that sends no command. */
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
        { ...EMPTY_RESULT, outcome, reply: createSyntheticReply(command, ms), reason },
        ms,
      );
    };
    if (step.kind === 'barrier') {
      const reason = await barriers.arrive(step.name, this.#client.name);
      return finish(`barrier ${step.name}`, reason === null, reason);
    }
    if (step.kind === 'sleep') {
      await clock.sleep(step.ms, iteration.signal);
      return finish(`sleep ${step.ms}ms`, !iteration.signal.aborted);
    }
    this.#env.vanish(step.client);
    return finish(`vanish ${step.client}`, true);
  }

  /** Notes a run of a step, and reports the step if this was its last. Returns whether the client goes on. */
  #recordRun(
    step: LeafStep,
    iteration: Iteration,
    result: Pick<StepResult, keyof typeof EMPTY_RESULT | 'outcome' | 'reply'>,
    ms: number,
  ): boolean {
    const previous = this.#tallies.get(step);
    const runs = (previous?.runs ?? 0) + 1;
    const total_ms = (previous?.ms ?? 0) + ms;
    const stepResult: StepResult = { ...result, client: this.#client.name, step, runs, ms: total_ms };
    if (iteration.isLast || result.outcome !== 'held') {
      this.#tallies.delete(step);
      if (result.outcome !== 'held') this.#reportTallies();
      this.#env.report(stepResult);
    } else {
      this.#tallies.set(step, { runs, ms: total_ms, stepResult });
    }
    return result.outcome === 'held' || (result.outcome === 'missed' && this.#env.goesOn);
  }

  #reportTallies(): void {
    for (const { stepResult } of this.#tallies.values()) this.#env.report(stepResult);
    this.#tallies.clear();
  }
}

/** Nothing was expected, and nothing is to be said. */
const EMPTY_RESULT = { expected: null, difference: null, reason: null, lastRunAttempts: 1 } as const;

/** The variables of a client. */
class ClientVariables {
  readonly #predefined: ReadonlyMap<string, unknown>;
  readonly #captured = new Map<string, unknown>();

  constructor(predefined: ReadonlyMap<string, unknown>) {
    this.#predefined = predefined;
  }

  /** Looks a variable up; `i` is the count of the innermost repeat. */
  createLookup(repeatCounter: number | null): VariableLookup {
    return (name) => {
      if (name === 'i' && repeatCounter !== null) return repeatCounter;
      return this.#captured.has(name) ? this.#captured.get(name) : this.#predefined.get(name);
    };
  }

  /** Takes what a step captures of its reply. Returns what is wrong, or null. */
  capture(step: RunStep, reply: Reply, lookup: VariableLookup): string | null {
    for (const [name, path] of step.capture) {
      const field = String(fillText(parseTemplate(path), lookup));
      const value = field === 'result' ? reply.result : getReplyField(reply, field);
      if (value === undefined) return `cannot capture ${name}: the reply has no field ${field}`;
      this.#captured.set(name, value);
    }
    const bytes = [...this.#captured.values()].reduce((sum: number, value) => sum + estimateBytes(value), 0);
    if (step.capture.length === 0 || bytes <= BATCH_LIMITS.captured_bytes_max) return null;
    return `the captured values total ${bytes} bytes; the maximum per client is ${BATCH_LIMITS.captured_bytes_max}`;
  }
}

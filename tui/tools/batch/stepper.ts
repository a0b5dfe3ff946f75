/** Decides where `run --step` pauses, and lets the clients of a batch pause one at a time. */
import { type Batch, flattenSteps, type LeafStep } from './batch.js';

/** Shows `label`, and resolves when the user continues or `signal` aborts. */
export type StepPause = (label: string, signal: AbortSignal) => Promise<void>;

export class Stepper {
  readonly #pause: StepPause;
  /** The steps that have not yet paused. A repeated step pauses only once. */
  readonly #pending: Map<string, Set<LeafStep>>;
  #lastPause = Promise.resolve();

  /** If the batch names any step, the unnamed ones run with the step before them, as do those of a named `do`. */
  constructor(batch: Batch, pause: StepPause) {
    const lists = batch.clients.map(({ name, steps }) => [name, flattenSteps(steps)] as const);
    const hasNames = hasNamedSteps(batch);
    const pauses = ({ kind, title }: LeafStep, i: number, steps: readonly LeafStep[]) =>
      hasNames ? title !== undefined && title !== steps[i - 1]?.title : kind !== 'barrier';
    this.#pending = new Map(lists.map(([name, steps]) => [name, new Set(steps.filter(pauses))]));
    this.#pause = pause;
  }

  /** Resolves when `client` may run `step`. */
  async awaitTurn(client: string, step: LeafStep, signal: AbortSignal): Promise<void> {
    if (!this.#pending.get(client)?.delete(step)) return;
    const label = step.title ?? (this.#pending.size > 1 ? `${client}: ${describeStep(step)}` : describeStep(step));
    this.#lastPause = this.#lastPause.then(() => (signal.aborted ? undefined : this.#pause(label, signal)));
    await this.#lastPause;
  }
}

export function hasNamedSteps({ clients }: Batch): boolean {
  return clients.some(({ steps }) => flattenSteps(steps).some(({ title }) => title !== undefined));
}

function describeStep(step: LeafStep): string {
  if (step.kind === 'run') return step.command.source;
  return step.kind === 'sleep'
    ? `sleep ${step.ms}ms`
    : `${step.kind} ${step.kind === 'vanish' ? step.client : step.name}`;
}

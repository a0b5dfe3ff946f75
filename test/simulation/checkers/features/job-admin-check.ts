/** Checks the calls that read and change jobs by ID against a model that is built from the committed commands. */
import { RULES_V4 } from '../../../../node/engine/rules.js';
import type { JobInfo } from '../../../../protocol/client/types.js';
import { decode } from '../../../../protocol/encoding/codec.js';
import { InvariantViolation } from '../invariant-violation.js';
import type { CompletedCommand, LogPoint } from './command-replay.js';

/** `queued` covers the states that timers and sessions change without a command: ready, delayed and taken. */
type Phase = 'absent' | 'queued' | 'dead' | 'completed';

interface ModelJob {
  readonly body: unknown;
  /** The wall-clock time before which the job must not be delivered. */
  due: number;
  result?: unknown;
  readonly phases: { readonly index: number; readonly phase: Phase }[];
}

/** What a read returned, and the commit indexes of its shard when it started and when it ended. */
export interface Observation<T> {
  readonly value: T;
  readonly fromIndex: number;
  readonly toIndex: number;
}

/** The model of one queue whose jobs never expire, and become dead letters only by `reject`. */
export class JobModel {
  readonly #jobs = new Map<number, ModelJob>();
  readonly #completions: { readonly id: number; readonly index: number }[] = [];

  /** @throws InvariantViolation if a command succeeded in a state that does not allow it */
  constructor(commands: readonly CompletedCommand[]) {
    for (const command of commands) this.#apply(command);
  }

  checkJob(id: number, { value: job, fromIndex, toIndex }: Observation<JobInfo | undefined>): void {
    const model = this.#jobs.get(id);
    const phases = model?.phases ?? [];
    const possible = [
      phases.findLast(({ index }) => index <= fromIndex)?.phase ?? 'absent',
      ...phases.filter(({ index }) => index > fromIndex && index <= toIndex).map(({ phase }) => phase),
    ];
    const seen =
      job === undefined ? 'absent' : job.state === 'dead' || job.state === 'completed' ? job.state : 'queued';
    if (!possible.includes(seen))
      throw new InvariantViolation(`get(${id}) found the job ${seen}, but it was ${possible.join(' or ')}`);
    if (job === undefined) return;
    if (job.body !== model?.body || (seen === 'completed' && job.result !== model?.result))
      throw new InvariantViolation(`job ${id} was read with the body ${job.body} and the result ${job.result}`);
  }

  /** The list must be the last `n` completions, newest first, at some point during the call. */
  checkCompleted(n: number, observation: Observation<readonly JobInfo[]>): void {
    const { value: jobs, fromIndex, toIndex } = observation;
    const countAt = (at: number) => this.#completions.filter(({ index }) => index <= at).length;
    const end = this.#completions.findIndex(({ id }) => id === jobs[0]?.id) + 1;
    const expected = this.#completions.slice(Math.max(0, end - n), end).map(({ id }) => id);
    const ids = jobs.map(({ id }) => id);
    if (end < countAt(fromIndex) || end > countAt(toIndex) || ids.join() !== expected.reverse().join())
      throw new InvariantViolation(
        `completed() returned the jobs [${ids}] between entries ${fromIndex} and ${toIndex}`,
      );
    for (const job of jobs) this.checkJob(job.id, { ...observation, value: job });
  }

  #apply({ operation, argument, result, at }: CompletedCommand): void {
    if (operation === 'queue.produce')
      for (const [i, [body, delay_ms]] of argument[0].entries()) {
        const phases = [{ index: at.index, phase: 'queued' as const }];
        this.#jobs.set(result[i]?.[0] ?? 0, { body: decode(body), due: at.wallTime + delay_ms, phases });
      }
    if (operation === 'queue.consume')
      for (const [id] of result) {
        const { due } = this.#change(id, operation, ['queued'], 'queued', at);
        if (at.wallTime < due)
          throw new InvariantViolation(`job ${id} is delivered ${due - at.wallTime} ms early (entry ${at.index})`);
      }
    if (operation === 'queue.reschedule')
      this.#change(argument[0], operation, ['queued'], 'queued', at).due = at.wallTime + argument[1];
    if (operation === 'queue.retry') this.#change(argument[0], operation, ['dead'], 'queued', at).due = 0;
    if (operation === 'queue.reject') this.#change(argument[0], operation, ['queued', 'dead'], 'dead', at);
    if (operation === 'queue.discard' || operation === 'queue.remove')
      this.#change(argument[0], operation, ['queued', 'dead'], 'absent', at);
    // An ack with the status 0 or 1 completes the job, unless the job is already gone.
    if (operation === 'queue.finish' && result[0] <= 1) this.#complete(argument[0], argument[2], at);
  }

  #complete(id: number, jobResult: Buffer | null, at: LogPoint): void {
    const phase = this.#jobs.get(id)?.phases.at(-1)?.phase;
    if (phase !== 'queued' && phase !== 'dead') return;
    const isRetained = (at.rules ?? RULES_V4) >= RULES_V4;
    this.#change(id, 'an ack', [phase], isRetained ? 'completed' : 'absent', at).result =
      jobResult && decode(jobResult);
    if (isRetained) this.#completions.push({ id, index: at.index });
  }

  #change(id: number, action: string, from: readonly Phase[], to: Phase, { index }: LogPoint): ModelJob {
    const job = this.#jobs.get(id);
    const phase = job?.phases.at(-1)?.phase ?? 'absent';
    if (job === undefined || !from.includes(phase))
      throw new InvariantViolation(`${action} succeeded for job ${id}, which was ${phase} (entry ${index})`);
    job.phases.push({ index, phase: to });
    return job;
  }
}

/** Checks what handlers with durable steps have observed against the committed log. */
import { isDeepStrictEqual } from 'node:util';
import { decode } from '../../../../protocol/encoding/codec.js';
import { fromPairs } from '../../../../protocol/schema/primitives/named-values.js';
import type { JobUpdate } from '../../../../protocol/schema/services/queues/job-updates.js';
import { getOrInsert } from '../../../../protocol/util/maps.js';
import { InvariantViolation } from '../invariant-violation.js';
import { type CompletedCommand, isRedrive, type LogPoint } from './command-replay.js';

export interface StepCall {
  readonly id: number;
  readonly delivery: number;
  readonly name: string;
  hasRun: boolean;
  /** The value with which `task.step()` resolved, if it did. */
  returned?: unknown;
}

export interface StepObservations {
  readonly calls: StepCall[];
  readonly logReads: { readonly id: number; readonly lines: readonly string[] }[];
}

interface CommittedJob {
  delivery: number;
  wakeTime: number;
  readonly steps: Map<string, { readonly delivery: number; readonly value: unknown }>;
  readonly sleeps: Set<string>;
  readonly lines: string[];
}

export class StepChecker {
  readonly #jobs = new Map<number, CommittedJob>();
  readonly #recordCoverage: (check: string) => void;

  constructor(recordCoverage: (check: string) => void) {
    this.#recordCoverage = recordCoverage;
  }

  /** `commands` are those of one queue, in log order. @throws InvariantViolation */
  check(commands: readonly CompletedCommand[], { calls, logReads }: StepObservations): void {
    for (const { operation, argument, result, at } of commands) {
      if (operation === 'queue.update') this.#onUpdate(fromPairs(argument), at);
      if (operation === 'queue.consume') for (const [id, , delivery] of result) this.#onDelivery(id, delivery, at);
      if (isRedrive(operation) && (result as number[])[0]) this.#recordCoverage('redriven job with steps');
    }
    for (const call of calls) this.#checkCall(call);
    for (const { id, lines } of logReads) {
      if (!isDeepStrictEqual(lines, this.#jobOf(id).lines.slice(0, lines.length)))
        violate(id, `had the log ${JSON.stringify(lines)}, which was never committed`);
      if (lines.length > 0) this.#recordCoverage('log of a job');
    }
  }

  #checkCall({ id, delivery, name, hasRun, returned }: StepCall): void {
    const stored = this.#jobOf(id).steps.get(name);
    if (hasRun && stored !== undefined && stored.delivery < delivery)
      violate(id, `ran step ${name} in delivery ${delivery}, although delivery ${stored.delivery} had stored it`);
    if (returned === undefined) return;
    if (returned !== stored?.value) violate(id, `continued with a result of step ${name} that is not the stored one`);
    this.#recordCoverage(hasRun ? 'stored step' : 'skipped step');
  }

  #onDelivery(id: number, delivery: number, { wallTime }: LogPoint): void {
    const job = this.#jobOf(id);
    if (wallTime < job.wakeTime) violate(id, `was delivered ${job.wakeTime - wallTime} ms before its sleep ended`);
    if (job.wakeTime > 0) this.#recordCoverage('delivery after a sleep');
    job.delivery = delivery;
  }

  #onUpdate({ id = 0, delivery, steps = [], sleeps = [], release_ms = 0, log = [] }: JobUpdate, at: LogPoint): void {
    const job = this.#jobOf(id);
    if (delivery === undefined) {
      if (job.steps.size > 0) this.#recordCoverage('changed job with steps');
      return;
    }
    if (delivery < job.delivery) violate(id, `took a write of delivery ${delivery} during delivery ${job.delivery}`);
    for (const [name, bytes] of steps)
      if (!job.steps.has(name)) job.steps.set(name, { delivery, value: decode(bytes as Buffer) });
    for (const name of sleeps) {
      if (job.sleeps.has(name)) violate(id, `started the sleep ${name} twice`);
      job.sleeps.add(name);
      job.wakeTime = at.wallTime + release_ms;
    }
    job.lines.push(...log);
  }

  #jobOf(id: number): CommittedJob {
    return getOrInsert(this.#jobs, id, () => ({
      delivery: 0,
      wakeTime: 0,
      steps: new Map(),
      sleeps: new Set(),
      lines: [],
    }));
  }
}

function violate(id: number, text: string): never {
  throw new InvariantViolation(`Steps: job ${id} ${text}`);
}

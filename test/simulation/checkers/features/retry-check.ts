/**
 * Checks retry policies during the replay of one queue: a job is never retried earlier than its policy allows, becomes
 * a dead letter after exactly its number of attempts, and shows its last error. The queue's jobs must not be rejected,
 * and each body must be the job's own retry options.
 */
import type { GroupMachine } from '../../../../node/state-machine/group-machine.js';
import type { RetryPolicy } from '../../../../protocol/client/types.js';
import { decodeBody } from '../../../../protocol/encoding/body-value.js';
import { decode, encode } from '../../../../protocol/encoding/codec.js';
import { OPERATIONS, type ResultOf } from '../../../../protocol/schema/operations.js';
import { type MessageState, PRIORITY } from '../../../../protocol/schema/services/queues/queue-model.js';
import { InvariantViolation } from '../invariant-violation.js';
import type { CompletedCommand, LogPoint, ReplayVisitor } from './command-replay.js';

/** A job as a peek shows it after a log entry. */
export interface ObservedJob {
  readonly id: number;
  readonly state: MessageState;
  readonly options: Partial<RetryPolicy>;
  readonly deliveries: number;
  readonly failures: number;
  readonly until_ms: number;
  readonly reason: string;
}

interface TrackedJob extends ObservedJob {
  /** The cluster time at which the visibility timeout expires, or 0 if the job is not in flight. */
  readonly visibleAt: number;
  /** The wall-clock time before which the job must not be delivered. */
  readonly retryAt: number;
}

export class RetryChecker {
  /** How often each guarantee was exercised. */
  readonly coverage = new Map<string, number>();
  readonly #queue: string;
  readonly #settings: RetryPolicy;
  #jobs = new Map<number, TrackedJob>();

  constructor(queue: string, settings: RetryPolicy) {
    this.#queue = queue;
    this.#settings = settings;
  }

  readonly visit: ReplayVisitor = (at, commands, machine) =>
    this.checkEntry(
      at,
      commands.filter(({ name }) => name === this.#queue),
      this.#peek(machine),
    );

  /** Checks the jobs after one log entry against those before it. @throws InvariantViolation */
  checkEntry(at: LogPoint, commands: readonly CompletedCommand[], jobs: readonly ObservedJob[]): void {
    this.#jobs = new Map(jobs.map((job) => [job.id, this.#checkJob(job, at, commands)]));
  }

  #checkJob(job: ObservedJob, at: LogPoint, commands: readonly CompletedCommand[]): TrackedJob {
    const { id, state, options, deliveries, failures } = job;
    const fail = (problem: string): never => {
      throw new InvariantViolation(`Retries: job ${id} of ${this.#queue} ${problem} (entry ${at.index})`);
    };
    const policy = { ...this.#settings, ...options };
    const previous = this.#jobs.get(id);
    let retryAt = previous?.retryAt ?? 0;
    const isExhausted = policy.max_deliver > 0 && failures >= policy.max_deliver;
    if (state === 'dead' ? !isExhausted || failures > policy.max_deliver : isExhausted)
      fail(`is ${state} after ${failures} failures, with max_deliver ${policy.max_deliver}`);
    if (state === 'dead' && previous?.state !== 'dead' && options.max_deliver !== undefined)
      this.#count('dead letter after the attempts of its job');
    if (state !== 'dead' && previous?.state === 'dead' && options.max_deliver !== undefined)
      this.#count('redrive of a job with a retry policy');

    const report = previous && findFailureReport(commands, previous, at);
    if (previous !== undefined && report !== undefined) {
      const [, , requested_ms, reason] = report.argument;
      const [, delay_ms] = report.result;
      if (failures !== previous.failures + 1) fail(`has ${failures} failures after failure ${previous.failures + 1}`);
      if (job.reason !== reason) fail(`shows the error "${job.reason}" instead of "${reason}"`);
      if (state !== 'dead') {
        const [min_ms, max_ms] = requested_ms === null ? delayRange(policy, failures) : [requested_ms, requested_ms];
        if (delay_ms < min_ms || delay_ms > max_ms)
          fail(`is delayed by ${delay_ms} ms after failure ${failures}, expected ${min_ms} to ${max_ms}`);
        retryAt = at.wallTime + min_ms;
        if (requested_ms === null) this.#count(`${policy.backoff} backoff`);
      }
    }
    if (deliveries > (previous?.deliveries ?? 0) && retryAt > 0) {
      if (at.wallTime < retryAt) fail(`is retried ${retryAt - at.wallTime} ms before its backoff ends`);
      this.#count('retry after its backoff');
      retryAt = 0;
    }
    return { ...job, visibleAt: state === 'taken' ? at.time + job.until_ms : 0, retryAt };
  }

  #count(check: string): void {
    this.coverage.set(check, (this.coverage.get(check) ?? 0) + 1);
  }

  #peek(machine: GroupMachine): ObservedJob[] {
    const argument = encode(['', PRIORITY.highest, 0, 1000]);
    const outcome = machine.read(OPERATIONS['queue.look'].number, argument, this.#queue);
    if (outcome.form !== 'result') throw new InvariantViolation(`queue.look on ${this.#queue} was rejected`);
    return (decode(outcome.bytes) as ResultOf<'queue.look'>).map(
      ([id, state, body, deliveries, failures, until_ms, reason]) => {
        const options = decodeBody(body) as Partial<RetryPolicy>;
        return { id, state, options, deliveries, failures, until_ms, reason };
      },
    );
  }
}

/** Finds the command that fails the job's current delivery. A report after the visibility timeout has no effect. */
function findFailureReport(commands: readonly CompletedCommand[], job: TrackedJob, { time }: LogPoint) {
  if (time >= job.visibleAt) return undefined;
  return commands
    .filter((command) => command.operation === 'queue.fail')
    .find(({ argument: [id, delivery] }) => id === job.id && delivery === job.deliveries);
}

/** The delays that the manual allows after failure number `failures`. */
function delayRange(policy: RetryPolicy, failures: number): [min_ms: number, max_ms: number] {
  const { backoff, backoff_ms, backoff_max_ms, jitter_percent } = policy;
  const factor = backoff === 'fixed' ? 1 : 2 ** (failures - 1);
  const max_ms = Math.max(backoff_ms, Math.min(backoff_ms * factor, backoff_max_ms));
  return [(max_ms * (100 - jitter_percent)) / 100, max_ms];
}

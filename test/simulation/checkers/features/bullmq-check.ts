/** Checks the committed BullMQ commands against a model of locks, deduplication ids, flows and the rate limiter. */

import { RULES_V11 } from '../../../../node/engine/rules.js';
import { WorkBudget } from '../../../../node/engine/tables/work-budget.js';
import { isRunning } from '../../../../node/services/messages/state-bits.js';
import { BullMQService } from '../../../../node/services/queues/bullmq/bullmq-service.js';
import { NO_SESSION } from '../../../../node/services/queues/delivery/sessionless-deliveries.js';
import type { GroupMachine } from '../../../../node/state-machine/group-machine.js';
import type { ArgumentOf, ResultOf } from '../../../../protocol/schema/operations.js';
import { fromPairs } from '../../../../protocol/schema/primitives/named-values.js';
import type { BullMQJob } from '../../../../protocol/schema/services/queues/bullmq.js';
import { listIds } from '../../../support/services/queue-invariants.js';
import { stub } from '../../../support/stub.js';
import { InvariantViolation } from '../invariant-violation.js';
import type { CompletedCommand, LogPoint } from './command-replay.js';

/** Because of the colon in `scheduled`, caches can hold its keys, as they can all keys under a leader of 0.6.0. */
export const QUEUES = { jobs: '{bull}jobs', limited: '{bull}limited', scheduled: '{bull}scheduled:cached' } as const;
export const SCHEDULER_ID = 'tick';

export function ensure(condition: unknown, violation: string): asserts condition {
  if (!condition) throw new InvariantViolation(`BullMQ: ${violation}`);
}

interface Lock {
  readonly job: readonly [queue: string, id: number];
  readonly jobId: string;
  readonly delivery: number;
  readonly session: number;
  /** The earliest cluster time at which the lock can expire. */
  readonly until: number;
  hasStarted?: true;
}

/** All job ids of the workload are unique, also across its queues. */
export class BullMQChecker {
  readonly #cover: (description: string) => void;
  /** The parent of each job that was added and has not completed, or ''. */
  readonly #unfinished = new Map<string, string>();
  readonly #parents = new Set<string>();
  /** The last delivery of each job, by its queue and native ID. */
  readonly #locks = new Map<string, Lock>();
  readonly #closedSessions = new Set<number>();
  readonly #fetched = new Set<string>();
  readonly #holders = new Map<string, { readonly jobId: string; readonly expiry: number }>();
  readonly #staged = new Map<string, BullMQJob[]>();
  #window = { count: 0, end: 0 };

  constructor(cover: (description: string) => void) {
    this.#cover = cover;
  }

  visit(at: LogPoint, completed: readonly CompletedCommand[], machine: GroupMachine): void {
    const { jobs } = machine.service(BullMQService) as BullMQService;
    // An add that has waited for a key completes after the fetches that it serves.
    for (const { operation, session, argument, result } of completed)
      if (operation === 'bullmq.add') this.#onAdd(session, argument, result, at);
    for (const { operation, name, session, argument, result } of completed)
      if (operation === 'bullmq.stage') {
        const upload = `${session}/${argument[0]}`;
        this.#staged.set(upload, [...(this.#staged.get(upload) ?? []), ...(argument[1] ?? [])]);
      } else if (operation === 'bullmq.work') {
        this.#onSettle(name, session, argument);
        for (const [id, , delivery] of typeof result === 'number' ? [] : result) {
          const jobId = jobs.jobIdOf(name, id);
          const { lock_ms = 0, limiter } = fromPairs(argument[2]);
          this.#onLocked({ job: [name, id], jobId, delivery, session, until: at.time + lock_ms }, at);
          this.#onFetch(name, jobId, limiter, at);
        }
      } else if (operation === 'bullmq.close') this.#closedSessions.add(session);
      else if (operation === 'bullmq.schedule' && result !== null) this.#cover(`${argument[1]} of a scheduler`);
    if (machine.resourceUsage().transaction_waiting_bytes?.held) this.#cover('command that waits for a cached key');
    this.#checkScheduler(jobs, at);
    if ((at.rules ?? RULES_V11) >= RULES_V11) this.#observeLocks(jobs);
  }

  /** `isStored` tells whether a job is still unfinished in its queue. A call that has timed out can add one late. */
  finish(isStored: (jobId: string) => boolean): void {
    for (const jobId of this.#unfinished.keys()) ensure(isStored(jobId), `job ${jobId} was added, but is lost`);
    if (this.#staged.size > 0) this.#cover('staged flow that was never committed');
  }

  #onAdd(
    session: number,
    [, jobs, options]: ArgumentOf<'bullmq.add'>,
    verdicts: ResultOf<'bullmq.add'>,
    { wallTime }: LogPoint,
  ): void {
    const upload = `${session}/${fromPairs(options).staged?.[0]}`;
    for (const [i, [, , jobId, pairs]] of [...jobs, ...(this.#staged.get(upload) ?? [])].entries()) {
      const { dedup = '', ttl_ms = 0, parent, children } = fromPairs(pairs);
      const holder = this.#holders.get(dedup);
      const isHeld = holder && (ttl_ms > 0 ? wallTime < holder.expiry : this.#unfinished.has(holder.jobId));
      const expected = isHeld ? holder.jobId : jobId;
      ensure((verdicts[i] ?? jobId) === expected, `adding ${jobId} returned ${verdicts[i]} instead of ${expected}`);
      if (isHeld) {
        this.#cover(ttl_ms > 0 ? 'duplicate within a TTL' : 'duplicate of an unfinished job');
        continue;
      }
      this.#unfinished.set(jobId, parent?.[1] ?? '');
      if (dedup !== '') this.#holders.set(dedup, { jobId, expiry: wallTime + ttl_ms });
      if (children) this.#parents.add(jobId);
    }
    this.#staged.delete(upload);
  }

  #onSettle(queue: string, session: number, [, settlements]: ArgumentOf<'bullmq.work'>): void {
    for (const [id, action, pairs] of settlements) {
      const lock = this.#locks.get(`${queue} ${id}`);
      // The return of a job whose lock is stale succeeds, but must change nothing.
      if (action === 'return' && lock?.delivery !== fromPairs(pairs).delivery) continue;
      ensure(
        lock && lock.delivery === fromPairs(pairs).delivery,
        `session ${session} settled job ${id} of ${queue} without its lock`,
      );
      this.#locks.delete(`${queue} ${id}`);
      if (action !== 'complete') continue;
      this.#unfinished.delete(lock.jobId);
      if (lock.delivery > 1) this.#cover('completion of a redelivered job');
    }
  }

  #onLocked(lock: Lock, { time }: LogPoint): void {
    const previous = this.#locks.get(lock.job.join(' '));
    ensure(
      !previous?.hasStarted || time >= previous.until || this.#closedSessions.has(previous.session),
      `job ${lock.jobId} runs again at ${time}, although session ${previous?.session} has locked it until ${previous?.until}`,
    );
    this.#locks.set(lock.job.join(' '), lock);
  }

  /** A confirmation is no command of its own, so only the job's state shows it. */
  #observeLocks({ lifecycle }: BullMQService['jobs']): void {
    for (const lock of this.#locks.values()) {
      const location = lifecycle.locate(...lock.job);
      const record = location?.page.recordAt(location.slot);
      if (record === undefined || !isRunning(record.bits)) continue;
      if (lifecycle.deliveryNumbers.lastNumber(...lock.job, record.bits) === lock.delivery) lock.hasStarted = true;
      if (record.holder === NO_SESSION) this.#cover('lock that outlasts its session');
    }
  }

  #onFetch(queue: string, jobId: string, limiter: readonly [number, number] | undefined, { wallTime }: LogPoint): void {
    this.#fetched.add(jobId);
    ensure(
      queue === QUEUES.scheduled || this.#unfinished.has(jobId),
      `job ${jobId} runs, but has completed or was never added`,
    );
    if (this.#parents.has(jobId)) {
      ensure(
        ![...this.#unfinished.values()].includes(jobId),
        `parent ${jobId} runs before its children have completed`,
      );
      this.#cover('parent of a staged flow');
    }
    if (limiter === undefined) return;
    const [count_max, period_ms] = limiter;
    if (wallTime >= this.#window.end) this.#window = { count: 0, end: wallTime + period_ms };
    ensure(++this.#window.count <= count_max, `job ${jobId} exceeds the limit of ${count_max} jobs in a window`);
    if (this.#window.count === count_max) this.#cover('full window of a limiter');
  }

  /** Workers advance the scheduler before they complete its job, so its latest job is never finished. */
  #checkScheduler(jobs: BullMQService['jobs'], { wallTime }: LogPoint): void {
    const queue = QUEUES.scheduled;
    const scheduler = jobs.readKey(queue, 'scheduler', SCHEDULER_ID, stub({ date: wallTime, work: new WorkBudget() }));
    const expected = scheduler === undefined ? '' : `repeat:${SCHEDULER_ID}:${scheduler['next']}`;
    const next = (['delayed', 'waiting', 'active'] as const)
      .flatMap((state) => listIds(jobs.lifecycle, queue, state).map((id) => jobs.jobIdOf(queue, id)))
      .filter((jobId) => jobId === expected || !this.#fetched.has(jobId));
    ensure(next.join() === expected, `the scheduler's next job is "${expected}", but its queue has [${next}]`);
  }
}

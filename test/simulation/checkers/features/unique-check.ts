/** Checks unique jobs: a key has one unfinished run at a time, and no job or latest value is lost. */
import { RULES_V5 } from '../../../../node/engine/rules.js';
import type { GroupMachine } from '../../../../node/state-machine/group-machine.js';
import { decode } from '../../../../protocol/encoding/codec.js';
import { fromPairs } from '../../../../protocol/schema/primitives/named-values.js';
import type { JobOptionEntry, JobOptionValues } from '../../../../protocol/schema/services/queues/job-options.js';
import type { AddResult } from '../../../../protocol/schema/services/queues/jobs.js';
import { InvariantViolation } from '../invariant-violation.js';
import { type CompletedCommand, isRedrive, type LogPoint, type ReplayVisitor, readMachine } from './command-replay.js';
import { extractCompletions } from './group-check.js';
import type { WorkEndIndexByDelivery } from './removal-check.js';

interface TrackedJob {
  readonly id: number;
  /** "group/unique key". After `free_unique`, a value that no other job has. */
  key: string;
  readonly value: unknown;
  /** The wall-clock time before which a debounced job must not be delivered. */
  readonly notBefore: number;
  /** The wall-clock time beyond which debouncing cannot postpone the job, or Infinity. */
  readonly latestDue: number;
  state: 'waiting' | 'started' | 'dead' | 'gone';
  /** The log index of the last change to `dead` or `gone`. */
  endedAt: number;
  lastDelivery?: { readonly number: number; readonly session: number; readonly timesOutAt: number };
}

/**
 * Follows one queue during a replay. Its jobs all have keys, never expire, and are dead-lettered only by `reject`. A
 * redrive must move all dead letters, and an update must set `free_unique`.
 */
export class UniqueJobChecker {
  /** How often each situation occurred. */
  readonly coverage = new Map<string, number>();
  readonly #queue: string;
  readonly #workEnds: WorkEndIndexByDelivery;
  readonly #jobs = new Map<number, TrackedJob>();
  readonly #unfinishedByKey = new Map<string, Set<TrackedJob>>();
  /** For each key, the last job that was removed while its handler ran. */
  readonly #removedByKey = new Map<string, TrackedJob>();
  /** The jobs that were in flight, and those that had a successor, before the current entry. */
  #inFlight = new Set<TrackedJob>();
  #withSuccessor = new Set<TrackedJob>();

  constructor(queue: string, workEnds: WorkEndIndexByDelivery) {
    this.#queue = queue;
    this.#workEnds = workEnds;
  }

  /** @throws InvariantViolation */
  readonly visit: ReplayVisitor = (at, commands, machine) => {
    for (const command of commands) if (command.name === this.#queue) this.#checkCommand(command, machine);
    const inFlight = new Set<TrackedJob>();
    for (const job of this.#allUnfinished()) {
      // A visibility timeout or the end of a session also requeues a job, without a command.
      if (this.#endIfReplaced(job, at, machine)) continue;
      const { state } =
        this.#read(job.id, machine) ?? this.#fail(`job ${job.id} is gone, although it has no successor`, at);
      if (state === 'taken') inFlight.add(job);
    }
    this.#inFlight = inFlight;
    this.#withSuccessor = new Set(this.#allUnfinished().filter((job) => this.#hasSuccessor(job, at)));
  };

  /** Call after the queue was drained. Only a replacement or a removal excuses a job from running. */
  checkAllJobsRan(): void {
    for (const { id, key, state } of this.#jobs.values())
      if (state === 'waiting' || state === 'started')
        throw new InvariantViolation(`Unique jobs: job ${id} with key ${key} never finished`);
  }

  #checkCommand(command: CompletedCommand, machine: GroupMachine): void {
    const { operation, argument, result, at } = command;
    for (const { id } of extractCompletions(command)) this.#end(id, 'gone', at);
    if (operation === 'queue.add')
      for (const [i, [body, options]] of argument[0].entries())
        this.#checkAdd(body, options, result[i] as AddResult, at, machine);
    if (operation === 'queue.commit') {
      for (const [id] of argument[0]) this.#end(id, 'gone', at);
      for (const [i, [, body, options]] of argument[1].entries())
        this.#checkAdd(body, options, result[1][i] as AddResult, at, machine);
    }
    if (operation === 'queue.update') this.#freeKey(fromPairs(argument).id as number);
    if (operation === 'queue.reject') this.#end(argument[0], 'dead', at);
    if (operation === 'queue.discard') {
      const job = this.#jobs.get(argument[0]) as TrackedJob;
      if (result === 'taken' && this.#isRunning(job, at, machine)) {
        this.#removedByKey.set(job.key, job);
        this.#count('removal of a running unique job');
      }
      this.#end(job.id, 'gone', at);
    }
    if (operation === 'queue.nack') {
      const job = this.#jobs.get(argument[0]) as TrackedJob;
      if (!this.#endIfReplaced(job, at, machine) && this.#inFlight.has(job) && this.#hasSuccessor(job, at))
        this.#fail(`job ${job.id} is requeued, although its successor must replace it`, at);
    }
    if (isRedrive(operation)) for (const job of this.#jobs.values()) if (job.state === 'dead') this.#redrive(job);
    if (operation === 'queue.consume')
      for (const [id, body, number] of result) {
        const job = this.#jobs.get(id) as TrackedJob;
        this.#checkDelivery(job, decode(body), at, machine);
        job.lastDelivery = { number, session: command.session, timesOutAt: at.time + argument[2] };
      }
  }

  #checkAdd(body: Buffer, entries: JobOptionEntry[], added: AddResult, at: LogPoint, machine: GroupMachine): void {
    const [id, status, replacedId = 0, blockedBy = 0] = added;
    const {
      unique,
      group = '',
      on_duplicate = 'ignore',
      delay_ms = 0,
      max_wait_ms = Number.POSITIVE_INFINITY,
    }: JobOptionValues = Object.fromEntries(entries);
    const key = `${group}/${unique}`;
    const unfinished = this.#unfinishedOf(key);
    const newest = [...unfinished].at(-1);
    const mustIgnore = on_duplicate === 'ignore' && newest !== undefined;
    if (mustIgnore ? status !== 'duplicate' || id !== newest.id : status !== 'added')
      this.#fail(`'${on_duplicate}' for key ${key} of job ${newest?.id ?? 'none'} returns ${status} ${id}`, at);
    if (mustIgnore) {
      this.#count('ignored duplicate');
      return;
    }
    if (replacedId !== 0) {
      if (newest?.id !== replacedId || this.#isRunning(newest, at, machine))
        this.#fail(`job ${id} replaces job ${replacedId}, which is not the waiting job of key ${key}`, at);
      this.#end(replacedId, 'gone', at);
      this.#count(blockedBy === 0 ? 'replaced job' : 'replaced successor');
    } else if (newest !== undefined) this.#count('successor of a running job');
    const replaced = this.#jobs.get(replacedId);
    // A job that replaces a delivered job starts afresh.
    const isFresh = replaced === undefined || (replaced.lastDelivery !== undefined && hasCurrentRules(at));
    const latestDue = Math.min(at.wallTime + max_wait_ms, isFresh ? Number.POSITIVE_INFINITY : replaced.latestDue);
    const wait_ms = Math.max(0, Math.min(delay_ms, latestDue - at.wallTime));
    const { state, until_ms = 0 } = this.#read(id, machine) ?? {};
    if ((isFresh || on_duplicate === 'debounce') && state === 'delayed' && until_ms > wait_ms)
      this.#fail(`job ${id} is delayed for ${until_ms} ms instead of ${wait_ms} ms`, at);
    if (wait_ms < delay_ms) this.#count('debounce at its maximum wait');
    if (isFresh && replaced !== undefined) this.#count('replacement of a delivered job');
    const notBefore = on_duplicate === 'debounce' ? at.wallTime + wait_ms : 0;
    const job: TrackedJob = { id, key, value: decode(body), notBefore, latestDue, state: 'waiting', endedAt: 0 };
    const previous = [...unfinished].at(-1);
    this.#jobs.set(id, job);
    unfinished.add(job);
    // The replacement of a redriven dead letter also replaces the waiting job before it.
    if (replaced !== undefined && previous !== undefined) this.#endIfReplaced(previous, at, machine);
  }

  #checkDelivery(job: TrackedJob, value: unknown, at: LogPoint, machine: GroupMachine): void {
    const { id, key } = job;
    if (value !== job.value) this.#fail(`job ${id} is delivered with ${value}, but was added with ${job.value}`, at);
    if (job.state === 'dead' || job.state === 'gone') {
      // A state machine fires its timers before it runs an entry's command, so one entry can deliver and end a job.
      if (job.endedAt !== at.index) this.#fail(`job ${id} is delivered although it is ${job.state}`, at);
      return;
    }
    if (at.wallTime < job.notBefore) this.#fail(`debounced job ${id} is delivered before its delay has passed`, at);
    for (const other of this.#unfinishedOf(key))
      if (other !== job && other.state === 'started' && !this.#endIfReplaced(other, at, machine))
        this.#fail(`job ${id} is delivered while job ${other.id} with key ${key} is unfinished`, at);
    const removed = this.#removedByKey.get(key);
    if (removed !== undefined && this.#isRunning(removed, at, machine))
      this.#fail(`job ${id} is delivered while removed job ${removed.id} with key ${key} runs`, at);
    if (job.notBefore > 0) this.#count('run of a debounced job');
    job.state = 'started';
  }

  /** True if the next or the newest of the key's later jobs was never delivered. It replaces `job` at a requeue. */
  #hasSuccessor(job: TrackedJob, at: LogPoint): boolean {
    const unfinished = [...this.#unfinishedOf(job.key)];
    const later = unfinished.includes(job) ? unfinished.slice(unfinished.indexOf(job) + 1) : [];
    return hasCurrentRules(at) && [later[0], later.at(-1)].some((other) => other && other.lastDelivery === undefined);
  }

  /** Records and returns whether the job's successor has replaced it during the current entry. */
  #endIfReplaced(job: TrackedJob, at: LogPoint, machine: GroupMachine): boolean {
    const canBeReplaced = this.#withSuccessor.has(job) || this.#hasSuccessor(job, at);
    if (!canBeReplaced || this.#read(job.id, machine) !== undefined) return false;
    this.#end(job.id, 'gone', at);
    this.#count('requeued job that its successor replaced');
    return true;
  }

  /** Reads a job as it is after the current entry. Returns undefined if it has left the queue. */
  #read(id: number, machine: GroupMachine) {
    const [, state, , [, , , , until_ms = 0] = []] = readMachine(machine, this.#queue, 'queue.get', [id]) ?? [];
    return state === undefined || state === 'completed' ? undefined : { state, until_ms };
  }

  #allUnfinished(): TrackedJob[] {
    return [...this.#unfinishedByKey.values()].flatMap((jobs) => [...jobs]);
  }

  #freeKey(id: number): void {
    const job = this.#jobs.get(id) as TrackedJob;
    if (job.state === 'gone') return;
    const others = this.#unfinishedOf(job.key);
    job.key = `(freed by ${id})`;
    if (!others.delete(job)) return;
    if (others.size > 0) this.#count('freed key that another job keeps');
    this.#unfinishedOf(job.key).add(job);
  }

  #redrive(job: TrackedJob): void {
    const unfinished = this.#unfinishedOf(job.key);
    if (unfinished.size > 0) this.#count('redrive of a job whose key is held');
    job.state = 'waiting';
    unfinished.add(job);
  }

  #end(id: number, state: 'dead' | 'gone', { index }: LogPoint): void {
    const job = this.#jobs.get(id);
    if (job === undefined || job.state === 'gone') return;
    job.state = state;
    job.endedAt = index;
    this.#unfinishedOf(job.key).delete(job);
  }

  /** True if a client was still working on the job's last delivery, and that delivery was still valid. */
  #isRunning({ id, lastDelivery }: TrackedJob, at: LogPoint, machine: GroupMachine): boolean {
    if (lastDelivery === undefined) return false;
    const { number, session, timesOutAt } = lastDelivery;
    return at.index <= (this.#workEnds.get(`${id}.${number}`) ?? 0) && at.time < timesOutAt && machine.hasLane(session);
  }

  #unfinishedOf(key: string): Set<TrackedJob> {
    const jobs = this.#unfinishedByKey.get(key) ?? new Set();
    this.#unfinishedByKey.set(key, jobs);
    return jobs;
  }

  #count(situation: string): void {
    this.coverage.set(situation, (this.coverage.get(situation) ?? 0) + 1);
  }

  #fail(problem: string, { index }: LogPoint): never {
    throw new InvariantViolation(`Unique jobs: ${problem} (entry ${index})`);
  }
}

function hasCurrentRules({ rules = RULES_V5 }: LogPoint): boolean {
  return rules >= RULES_V5;
}

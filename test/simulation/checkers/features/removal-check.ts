/**
 * Checks purges and redrives, and that the handler of a removed job does not overlap the next job of its message group.
 */

import type { GroupMachine } from '../../../../node/state-machine/group-machine.js';
import type { ResultOf } from '../../../../protocol/schema/operations.js';
import { InvariantViolation } from '../invariant-violation.js';
import { type CompletedCommand, isRedrive, type LogPoint, type ReplayVisitor, readMachine } from './command-replay.js';
import { extractCompletions } from './group-check.js';

/** Maps a command to the IDs of the jobs that it removed, purged or redrove, in ascending order. */
export type AffectedJobs = ReadonlyMap<CompletedCommand, readonly number[]>;

/** The commit index at which a client finished working on each delivery, keyed by "id.delivery". */
export type WorkEndIndexByDelivery = ReadonlyMap<string, number>;

/**
 * For this long after a job's delivery, its handler must not overlap the next job of its message group. Less than the
 * workers' `limit_ms`, which also ends a delivery.
 */
const NO_OVERLAP_WINDOW_MS = 1500;

interface TrackedDelivery {
  readonly id: number;
  readonly delivery: number;
  readonly session: number;
  /** Neither the visibility timeout nor the handler's limit passes before this cluster time, ms. */
  readonly reservedUntil: number;
}

/** Checks removals during the replay of one queue, whose jobs never expire and are dead-lettered only by `reject`. */
export class RemovalChecker {
  readonly affectedJobs = new Map<CompletedCommand, readonly number[]>();
  /** The number of jobs that were removed while their handlers were running. */
  removedWhileRunning = 0;
  readonly #queue: string;
  readonly #workEndIndexByDelivery: WorkEndIndexByDelivery;
  /** The message group of each job in the queue, or '' if the job has none. */
  readonly #messageGroupByJob = new Map<number, string>();
  readonly #deadLetterIds = new Set<number>();
  readonly #deliveryByJob = new Map<number, TrackedDelivery>();
  /** For each message group, the last delivery of a job that was removed while in flight. */
  readonly #removedDeliveryByGroup = new Map<string, TrackedDelivery>();

  constructor(queue: string, workEnds: WorkEndIndexByDelivery) {
    this.#queue = queue;
    this.#workEndIndexByDelivery = workEnds;
  }

  /**
   * Replay callback that checks the commands of this queue.
   * @throws InvariantViolation
   */
  readonly visit: ReplayVisitor = (_, commands, machine) => {
    for (const command of commands) if (command.name === this.#queue) this.#checkCommand(command, machine);
  };

  #checkCommand(command: CompletedCommand, machine: GroupMachine): void {
    const { operation, argument, result, session, at } = command;
    const hasEnded = (id: number) => readMachine(machine, this.#queue, 'queue.report', [id])[0];
    if (operation === 'queue.produce') for (const [id] of result) this.#messageGroupByJob.set(id, '');
    if (operation === 'queue.line') for (const [id] of result) this.#messageGroupByJob.set(id, argument[0]);
    if (operation === 'queue.reject') this.#deadLetterIds.add(argument[0]);
    for (const { id } of extractCompletions(command)) this.#forgetJob(id);
    if (operation === 'queue.discard') this.#recordRemoval(command, [argument[0]], result === 'taken', machine);
    if (operation === 'queue.clear' || operation === 'queue.empty') {
      const ids = [...this.#messageGroupByJob.keys()].filter(
        (id) => readMachine(machine, this.#queue, 'queue.missing', [[id]]).length > 0,
      );
      this.#checkCount(command, ids, result[0]);
      this.#recordRemoval(command, ids, operation === 'queue.empty' || argument[0] === 'taken', machine);
      if (operation === 'queue.empty' && this.#messageGroupByJob.size > 0)
        throw new InvariantViolation(`queue.empty left jobs in ${this.#queue} (entry ${at.index})`);
    }
    if (isRedrive(operation)) {
      const ids = [...this.#deadLetterIds].filter((id) => !hasEnded(id)).sort((a, b) => a - b);
      this.#checkCount(command, ids, (result as ResultOf<typeof operation>)[0]);
      this.affectedJobs.set(command, ids);
      for (const id of ids) this.#deadLetterIds.delete(id);
    }
    if (operation !== 'queue.consume') return;
    for (const [id, , delivery] of result) {
      const earlier = this.#removedDeliveryByGroup.get(this.#messageGroupByJob.get(id) ?? '');
      if (earlier !== undefined && this.#isRunning(earlier, at, machine))
        throw new InvariantViolation(
          `Message groups: job ${id} of ${this.#queue} is delivered while removed job ${earlier.id} runs (entry ${at.index})`,
        );
      this.#deliveryByJob.set(id, {
        id,
        delivery,
        session,
        reservedUntil: at.time + Math.min(argument[2], NO_OVERLAP_WINDOW_MS),
      });
    }
  }

  #recordRemoval(
    command: CompletedCommand,
    ids: readonly number[],
    wereInFlight: boolean,
    machine: GroupMachine,
  ): void {
    this.affectedJobs.set(command, ids);
    for (const id of ids) {
      const [group, delivery] = [this.#messageGroupByJob.get(id), this.#deliveryByJob.get(id)];
      if (wereInFlight && group && delivery !== undefined && this.#isRunning(delivery, command.at, machine)) {
        this.#removedDeliveryByGroup.set(group, delivery);
        this.removedWhileRunning++;
      }
      this.#forgetJob(id);
    }
  }

  #isRunning({ id, delivery, session, reservedUntil }: TrackedDelivery, at: LogPoint, machine: GroupMachine): boolean {
    return (
      at.index <= (this.#workEndIndexByDelivery.get(`${id}.${delivery}`) ?? 0) &&
      at.time < reservedUntil &&
      machine.hasLane(session)
    );
  }

  #forgetJob(id: number): void {
    this.#messageGroupByJob.delete(id);
    this.#deadLetterIds.delete(id);
  }

  #checkCount({ operation, at }: CompletedCommand, ids: readonly number[], reported: number): void {
    if (ids.length !== reported)
      throw new InvariantViolation(
        `${operation} on ${this.#queue} changed ${ids.length} jobs and reported ${reported} (entry ${at.index})`,
      );
  }
}

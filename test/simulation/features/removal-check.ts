/**
 * Checks purges and redrives, and that the handler of a removed job does not overlap the next job of its message group.
 */
import type { GroupMachine } from '../../../node/state-machine/group-machine.js';
import { decode, encode } from '../../../protocol/encoding/codec.js';
import { OPERATIONS, type ResultOf } from '../../../protocol/schema/operations.js';
import { InvariantViolation } from '../invariant-violation.js';
import type { CompletedCommand, LogPoint, ReplayVisitor } from './command-replay.js';
import { extractCompletions } from './group-check.js';

/** Maps a command to the IDs of the jobs that it removed, purged or redrove, in ascending order. */
export type AffectedJobs = ReadonlyMap<CompletedCommand, readonly number[]>;

/** The commit index at which a client finished working on each delivery, keyed by "id.delivery". */
export type WorkEndIndexes = ReadonlyMap<string, number>;

/**
 * How long after a delivery an overlap is a violation, in ms. Less than the workers' `limit_ms`, which also ends a
 * delivery.
 */
const OVERLAP_WINDOW_MS = 1500;

interface TrackedDelivery {
  readonly id: number;
  readonly delivery: number;
  readonly session: number;
  /** Neither the visibility timeout nor the handler's limit passes before this cluster time, ms. */
  readonly until: number;
}

/** Checks removals during the replay of one queue, whose jobs never expire and are dead-lettered only by `reject`. */
export class RemovalChecker {
  readonly affected = new Map<CompletedCommand, readonly number[]>();
  /** The number of jobs that were removed while their handlers were running. */
  removedWhileRunning = 0;
  readonly #queue: string;
  readonly #workEnds: WorkEndIndexes;
  /** The message group of each job in the queue, or '' if the job has none. */
  readonly #groups = new Map<number, string>();
  readonly #dead = new Set<number>();
  readonly #deliveries = new Map<number, TrackedDelivery>();
  /** For each message group, the last delivery of a job that was removed while in flight. */
  readonly #removed = new Map<string, TrackedDelivery>();

  constructor(queue: string, workEnds: WorkEndIndexes) {
    this.#queue = queue;
    this.#workEnds = workEnds;
  }

  /**
   * Replay callback that checks the commands of this queue.
   *  @throws BrokenPromise
   */
  readonly visit: ReplayVisitor = (_, commands, machine) => {
    for (const command of commands) if (command.name === this.#queue) this.#checkCommand(command, machine);
  };

  #checkCommand(command: CompletedCommand, machine: GroupMachine): void {
    const { operation, argument, result, session, at } = command;
    const hasEnded = (id: number) => this.#read(machine, 'queue.report', id)[0];
    if (operation === 'queue.produce') for (const [id] of result) this.#groups.set(id, '');
    if (operation === 'queue.line') for (const [id] of result) this.#groups.set(id, argument[0]);
    if (operation === 'queue.reject') this.#dead.add(argument[0]);
    for (const { id } of extractCompletions(command)) this.#forget(id);
    if (operation === 'queue.discard') this.#remove(command, [argument[0]], result === 'taken', machine);
    if (operation === 'queue.clear') {
      const ids = [...this.#groups.keys()].filter((id) => this.#read(machine, 'queue.missing', [id]).length > 0);
      this.#checkCount(command, ids, result[0]);
      this.#remove(command, ids, argument[0] === 'taken', machine);
    }
    if (operation === 'queue.redrive') {
      const ids = [...this.#dead].filter((id) => !hasEnded(id)).sort((a, b) => a - b);
      this.#checkCount(command, ids, result[0]);
      this.affected.set(command, ids);
      for (const id of ids) this.#dead.delete(id);
    }
    if (operation !== 'queue.consume') return;
    for (const [id, , delivery] of result) {
      const earlier = this.#removed.get(this.#groups.get(id) ?? '');
      if (earlier !== undefined && this.#isRunning(earlier, at, machine))
        throw new InvariantViolation(
          `Message groups: job ${id} of ${this.#queue} is delivered while removed job ${earlier.id} runs (entry ${at.index})`,
        );
      this.#deliveries.set(id, { id, delivery, session, until: at.time + Math.min(argument[2], OVERLAP_WINDOW_MS) });
    }
  }

  #remove(command: CompletedCommand, ids: readonly number[], wereInFlight: boolean, machine: GroupMachine): void {
    this.affected.set(command, ids);
    for (const id of ids) {
      const [group, delivery] = [this.#groups.get(id), this.#deliveries.get(id)];
      if (wereInFlight && group && delivery !== undefined && this.#isRunning(delivery, command.at, machine)) {
        this.#removed.set(group, delivery);
        this.removedWhileRunning++;
      }
      this.#forget(id);
    }
  }

  #isRunning({ id, delivery, session, until }: TrackedDelivery, at: LogPoint, machine: GroupMachine): boolean {
    return at.index <= (this.#workEnds.get(`${id}.${delivery}`) ?? 0) && at.time < until && machine.hasLane(session);
  }

  #forget(id: number): void {
    this.#groups.delete(id);
    this.#dead.delete(id);
  }

  #checkCount({ operation, at }: CompletedCommand, ids: readonly number[], reported: number): void {
    if (ids.length !== reported)
      throw new InvariantViolation(
        `${operation} on ${this.#queue} changed ${ids.length} jobs and reported ${reported} (entry ${at.index})`,
      );
  }

  #read<N extends 'queue.report' | 'queue.missing'>(machine: GroupMachine, name: N, argument: unknown): ResultOf<N> {
    const outcome = machine.read(OPERATIONS[name].number, encode([argument]), this.#queue);
    if (outcome.form !== 'result') throw new InvariantViolation(`${name} on ${this.#queue} was rejected`);
    return decode(outcome.bytes) as ResultOf<N>;
  }
}

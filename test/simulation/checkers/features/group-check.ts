/** Checks message groups: a job is delivered only after all earlier jobs of its group have ended. */
import { ACK_STATUS } from '../../../../protocol/schema/services/queues/queue-model.js';
import { InvariantViolation } from '../invariant-violation.js';
import { type CompletedCommand, isRedrive } from './command-replay.js';

/**
 * Checks the delivery order within message groups. `commands` are those of one queue, in which only `reject`
 * dead-letters a job. `affected` lists the jobs of each removal, purge and redrive; the order of redriven jobs is not
 * checked. Returns the number of deliveries that had later jobs of their message group waiting.
 * @throws InvariantViolation
 */
export function checkMessageGroups(
  commands: readonly CompletedCommand[],
  affected: ReadonlyMap<CompletedCommand, readonly number[]> = new Map(),
): number {
  /** The IDs of each message group's unfinished jobs, in order. `byJob` indexes the same sets by job ID. */
  const byGroup = new Map<string, Set<number>>();
  const byJob = new Map<number, Set<number>>();
  /** The log index at which a job was removed or purged while it was next in its message group. */
  const removedAt = new Map<number, number>();
  let contended = 0;
  for (const command of commands) {
    const { operation, name, argument, result, at } = command;
    if (operation === 'queue.line') {
      const unfinished = byGroup.get(argument[0]) ?? new Set();
      byGroup.set(argument[0], unfinished);
      for (const [id] of result) byJob.set(id, unfinished.add(id));
    }
    for (const { id } of extractCompletions(command)) byJob.get(id)?.delete(id);
    if (operation === 'queue.reject') byJob.get(argument[0])?.delete(argument[0]);
    for (const id of affected.get(command) ?? []) {
      const unfinished = byJob.get(id);
      if (isRedrive(operation)) byJob.delete(id);
      else if (unfinished !== undefined) {
        const [first] = unfinished;
        if (first === id) removedAt.set(id, at.index);
        unfinished.delete(id);
      }
    }
    if (operation !== 'queue.consume') continue;
    for (const [id] of result) {
      const unfinished = byJob.get(id);
      // A state machine fires its timers before it runs an entry's command, so one entry can deliver a job and then
      // remove it.
      if (unfinished === undefined || removedAt.get(id) === at.index) continue;
      const [first] = unfinished;
      if (first !== id)
        throw new InvariantViolation(
          `Message groups: job ${id} of ${name} is delivered, but ${first ?? 'none'} is next (entry ${at.index})`,
        );
      if (unfinished.size > 1) contended++;
    }
  }
  return contended;
}

/** An accepted acknowledgement. */
export interface JobCompletion {
  readonly id: number;
  readonly delivery: number;
  /** The encoded result of the job, if it has one. */
  readonly value: Buffer | null;
}

/** Returns the acks of a command that were accepted, including acks of jobs that were already completed. */
export function extractCompletions({ operation, argument, result }: CompletedCommand): JobCompletion[] {
  const isAccepted = (ackStatus: number | undefined) => ackStatus === ACK_STATUS.done || ackStatus === ACK_STATUS.late;
  if (operation === 'queue.finish') {
    const [id, delivery, value] = argument;
    return isAccepted(result[0]) ? [{ id, delivery, value }] : [];
  }
  if (operation !== 'queue.ack') return [];
  return argument[0]
    .filter((_, i) => isAccepted(result[i]?.[0]))
    .map(([id, delivery]) => ({ id, delivery, value: null }));
}

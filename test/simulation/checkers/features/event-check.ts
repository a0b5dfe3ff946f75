/**
 * Checks job events and results against the Raft log. The workload makes every progress value, result and reason
 * unique.
 */

import type { JobEvent, JobStatus } from '../../../../protocol/client/types.js';
import { decode } from '../../../../protocol/encoding/codec.js';
import { InvariantViolation } from '../invariant-violation.js';
import { TIMER_EARLY_MS_MAX } from '../wall-time-checker.js';
import { type CompletedCommand, isRedrive, type LogPoint } from './command-replay.js';
import { extractCompletions } from './group-check.js';
import type { AffectedJobs } from './removal-check.js';

/** The job events that one listener received. */
export interface EventSubscription {
  readonly client: string;
  /** The commit index when `listen` resolved. Every later event must be received or reported as missed. */
  readonly commitIndexAtStart: number;
  readonly events: readonly JobEvent[];
}

/** A successful call of `queue.result()`. */
export interface ResultLookup {
  readonly id: number;
  readonly commitIndexAtStart: number;
  /** The true wall-clock time when the call completed, in ms since 1970. */
  readonly wallTime: number;
  readonly report: JobStatus | undefined;
}

interface LoggedEvent {
  readonly key: string;
  readonly at: LogPoint;
  /**
   * True if a listener may miss the event without a `missed` count. This applies to a `failed` event, because
   * `queue.fail` succeeds without an event after the visibility timeout. It also applies to all but the first job of an
   * event that covers a range of jobs, because a missed range counts as one event.
   */
  readonly isOptional: boolean;
}

/** The expected job events of one queue, derived from its successful commands. */
export class ExpectedJobEvents {
  readonly #queue: string;
  readonly #events: LoggedEvent[] = [];
  /**
   * Positions in `#events`, by event key. Only the keys of failures and redrives can repeat, because they contain no
   * unique value.
   */
  readonly #positionsByEventKey = new Map<string, number[]>();
  /** The last event of each job that has left the queue. `delivery` is 0 unless the job was completed. */
  readonly #finalEventByJob = new Map<number, LoggedEvent & { readonly delivery: number }>();
  readonly #lastDeliveryByJob = new Map<number, number>();
  /** Maps the key of a `dead` event to the log index of the redrive that followed it. */
  readonly #redriveIndexByDeadEvent = new Map<string, number>();

  constructor(queue: string, commands: readonly CompletedCommand[], affected: AffectedJobs = new Map()) {
    this.#queue = queue;
    const deadEventKeys = new Map<number, string>();
    for (const command of commands) {
      const { operation, argument, result, at } = command;
      if (operation === 'queue.consume')
        for (const [id, , delivery] of result) this.#lastDeliveryByJob.set(id, delivery);
      // A shard that lacks disk space responds that it has discarded the progress.
      if (operation === 'queue.progress' && result)
        this.#addEvent(eventKey(argument[0], 'progress', decodeValue(argument[2])), at);
      if (operation === 'queue.fail') this.#addEvent(eventKey(argument[0], 'failed', argument[3]), at, true);
      if (operation === 'queue.reject' && !deadEventKeys.has(argument[0]))
        deadEventKeys.set(argument[0], this.#addEvent(eventKey(argument[0], 'dead', argument[2]), at).key);
      for (const [i, id] of (affected.get(command) ?? []).entries()) {
        const kind = isRedrive(operation) ? 'redriven' : operation === 'queue.discard' ? 'removed' : 'purged';
        const event = this.#addEvent(eventKey(id, kind, ''), at, i > 0);
        if (kind === 'redriven') this.#redriveIndexByDeadEvent.set(deadEventKeys.get(id) ?? '', at.index);
        else this.#finalEventByJob.set(id, { ...event, delivery: 0 });
        deadEventKeys.delete(id);
      }
      for (const { id, delivery, value } of extractCompletions(command))
        if (!this.#finalEventByJob.has(id))
          this.#finalEventByJob.set(id, {
            ...this.#addEvent(eventKey(id, 'completed', decodeValue(value)), at),
            delivery,
          });
    }
  }

  /**
   * Checks that a listener received each event once and in order, or a count of those missed.
   * @throws InvariantViolation
   */
  checkSubscription({ client, commitIndexAtStart, events }: EventSubscription): void {
    const violation = (problem: string) =>
      new InvariantViolation(`Job events: a listener of ${client} on ${this.#queue} ${problem}`);
    const timeouts = new Map<number, number>();
    let next = 0;
    let missed = 0;
    /** A repeated key that matched an event from before the listener's start. It can have been a later event. */
    let earlyKey = '';
    for (const received of events) {
      if (received.kind === 'over') throw violation(`ended with ${received.error.code}`);
      if (received.kind === 'missed') {
        missed += received.count;
        continue;
      }
      const key = eventKeyOfReport(received);
      const positions = this.#positionsByEventKey.get(key);
      if (positions === undefined) {
        // The cluster itself fails or releases a delivery whose visibility timeout passes or whose session ends.
        const count = (timeouts.get(received.id) ?? 0) + 1;
        timeouts.set(received.id, count);
        if (canOccurWithoutCommand(received) && count <= (this.#lastDeliveryByJob.get(received.id) ?? 0)) continue;
        throw violation(`received "${key}", which is not in the log`);
      }
      const position = positions.find((candidate) => candidate >= next);
      if (position === undefined) throw violation(`received "${key}" twice or out of order`);
      const skipped = this.#events
        .slice(next, position)
        .filter((event) => event.at.index > commitIndexAtStart && !event.isOptional && event.key !== earlyKey);
      earlyKey = (this.#events[position]?.at.index ?? 0) <= commitIndexAtStart ? key : '';
      if (skipped.length > missed)
        throw violation(`skipped ${skipped.length} events before "${key}", and ${missed} were reported as missed`);
      // If the event key occurs more than once in the log, the match may be too early, so carry the rest of the
      // `missed` count forward.
      [next, missed] = [position + 1, positions.length > 1 ? missed - skipped.length : 0];
    }
  }

  /**
   * Checks that a result lookup returned a logged event, and returned the completion during its retention period.
   * @throws InvariantViolation
   */
  checkLookup({ id, commitIndexAtStart, wallTime, report }: ResultLookup, keep_ms: number): void {
    const key = report && eventKeyOfReport(report);
    const violation = (problem: string) =>
      new InvariantViolation(`Job results: job ${id} of ${this.#queue} ${problem}`);
    if (
      key !== undefined &&
      !canOccurWithoutCommand(report) &&
      (report?.id !== id || !this.#positionsByEventKey.has(key))
    )
      throw violation(`has the result "${key}", which is not in the log`);
    if (key !== undefined && (this.#redriveIndexByDeadEvent.get(key) ?? Number.POSITIVE_INFINITY) <= commitIndexAtStart)
      throw violation(`has the result "${key}", although it was redriven before the call`);
    const completed = this.#finalEventByJob.get(id);
    if (completed === undefined || completed.at.index > commitIndexAtStart || key === completed.key) return;
    const { createdAt = Number.NEGATIVE_INFINITY } = completed.at;
    if (key !== undefined || wallTime < createdAt + keep_ms - TIMER_EARLY_MS_MAX)
      throw violation(`has the result "${key}", expected "${completed.key}"`);
  }

  /**
   * If this delivery completed its job, checks that the logged result is the handler's return value.
   * @throws InvariantViolation
   */
  checkHandler(id: number, delivery: number, returned: string): void {
    const completed = this.#finalEventByJob.get(id);
    if (completed?.delivery === delivery && completed.key !== eventKey(id, 'completed', returned))
      throw new InvariantViolation(
        `Job results: the handler of job ${id} of ${this.#queue} returned "${returned}", but the log has "${completed.key}"`,
      );
  }

  #addEvent(key: string, at: LogPoint, isOptional = false): LoggedEvent {
    const event = { key, at, isOptional };
    this.#positionsByEventKey.set(key, [...(this.#positionsByEventKey.get(key) ?? []), this.#events.length]);
    this.#events.push(event);
    return event;
  }
}

function eventKey(id: number, kind: JobStatus['kind'], value: unknown): string {
  return `${id} ${kind} ${value}`;
}

function eventKeyOfReport(report: JobStatus): string {
  if (report.kind === 'failed' || report.kind === 'dead') return eventKey(report.id, report.kind, report.reason);
  return eventKey(report.id, report.kind, 'value' in report ? report.value : '');
}

/** Returns true for the event kinds that the cluster can also record without a command. */
function canOccurWithoutCommand(report: JobStatus | undefined): boolean {
  return report?.kind === 'failed' || report?.kind === 'released';
}

function decodeValue(encoded: Buffer | null): unknown {
  return encoded === null ? undefined : decode(encoded);
}

/** Checks job events and results against the log. The workload makes every progress value, result and reason unique. */

import type { JobNews, JobReport } from '../../../protocol/client/types.js';
import { decode } from '../../../protocol/codec.js';
import { EARLY_MS_MAX } from '../date-watch.js';
import { BrokenPromise } from '../promise.js';
import type { Answer, LogPoint } from './answers.js';
import { completionsIn } from './group-check.js';
import type { Affected } from './removal-check.js';

/** What one listener received. */
export interface Subscription {
  readonly client: string;
  /** The commit index when `listen` resolved. Every later event must be received or reported as missed. */
  readonly from: number;
  readonly news: readonly JobNews[];
}

/** A successful call of `result`. */
export interface Lookup {
  readonly id: number;
  /** The commit index when the call began. */
  readonly from: number;
  /** The true date when the call ended, ms since 1970. */
  readonly date: number;
  readonly report: JobReport | undefined;
}

interface LoggedEvent {
  readonly key: string;
  readonly at: LogPoint;
  /**
   * True for a failure: if the visibility timeout had already passed, the command succeeds but records no event. Also
   * true for all jobs of a range event but the first, because a missed event counts once.
   */
  readonly isOptional: boolean;
}

/** The events of one queue, as its successful commands imply them. */
export class EventLog {
  readonly #queue: string;
  readonly #events: LoggedEvent[] = [];
  /** Only failures and redrives can repeat: they have no value that the workload chooses. */
  readonly #positions = new Map<string, number[]>();
  /** The last event of each job that has left the queue. `delivery` is 0 unless the job was completed. */
  readonly #completed = new Map<number, LoggedEvent & { readonly delivery: number }>();
  readonly #deliveries = new Map<number, number>();
  /** By the key of a death: the log index of the redrive that followed it. */
  readonly #redriven = new Map<string, number>();

  constructor(queue: string, answers: readonly Answer[], affected: Affected = new Map()) {
    this.#queue = queue;
    const dead = new Map<number, string>();
    for (const answer of answers) {
      const { operation, argument, result, at } = answer;
      if (operation === 'queue.consume') for (const [id, , delivery] of result) this.#deliveries.set(id, delivery);
      if (operation === 'queue.progress') this.#add(keyOf(argument[0], 'progress', decodeValue(argument[2])), at);
      if (operation === 'queue.fail') this.#add(keyOf(argument[0], 'failed', argument[3]), at, true);
      if (operation === 'queue.reject' && !dead.has(argument[0]))
        dead.set(argument[0], this.#add(keyOf(argument[0], 'dead', argument[2]), at).key);
      for (const [i, id] of (affected.get(answer) ?? []).entries()) {
        const kind = operation === 'queue.redrive' ? 'redriven' : operation === 'queue.clear' ? 'purged' : 'removed';
        const event = this.#add(keyOf(id, kind, ''), at, i > 0);
        if (kind === 'redriven') this.#redriven.set(dead.get(id) ?? '', at.index);
        else this.#completed.set(id, { ...event, delivery: 0 });
        dead.delete(id);
      }
      for (const { id, delivery, value } of completionsIn(answer))
        if (!this.#completed.has(id))
          this.#completed.set(id, { ...this.#add(keyOf(id, 'completed', decodeValue(value)), at), delivery });
    }
  }

  /** Checks that a listener received each event once and in order, or a count of those missed. @throws BrokenPromise */
  checkSubscription({ client, from, news }: Subscription): void {
    const broken = (what: string) => new BrokenPromise(`Job events: a listener of ${client} on ${this.#queue} ${what}`);
    const timeouts = new Map<number, number>();
    let next = 0;
    let missed = 0;
    for (const one of news) {
      if (one.kind === 'over') throw broken(`ended with ${one.error.code}`);
      if (one.kind === 'missed') {
        missed += one.count;
        continue;
      }
      const key = keyOfReport(one);
      const positions = this.#positions.get(key);
      if (positions === undefined) {
        // The cluster itself fails or releases a delivery whose visibility timeout passes or whose session ends.
        const count = (timeouts.get(one.id) ?? 0) + 1;
        timeouts.set(one.id, count);
        if (isUnlogged(one) && count <= (this.#deliveries.get(one.id) ?? 0)) continue;
        throw broken(`received "${key}", which is not in the log`);
      }
      const position = positions.find((candidate) => candidate >= next);
      if (position === undefined) throw broken(`received "${key}" twice or out of order`);
      const skipped = this.#events.slice(next, position).filter(({ at, isOptional }) => at.index > from && !isOptional);
      if (skipped.length > missed)
        throw broken(`skipped ${skipped.length} events before "${key}", and ${missed} were reported as missed`);
      // A repeated key may have matched too early a position, so the rest of the gap can still lie ahead.
      [next, missed] = [position + 1, positions.length > 1 ? missed - skipped.length : 0];
    }
  }

  /** Checks that `result` returned a logged event, and the completion while that is retained. @throws BrokenPromise */
  checkLookup({ id, from, date, report }: Lookup, keep_ms: number): void {
    const key = report && keyOfReport(report);
    const broken = (what: string) => new BrokenPromise(`Job results: job ${id} of ${this.#queue} ${what}`);
    if (key !== undefined && !isUnlogged(report) && (report?.id !== id || !this.#positions.has(key)))
      throw broken(`has the result "${key}", which is not in the log`);
    if (key !== undefined && (this.#redriven.get(key) ?? Number.POSITIVE_INFINITY) <= from)
      throw broken(`has the result "${key}", although it was redriven before the call`);
    const completed = this.#completed.get(id);
    if (completed === undefined || completed.at.index > from || key === completed.key) return;
    const { made = Number.NEGATIVE_INFINITY } = completed.at;
    if (key !== undefined || date < made + keep_ms - EARLY_MS_MAX)
      throw broken(`has the result "${key}", expected "${completed.key}"`);
  }

  /** Checks that a delivery that completed its job recorded what its handler returned. @throws BrokenPromise */
  checkHandler(id: number, delivery: number, returned: string): void {
    const completed = this.#completed.get(id);
    if (completed?.delivery === delivery && completed.key !== keyOf(id, 'completed', returned))
      throw new BrokenPromise(
        `Job results: the handler of job ${id} of ${this.#queue} returned "${returned}", but the log has "${completed.key}"`,
      );
  }

  #add(key: string, at: LogPoint, isOptional = false): LoggedEvent {
    const event = { key, at, isOptional };
    this.#positions.set(key, [...(this.#positions.get(key) ?? []), this.#events.length]);
    this.#events.push(event);
    return event;
  }
}

function keyOf(id: number, kind: JobReport['kind'], value: unknown): string {
  return `${id} ${kind} ${value}`;
}

function keyOfReport(report: JobReport): string {
  if (report.kind === 'failed' || report.kind === 'dead') return keyOf(report.id, report.kind, report.reason);
  return keyOf(report.id, report.kind, 'value' in report ? report.value : '');
}

/** True for the kinds of events that the cluster also records without a command. */
function isUnlogged(report: JobReport | undefined): boolean {
  return report?.kind === 'failed' || report?.kind === 'released';
}

function decodeValue(encoded: Buffer | null): unknown {
  return encoded === null ? undefined : decode(encoded);
}

/**
 * Schedules produce messages at certain times. Each has a name that is unique in its queue. It is due at regular intervals, or at the times of a cron expression;
 * these are computed by the leader (leader/planner.ts).
 *
 * An interval is due at a date (dates.ts), which setting the clocks does not move. A cron expression names a time of
 * day, so it is due at a wall time. A `plan` entry of release 0.2.0 converts that time to a date; such a schedule stays
 * due by date until it runs or a `wallPlan` entry replaces the plan.
 */

import { bytes, flag, text, tuple, u32, u53 } from '../../../protocol/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import type { ArgumentOf } from '../../../protocol/operations.js';
import type { InternalEntry, PlannedRun, WallPlannedRun } from '../entry.js';
import { stringKey, type TupleKey, tupleKey } from '../keys.js';
import { type Instant, type Outcome, type Position, rejection, type UnplannedSchedule } from '../machine.js';
import type { PagedIndex, PagedRowCodec } from '../paged-table.js';
import { openPagedV5 } from '../paged-v5.js';
import { RULES_V4 } from '../rules.js';
import { numberRow } from '../stored-table.js';
import type { SortedIndex } from '../table.js';
import { earliest } from '../table.js';
import type { Tables } from '../tables.js';

/** From this delay on a due time counts as missed, ms: the cluster was down, or the shard had no leader. */
const MISSED_MS = 60_000;
/**
 * Up to this delay every run is produced, so that a leader change loses none, ms. After a longer delay, one run
 * replaces all that are overdue.
 */
export const CATCH_UP_MS = 5000;
/** Shorter intervals never catch up, because their backlog would delay the other schedules of the shard, ms. */
export const CATCH_UP_INTERVAL_MS_MIN = 1000;
const NEVER = Number.MAX_SAFE_INTEGER;
/** The due date of a schedule whose next time the leader still has to compute. */
const UNPLANNED = 0;
/** One entry takes at most this many due schedules, and stops at this many body bytes. The next entry continues. */
const TAKEN_MAX = 1000;
const TAKEN_BYTES_MAX = 4 << 20;
/** Planning a schedule rewrites its body, so one entry stops at this many body bytes. The leader plans the rest again. */
const PLANNED_BYTES_MAX = 16 << 20;

export interface Schedule {
  readonly body: Buffer;
  readonly priority: number;
  /** A cron expression, or '' for regular intervals. */
  readonly cron: string;
  readonly timezone: string;
  readonly every_ms: number;
  /** Skip times that were missed. Otherwise one message is produced for all of them. */
  readonly skips: boolean;
  /** Index of the entry that last changed the times of the schedule. */
  readonly made: number;
  /** Date at which it is due next, ms; or UNPLANNED, or NEVER. */
  readonly due: number;
  /** With a cron expression: the same time by the wall clock, ms since 1970. */
  readonly wall: number;
  /** Set while the schedule is due at `wall` instead of at a date. `due` is NEVER then, and a `wall` of 0 means never. */
  readonly byWall?: Pick<CronState, 'last' | 'problem'> | undefined;
}

/** A cron schedule that has a plan, without its body. */
export interface CronState extends UnplannedSchedule {
  /** The next run, ms since 1970; 0 if there is none. */
  readonly next: number;
  /** Why the leader could not compute the next run, or why the times may not be the intended ones; otherwise ''. */
  readonly problem: string;
  /** True if the plan is from a `plan` entry, which does not keep `last`. */
  readonly isByDate: boolean;
}

const NAME = text(LIMITS.name_length_max);
const PROBLEM = text(LIMITS.message_length_max);
const FIELDS = [bytes(LIMITS.body_bytes_max), u32, NAME, NAME, u53, flag, u53, u53, u53] as const;
const ROW = tuple(...FIELDS);
/** Written only after the rules switch. */
const WALL_ROW = tuple(...FIELDS, tuple(u53, PROBLEM));
const SCHEDULE_ROW: PagedRowCodec<Names, Schedule> = {
  since: 4,
  bytesOf: ([queue, name], { body, cron }) => 250 + queue.length + name.length + cron.length + body.length,
  pack: ({ body, priority, cron, timezone, every_ms, skips, made, due, wall, byWall }) => [
    body,
    priority,
    cron,
    timezone,
    every_ms,
    skips,
    made,
    due,
    wall,
    ...(byWall === undefined ? [] : [[byWall.last, byWall.problem]]),
  ],
  unpack(packed) {
    const form = Array.isArray(packed) && packed.length > FIELDS.length ? WALL_ROW : ROW;
    const [body, priority, cron, timezone, every_ms, skips, made, due, wall, more] = form.check(packed);
    const [last = 0, problem = ''] = more ?? [];
    const byWall = more && { last, problem };
    return { body, priority, cron, timezone, every_ms, skips, made, due, wall, byWall };
  },
};

const NAMES = tupleKey('string', 'string');
type Names = TupleKey<readonly ['string', 'string']>;
const TIMES = tupleKey('number', 'string', 'string');
export type Times = TupleKey<readonly ['number', 'string', 'string']>;
const TIMES_ROW: PagedRowCodec<Times, number> = {
  ...numberRow,
  bytesOf: ([, queue, name]) => queue.length + name.length,
};
const PLAN = tuple(u53, NAME, NAME, u53);
/** What the leader needs to plan a schedule without reading its body. */
const UNPLANNED_ROW: PagedRowCodec<Names, UnplannedSchedule> = {
  bytesOf: ([queue, name], { cron }) => 120 + queue.length + name.length + cron.length,
  pack: ({ made, cron, timezone, last }) => [made, cron, timezone, last],
  unpack(packed, [queue, name]) {
    const [made, cron, timezone, last] = PLAN.check(packed);
    return { queue, name, made, cron, timezone, last };
  },
};

const CRON = tuple(u53, NAME, NAME, u53, u53, PROBLEM, flag);
const CRON_ROW: PagedRowCodec<Times, CronState> = {
  bytesOf: ([, queue, name], { cron, problem }) => 150 + queue.length + name.length + cron.length + problem.length,
  pack: ({ made, cron, timezone, last, next, problem, isByDate }) => [
    made,
    cron,
    timezone,
    last,
    next,
    problem,
    isByDate,
  ],
  unpack(packed, [, queue, name]) {
    const [made, cron, timezone, last, next, problem, isByDate] = CRON.check(packed);
    return { queue, name, made, cron, timezone, last, next, problem, isByDate };
  },
};

interface Due {
  readonly queue: string;
  readonly name: string;
  /** Time since the run was due, ms. */
  readonly late: number;
}

export class Schedules {
  /** Plan entries that this process has applied. No part of the state: the planner waits for it to change. */
  plansApplied = 0;
  /** The number of those `wallPlan` entries that stopped at PLANNED_BYTES_MAX. */
  plansCut = 0;
  /** By queue and name. */
  readonly #table: SortedIndex<Names, Schedule>;
  /** Derived: (due, queue, name) of the schedules that are due at a date. */
  readonly #byDue: PagedIndex<Times, number>;
  /** Derived: the schedules that need a plan, by queue and name. */
  readonly #toPlan: PagedIndex<Names, UnplannedSchedule>;
  /** Derived: the cron schedules that have a plan, by the wall time at which they are due, or NEVER. */
  readonly #byWall: PagedIndex<Times, CronState>;
  /** Derived: the number of schedules of each queue, so that listing queues reads no bodies. */
  readonly #counts: SortedIndex<string, number>;
  readonly #schedules_max: number;

  constructor(tables: Tables, schedules_max: number) {
    this.#table = openPagedV5(tables, 'queues.schedules', NAMES, {
      ...SCHEDULE_ROW,
      index: ([queue, name], schedule) => {
        this.#index(queue, name, schedule);
        this.#count(queue, 1);
      },
    });
    this.#byDue = openPagedV5(tables, 'queues.schedules.due', TIMES, TIMES_ROW, true);
    this.#toPlan = openPagedV5(tables, 'queues.schedules.unplanned', NAMES, UNPLANNED_ROW, true);
    this.#byWall = openPagedV5(tables, 'queues.schedules.wall', TIMES, CRON_ROW, true);
    this.#counts = openPagedV5(tables, 'queues.schedules.counts', stringKey, numberRow, true);
    this.#schedules_max = schedules_max;
  }

  /** Creates or changes a schedule. If its times stay the same, it remains due when it was. */
  set(queue: string, argument: ArgumentOf<'queue.schedule'>, { index, date }: Position): Outcome | undefined {
    const [name, body, priority, cron, timezone, every_ms, skips] = argument;
    if ((cron === '') === (every_ms === 0))
      return rejection('INVALID', 'a schedule needs either a cron expression or an interval, but not both');
    const before = this.#table.get([queue, name]);
    if (before === undefined && this.#table.size >= this.#schedules_max)
      return rejection(
        'QUEUE_LIMIT',
        `schedule limit reached (${this.#schedules_max} per shard): remove one with \`unschedule\``,
      );
    const isTimed = before?.cron === cron && before.timezone === timezone && before.every_ms === every_ms;
    const times = isTimed ? before : { made: index, due: cron === '' ? later(date, every_ms) : UNPLANNED, wall: 0 };
    this.#put(queue, name, before, { ...times, body: Buffer.from(body), priority, cron, timezone, every_ms, skips });
    if (before === undefined) this.#count(queue, 1);
    return undefined;
  }

  /** Removes a schedule; false when there is none. */
  remove(queue: string, name: string): boolean {
    const before = this.#table.get([queue, name]);
    if (before === undefined) return false;
    this.#unindex(queue, name, before);
    this.#count(queue, -1);
    return this.#table.delete([queue, name]);
  }

  get hasUnplanned(): boolean {
    return this.#toPlan.size > 0;
  }

  get hasPlanned(): boolean {
    return this.#byWall.size > 0;
  }

  /** The schedule if it needs a plan. */
  findUnplanned(queue: string, name: string): UnplannedSchedule | undefined {
    return this.#toPlan.get([queue, name]);
  }

  get(queue: string, name: string): Schedule | undefined {
    return this.#table.get([queue, name]);
  }

  /** The queues that have a schedule, by name. */
  *queues(): IterableIterator<string> {
    for (const [queue] of this.#counts.scan()) yield queue;
  }

  /** The schedules of a queue whose names come behind `after`, with the time until each is due, ms; null when that is unknown or never. */
  *of(
    queue: string,
    after: string,
    now: Instant,
  ): IterableIterator<readonly [name: string, Schedule, left_ms: number | null]> {
    for (const [[from, name], schedule] of this.#table.scan([queue, after])) {
      if (from !== queue) return;
      if (name !== after || after === '') yield [name, schedule, timeLeft(schedule, now)];
    }
  }

  /** The schedules whose next time the leader has to compute, by queue and name. The iterator must not outlive the turn. */
  *unplanned(from?: Names): IterableIterator<UnplannedSchedule> {
    if (!this.hasUnplanned) return;
    for (const [, schedule] of this.#toPlan.scan(from)) yield schedule;
  }

  /** The cron schedules that have a plan, from that key on. The iterator must not outlive the turn. */
  *planned(from?: Times): IterableIterator<[Times, CronState]> {
    if (this.hasPlanned) yield* this.#byWall.scan(from);
  }

  /** Applies an entry with the next times that the leader has computed. Returns false for any other entry. */
  housekeep(entry: InternalEntry, at: Instant): boolean {
    if (entry.kind === 'plan') this.#plan(entry.wall, entry.plans, at);
    else if (entry.kind === 'wallPlan' && at.rules >= RULES_V4) this.#planByWall(entry.plans);
    else return false;
    this.plansApplied++;
    return true;
  }

  /** `wall`: the leader's clock when it computed the plans. */
  #plan(wall: number, plans: readonly PlannedRun[], { date, rules }: Instant): void {
    let bytes = 0;
    for (const [queue, name, made, next] of plans) {
      if (bytes >= PLANNED_BYTES_MAX && rules >= RULES_V4) return;
      const schedule = this.#table.get([queue, name]);
      bytes += schedule?.body.length ?? 0;
      // The schedule was changed meanwhile, or this plan was proposed twice.
      if (schedule === undefined || schedule.made !== made || schedule.due !== UNPLANNED) continue;
      const due = next === 0 ? NEVER : later(date, Math.max(1, next - wall));
      this.#put(queue, name, schedule, { ...schedule, due, wall: next });
    }
  }

  #planByWall(plans: readonly WallPlannedRun[]): void {
    let bytes = 0;
    for (const [queue, name, made, last, next, problem] of plans) {
      if (bytes >= PLANNED_BYTES_MAX) {
        this.plansCut++;
        return;
      }
      const schedule = this.#table.get([queue, name]);
      bytes += schedule?.body.length ?? 0;
      // The schedule was changed or has run since the leader computed this plan.
      if (schedule === undefined || schedule.cron === '' || schedule.made !== made || lastOf(schedule) !== last)
        continue;
      // A plan at or before the last run means that the clocks were wrong then, so that run no longer counts.
      const byWall = { last: next !== 0 && next <= last ? 0 : last, problem };
      this.#put(queue, name, schedule, { ...schedule, due: NEVER, wall: next, byWall });
    }
  }

  /** Advances the schedules that are due, and yields those that produce a message: all but missed ones that skip. */
  *takeDue(at: Instant): IterableIterator<{ readonly queue: string; readonly schedule: Schedule }> {
    let [taken, bytes] = [0, 0];
    // An interval that catches up is due again at once.
    for (let due = this.#due(at, TAKEN_MAX); due.length > 0; due = this.#due(at, TAKEN_MAX - taken))
      for (const { queue, name, late } of due) {
        const schedule = this.#table.get([queue, name]);
        if (schedule === undefined) throw new Error(`schedule ${name} of queue ${queue} is due, but does not exist`);
        const isSkipped = schedule.skips && late > MISSED_MS;
        this.#put(queue, name, schedule, advanced(schedule, late, isSkipped, at));
        if (!isSkipped) yield { queue, schedule };
        bytes += schedule.body.length;
        if (++taken === TAKEN_MAX || (bytes >= TAKEN_BYTES_MAX && at.rules >= RULES_V4)) return;
      }
  }

  /** The schedules that are due, most overdue first. One scan is far cheaper than a search of the state store for each. */
  #due({ date, wall = 0 }: Instant, most: number): Due[] {
    const due = [...dueIn(this.#byDue, date, most), ...dueIn(this.#byWall, wall, most)];
    return due.sort((a, b) => b.late - a.late);
  }

  /** The earliest date at which a schedule is due, or Infinity. */
  deadline(): number {
    return earliestIn(this.#byDue);
  }

  /** The earliest wall time at which a schedule is due, or Infinity. */
  wallDeadline(): number {
    return earliestIn(this.#byWall);
  }

  #put(queue: string, name: string, before: Schedule | undefined, schedule: Schedule): void {
    if (before !== undefined) this.#unindex(queue, name, before);
    this.#index(queue, name, schedule);
    this.#table.put([queue, name], schedule);
  }

  /** The schedule must be in no index. */
  #index(queue: string, name: string, schedule: Schedule): void {
    const { due, made, cron, timezone, wall, byWall } = schedule;
    const last = lastOf(schedule);
    if (due === UNPLANNED) {
      this.#toPlan.put([queue, name], { queue, name, made, cron, timezone, last }, true);
      return;
    }
    const isByDate = byWall === undefined;
    if (isByDate) this.#byDue.put([due, queue, name], 0, true);
    if (cron === '') return;
    const state = { queue, name, made, cron, timezone, last, next: wall, problem: byWall?.problem ?? '', isByDate };
    this.#byWall.put([dueWallOf(schedule), queue, name], state, true);
  }

  #unindex(queue: string, name: string, schedule: Schedule): void {
    const { due, cron, byWall } = schedule;
    if (due === UNPLANNED) {
      this.#toPlan.delete([queue, name]);
      return;
    }
    if (byWall === undefined) this.#byDue.delete([due, queue, name]);
    if (cron !== '') this.#byWall.delete([dueWallOf(schedule), queue, name]);
  }

  #count(queue: string, change: 1 | -1): void {
    const count = (this.#counts.get(queue) ?? 0) + change;
    if (count > 0) this.#counts.put(queue, count);
    else this.#counts.delete(queue);
  }
}

/** The schedule after a run that was due `late` ms ago. */
function advanced(schedule: Schedule, late: number, isSkipped: boolean, { date, wall = 0, rules }: Instant): Schedule {
  const { every_ms } = schedule;
  if (every_ms > 0) {
    const catchesUp = rules >= RULES_V4 && late <= CATCH_UP_MS && every_ms >= CATCH_UP_INTERVAL_MS_MIN;
    return { ...schedule, due: later(date, every_ms - (catchesUp ? late : late % every_ms)) };
  }
  // The leader plans the first time after `last`, or after the present if `last` is 0.
  const isReplaced = rules >= RULES_V4 && late > CATCH_UP_MS;
  const last = !isReplaced ? schedule.wall : isSkipped ? 0 : Math.min(wall, NEVER);
  return { ...schedule, due: UNPLANNED, wall: last, byWall: undefined };
}

/** The wall time up to which the runs of a cron schedule have been produced; 0 if that is not known. */
function lastOf({ due, wall, byWall }: Schedule): number {
  return due === UNPLANNED ? wall : (byWall?.last ?? 0);
}

function dueWallOf({ wall, byWall }: Schedule): number {
  return byWall === undefined || wall === 0 ? NEVER : wall;
}

function timeLeft(schedule: Schedule, { date, wall = 0 }: Instant): number | null {
  const [due, now] = schedule.byWall === undefined ? [schedule.due, date] : [dueWallOf(schedule), wall];
  return due === UNPLANNED || due === NEVER ? null : Math.max(0, due - now);
}

function dueIn(index: SortedIndex<Times, unknown>, now: number, most: number): Due[] {
  const due: Due[] = [];
  if (earliestIn(index) > now) return due;
  for (const [[time, queue, name]] of index.scan()) {
    if (time > now || time === NEVER || due.length === most) break;
    due.push({ queue, name, late: now - time });
  }
  return due;
}

function earliestIn(index: SortedIndex<Times, unknown>): number {
  const due = earliest(index);
  return due === NEVER ? Number.POSITIVE_INFINITY : due;
}

function later(date: number, ms: number): number {
  return Math.min(date + ms, NEVER - 1);
}

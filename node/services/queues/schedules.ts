/**
 * Schedules produce messages at certain times. Each has a name that is unique in its queue. It is due at regular intervals, or at the times of a cron expression;
 * these are computed by the leader (leader/planner.ts).
 */
import { bytes, flag, text, tuple, u32, u53 } from '../../../protocol/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import type { ArgumentOf } from '../../../protocol/operations.js';
import { type KeyOf, tupleKey } from '../keys.js';
import { type Instant, type Outcome, type Position, refusal, type Unplanned } from '../machine.js';
import type { PagedRow } from '../paged-table.js';
import { openPagedV5 } from '../paged-v5.js';
import { RULES_V4 } from '../rules.js';
import { numberRow } from '../stored-table.js';
import type { Index } from '../table.js';
import type { Tables } from '../tables.js';

/** From this delay on a due time counts as missed, ms: the cluster was down, or the shard had no leader. */
const MISSED_MS = 60_000;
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
}

const ROW = tuple(
  bytes(LIMITS.body_bytes_max),
  u32,
  text(LIMITS.name_length_max),
  text(LIMITS.name_length_max),
  u53,
  flag,
  u53,
  u53,
  u53,
);
const SCHEDULE_ROW: PagedRow<Names, Schedule> = {
  since: 4,
  bytesOf: ([queue, name], { body, cron }) => 250 + queue.length + name.length + cron.length + body.length,
  pack: ({ body, priority, cron, timezone, every_ms, skips, made, due, wall }) => [
    body,
    priority,
    cron,
    timezone,
    every_ms,
    skips,
    made,
    due,
    wall,
  ],
  unpack(packed) {
    const [body, priority, cron, timezone, every_ms, skips, made, due, wall] = ROW.check(packed);
    return { body, priority, cron, timezone, every_ms, skips, made, due, wall };
  },
};

const NAMES = tupleKey('string', 'string');
type Names = KeyOf<readonly ['string', 'string']>;
const TIMES = tupleKey('number', 'string', 'string');
type Times = KeyOf<readonly ['number', 'string', 'string']>;
const TIMES_ROW: PagedRow<Times, number> = { ...numberRow, bytesOf: ([, queue, name]) => queue.length + name.length };
const PLAN = tuple(u53, text(LIMITS.name_length_max), text(LIMITS.name_length_max), u53);
/** What the leader needs to plan a schedule without reading its body. */
const UNPLANNED_ROW: PagedRow<Names, Unplanned> = {
  bytesOf: ([queue, name], { cron }) => 120 + queue.length + name.length + cron.length,
  pack: ({ made, cron, timezone, last }) => [made, cron, timezone, last],
  unpack(packed, [queue, name]) {
    const [made, cron, timezone, last] = PLAN.check(packed);
    return { queue, name, made, cron, timezone, last };
  },
};

export class Schedules {
  /** By queue and name. */
  private readonly table: Index<Names, Schedule>;
  /** Derived: (due, queue, name) of the schedules that have a next time. */
  private readonly byDue: Index<Times, number>;
  /** Derived: the schedules that need a plan, by queue and name. */
  private readonly toPlan: Index<Names, Unplanned>;
  private readonly schedules_max: number;

  constructor(tables: Tables, schedules_max: number) {
    this.table = openPagedV5(tables, 'queues.schedules', NAMES, {
      ...SCHEDULE_ROW,
      index: ([queue, name], schedule) => this.index(queue, name, schedule),
    });
    this.byDue = openPagedV5(tables, 'queues.schedules.due', TIMES, TIMES_ROW, true);
    this.toPlan = openPagedV5(tables, 'queues.schedules.unplanned', NAMES, UNPLANNED_ROW, true);
    this.schedules_max = schedules_max;
  }

  /** Creates or changes a schedule. If its times stay the same, it remains due when it was. */
  set(queue: string, argument: ArgumentOf<'queue.schedule'>, { index, date }: Position): Outcome | undefined {
    const [name, body, priority, cron, timezone, every_ms, skips] = argument;
    if ((cron === '') === (every_ms === 0)) return refusal('INVALID', 'a schedule has a cron expression, or a span');
    const before = this.table.get([queue, name]);
    if (before === undefined && this.table.size >= this.schedules_max)
      return refusal('QUEUE_LIMIT', `this shard has the ${this.schedules_max} schedules that it may`);
    const isTimed = before?.cron === cron && before.timezone === timezone && before.every_ms === every_ms;
    const due = cron === '' ? later(date, every_ms) : UNPLANNED;
    const times = isTimed ? { made: before.made, due: before.due, wall: before.wall } : { made: index, due, wall: 0 };
    this.put(queue, name, { body: Buffer.from(body), priority, cron, timezone, every_ms, skips, ...times });
    return undefined;
  }

  /** Removes a schedule; false when there is none. */
  remove(queue: string, name: string): boolean {
    const before = this.table.get([queue, name]);
    if (before === undefined) return false;
    this.unindex(queue, name, before);
    return this.table.delete([queue, name]);
  }

  /** The schedules of a queue whose names come behind `after`, with the time until each is due, ms; null when that is unknown or never. */
  *of(
    queue: string,
    after: string,
    date: number,
  ): IterableIterator<readonly [name: string, Schedule, left_ms: number | null]> {
    for (const [[from, name], schedule] of this.table.scan([queue, after])) {
      if (from !== queue) return;
      const { due } = schedule;
      if (name !== after || after === '')
        yield [name, schedule, due === UNPLANNED || due === NEVER ? null : Math.max(0, due - date)];
    }
  }

  /** The schedules whose next time the leader has to compute, by queue and name. The iterator must not outlive the turn. */
  *unplanned(): IterableIterator<Unplanned> {
    if (this.toPlan.first() === undefined) return;
    for (const [, schedule] of this.toPlan.scan()) yield schedule;
  }

  /** Sets the next times that the leader has computed. `wall`: the leader's clock at that moment. */
  plan(wall: number, plans: readonly (readonly [string, string, number, number])[], { date, rules }: Instant): void {
    let bytes = 0;
    for (const [queue, name, made, next] of plans) {
      if (bytes >= PLANNED_BYTES_MAX && rules >= RULES_V4) return;
      const schedule = this.table.get([queue, name]);
      bytes += schedule?.body.length ?? 0;
      // The schedule was changed meanwhile, or this plan was proposed twice.
      if (schedule === undefined || schedule.made !== made || schedule.due !== UNPLANNED) continue;
      const due = next === 0 ? NEVER : later(date, Math.max(1, next - wall));
      this.put(queue, name, { ...schedule, due, wall: next });
    }
  }

  /** Advances the schedules that are due, and yields those that produce a message: all but missed ones that skip. */
  *takeDue({ date, rules }: Instant): IterableIterator<{ readonly queue: string; readonly schedule: Schedule }> {
    let bytes = 0;
    for (let taken = 0; taken < TAKEN_MAX && (bytes < TAKEN_BYTES_MAX || rules < RULES_V4); taken++) {
      const [first] = this.byDue.first() ?? [];
      if (first === undefined || first[0] > date) return;
      const [due, queue, name] = first;
      const schedule = this.table.get([queue, name]);
      if (schedule === undefined) throw new Error(`the schedule ${name} of ${queue} is gone`);
      const { every_ms, skips, body } = schedule;
      const late = date - due;
      const next = every_ms === 0 ? UNPLANNED : later(date, every_ms - (late % every_ms));
      this.put(queue, name, { ...schedule, due: next });
      bytes += body.length;
      if (!skips || late <= MISSED_MS) yield { queue, schedule };
    }
  }

  /** The earliest date at which a schedule is due, or Infinity. */
  deadline(): number {
    const due = this.byDue.first()?.[0][0] ?? NEVER;
    return due === NEVER ? Number.POSITIVE_INFINITY : due;
  }

  private put(queue: string, name: string, schedule: Schedule): void {
    const before = this.table.get([queue, name]);
    if (before !== undefined) this.unindex(queue, name, before);
    this.index(queue, name, schedule);
    this.table.put([queue, name], schedule);
  }

  private index(queue: string, name: string, { due, made, cron, timezone, wall }: Schedule): void {
    if (due === UNPLANNED) this.toPlan.put([queue, name], { queue, name, made, cron, timezone, last: wall });
    else this.byDue.put([due, queue, name], 0);
  }

  private unindex(queue: string, name: string, { due }: Schedule): void {
    if (due === UNPLANNED) this.toPlan.delete([queue, name]);
    else this.byDue.delete([due, queue, name]);
  }
}

function later(date: number, ms: number): number {
  return Math.min(date + ms, NEVER - 1);
}

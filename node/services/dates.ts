/**
 * The dates of a group. Counted time stands still while the cluster is stopped, and no wall clock changes it: leases use it. Dates are for what people date:
 * expiry, delays, schedules, ages of files. They follow the wall clocks of a majority, which the leader tells in entries, and never go backwards. Before the
 * first of these entries, a date is the counted time. Dates go on from there, so that no stored number has to be rewritten.
 */
import { tuple, u53 } from '../../protocol/fields.js';
import { numberKey } from './keys.js';
import type { LogPosition } from './machine.js';
import { RULES_V3, RULES_V4 } from './rules.js';
import { numberRow, plainRow } from './stored-table.js';
import type { Table } from './table.js';
import type { Tables } from './tables.js';

/** When dates are ahead of the clocks by more than this, ms, the clocks are taken to have been set, and dates go on by counted time. */
const AHEAD_MS_MAX = 3_600_000;

/**
 * [counted time of the last entry, its date, what the clocks said (0: not known), ms by which the date was ahead of them, index of the last entry that set
 * dates forward].
 */
const ROW = tuple(u53, u53, u53, u53, u53);
type Line = readonly [counted: number, date: number, wall: number, ahead: number, moved: number];
const KEY = 0;

export class Dates {
  readonly #table: Table<number, Line>;
  /** The only row of the table. */
  #line: Line | undefined;
  /** The spread of the last date entry, ms. */
  spread = 0;
  /** Has a row only while the spread is not 0. */
  readonly #spreads: Table<number, number>;
  /** The estimated wall time of the last date entry if that entry had none, ms since 1970; otherwise 0. */
  #estimate = 0;
  /** Has a row only while the estimate is not 0. */
  readonly #estimates: Table<number, number>;

  constructor(tables: Tables) {
    this.#table = tables.open('dates', numberKey, { ...plainRow(ROW), since: 4 });
    this.#spreads = tables.open('dates.spread', numberKey, { ...numberRow, since: 5 });
    this.#estimates = tables.open('dates.estimate', numberKey, { ...numberRow, since: 5 });
  }

  /** Reads the row back, if there is one. */
  restored(): void {
    this.#line = this.#table.get(KEY);
    this.spread = this.#spreads.get(KEY) ?? 0;
    this.#estimate = this.#estimates.get(KEY) ?? 0;
  }

  /** True when an entry has told a date. */
  get dated(): boolean {
    return this.#line !== undefined;
  }

  /** Index of the last entry that set dates forward, beyond the counted time, or 0. */
  get moved(): number {
    const [, , , , moved = 0] = this.#line ?? [];
    return moved;
  }

  /** The date at a counted time, ms, which must not be before that of the last entry. */
  at(time: number): number {
    const line = this.#line;
    if (line === undefined) return time;
    const [counted, date, , ahead] = line;
    return date + Math.max(slowed(time - counted), time - counted - ahead);
  }

  /** The wall time at a counted time, ms since 1970, continued from the last one that was logged; 0 if there is none. */
  wallAt(time: number): number {
    const line = this.#line;
    if (line === undefined) return 0;
    const [counted, , wall] = line;
    const known = wall || this.#estimate;
    return known === 0 ? 0 : known + time - counted;
  }

  /** The counted time at which that date is reached if no further entry tells the clocks, ms; Infinity for never. */
  when(date: number): number {
    const line = this.#line;
    if (line === undefined) return date;
    const [counted, since, , ahead] = line;
    const left = date - since;
    return counted + Math.min(Math.ceil((left * 5) / 4), left + ahead);
  }

  /** The date at a counted time when the clocks of a majority say `wall` (0: not known). `last`: counted time of the last entry, as in `tell`. */
  now(time: number, last: number, wall: number, spread = 0): number {
    const [date] = this.#next(wall, spread, false, time, last);
    return date;
  }

  /**
   * An entry tells that the clocks of a majority say `wall`, ms since 1970. 0: they are not known, nor how long the cluster was stopped. `set`: the clocks may
   * have been set since the last such entry. In both cases dates go on by counted time.
   * `spread`: how much later than `wall` the true time can be, ms. Only entries of version 4 have one.
   */
  tell(wall: number, set: boolean, last: number, { index, time }: LogPosition, spread = 0, rules = RULES_V3): void {
    const estimate = wall === 0 && rules >= RULES_V4 ? Math.min(this.wallAt(time), Number.MAX_SAFE_INTEGER) : 0;
    if (estimate > 0) this.#estimates.put(KEY, estimate);
    else if (this.#estimate > 0) this.#estimates.delete(KEY);
    this.#estimate = estimate;
    const [date, ahead] = this.#next(wall, spread, set, time, last);
    const moved = date > this.at(time) ? index : this.moved;
    this.#line = [time, date, wall, ahead, moved];
    this.#table.put(KEY, this.#line);
    if (spread > 0) this.#spreads.put(KEY, spread);
    else if (this.spread > 0) this.#spreads.delete(KEY);
    this.spread = spread;
  }

  /**
   * The next date, and how far it is ahead of the clocks. The clocks may be behind the counted time, if that ran fast. Since dates never go backwards, they
   * then advance more slowly than time until the clocks have caught up.
   */
  #next(
    wall: number,
    spread: number,
    set: boolean,
    time: number,
    last: number,
  ): readonly [date: number, ahead: number] {
    const [counted, date, before, ahead] = this.#line ?? [0, 0, 0, 0];
    if (before === 0 || wall === 0 || set) return [this.at(time), 0];
    const byClocks = date - ahead + elapsed(wall - before, this.spread, spread, time - counted);
    const least = this.at(last) + slowed(time - last);
    if (least - byClocks > AHEAD_MS_MAX) return [this.at(time), 0];
    return [Math.max(byClocks, least), Math.max(0, least - byClocks)];
  }
}

/**
 * The time that has certainly passed between two date entries, ms. `advance`: the difference of their wall times.
 * `before`, `after`: their spreads. `counted`: the counted time between them.
 */
function elapsed(advance: number, before: number, after: number, counted: number): number {
  if (before === 0 && after === 0) return advance;
  // Either end of a spread can be the true time, so the clocks prove only the gap between the two ranges.
  const proven = advance - before;
  // Counted time is a lower bound too, unless the leader's monotonic clock runs fast, which it does by at most 5 %.
  const slowerEnd = Math.min(advance, advance + after - before);
  return Math.max(proven, Math.min(counted, slowerEnd), Math.floor((counted * 19) / 20));
}

/** The least by which a date advances in that counted time, ms. */
function slowed(counted: number): number {
  return Math.floor((counted * 4) / 5);
}

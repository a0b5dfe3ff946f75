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
type TimelineRow = readonly [clusterTime: number, date: number, wall: number, ahead: number, lastJump: number];
const ROW_KEY = 0;

export class WallClockTimeline {
  readonly #table: Table<number, TimelineRow>;
  /** The only row of the table. */
  #row: TimelineRow | undefined;
  /** The spread of the last date entry, ms. */
  spread = 0;
  /** Has a row only while the spread is not 0. */
  readonly #spreadTable: Table<number, number>;
  /** The estimated wall time of the last date entry if that entry had none, ms since 1970; otherwise 0. */
  #estimate = 0;
  /** Has a row only while the estimate is not 0. */
  readonly #estimateTable: Table<number, number>;

  constructor(tables: Tables) {
    this.#table = tables.open('dates', numberKey, { ...plainRow(ROW), since: 4 });
    this.#spreadTable = tables.open('dates.spread', numberKey, { ...numberRow, since: 5 });
    this.#estimateTable = tables.open('dates.estimate', numberKey, { ...numberRow, since: 5 });
  }

  /** Reads the row back, if there is one. */
  onRestored(): void {
    this.#row = this.#table.get(ROW_KEY);
    this.spread = this.#spreadTable.get(ROW_KEY) ?? 0;
    this.#estimate = this.#estimateTable.get(ROW_KEY) ?? 0;
  }

  /** True when an entry has told a date. */
  get hasTimestamp(): boolean {
    return this.#row !== undefined;
  }

  /** Index of the last entry that set dates forward, beyond the counted time, or 0. */
  get lastJump(): number {
    const [, , , , lastJump = 0] = this.#row ?? [];
    return lastJump;
  }

  /** The date at a counted time, ms, which must not be before that of the last entry. */
  dateAt(time: number): number {
    const row = this.#row;
    if (row === undefined) return time;
    const [clusterTime, date, , ahead] = row;
    return date + Math.max(minimumAdvance(time - clusterTime), time - clusterTime - ahead);
  }

  /** The wall time at a counted time, ms since 1970, continued from the last one that was logged; 0 if there is none. */
  wallAt(time: number): number {
    const row = this.#row;
    if (row === undefined) return 0;
    const [clusterTime, , wall] = row;
    const known = wall || this.#estimate;
    return known === 0 ? 0 : known + time - clusterTime;
  }

  /** The counted time at which that date is reached if no further entry tells the clocks, ms; Infinity for never. */
  clusterTimeOf(date: number): number {
    const row = this.#row;
    if (row === undefined) return date;
    const [clusterTime, lastDate, , ahead] = row;
    const remaining = date - lastDate;
    return clusterTime + Math.min(Math.ceil((remaining * 5) / 4), remaining + ahead);
  }

  /** The date at a counted time when the clocks of a majority say `wall` (0: not known). `last`: counted time of the last entry, as in `tell`. */
  previewDate(time: number, lastEntryTime: number, wall: number, spread = 0): number {
    const [date] = this.#computeNext(wall, spread, false, time, lastEntryTime);
    return date;
  }

  /**
   * An entry tells that the clocks of a majority say `wall`, ms since 1970. 0: they are not known, nor how long the cluster was stopped. `set`: the clocks may
   * have been set since the last such entry. In both cases dates go on by counted time.
   * `spread`: how much later than `wall` the true time can be, ms. Only entries of version 4 have one.
   */
  applyTimestamp(
    wall: number,
    isClockReset: boolean,
    lastEntryTime: number,
    { index, time }: LogPosition,
    spread = 0,
    rules = RULES_V3,
  ): void {
    const estimate = wall === 0 && rules >= RULES_V4 ? Math.min(this.wallAt(time), Number.MAX_SAFE_INTEGER) : 0;
    if (estimate > 0) this.#estimateTable.put(ROW_KEY, estimate);
    else if (this.#estimate > 0) this.#estimateTable.delete(ROW_KEY);
    this.#estimate = estimate;
    const [date, ahead] = this.#computeNext(wall, spread, isClockReset, time, lastEntryTime);
    const lastJump = date > this.dateAt(time) ? index : this.lastJump;
    this.#row = [time, date, wall, ahead, lastJump];
    this.#table.put(ROW_KEY, this.#row);
    if (spread > 0) this.#spreadTable.put(ROW_KEY, spread);
    else if (this.spread > 0) this.#spreadTable.delete(ROW_KEY);
    this.spread = spread;
  }

  /**
   * The next date, and how far it is ahead of the clocks. The clocks may be behind the counted time, if that ran fast. Since dates never go backwards, they
   * then advance more slowly than time until the clocks have caught up.
   */
  #computeNext(
    wall: number,
    spread: number,
    isClockReset: boolean,
    time: number,
    lastEntryTime: number,
  ): readonly [date: number, ahead: number] {
    const [clusterTime, date, previousWall, ahead] = this.#row ?? [0, 0, 0, 0];
    if (previousWall === 0 || wall === 0 || isClockReset) return [this.dateAt(time), 0];
    const byClocks = date - ahead + provenElapsed(wall - previousWall, this.spread, spread, time - clusterTime);
    const minimum = this.dateAt(lastEntryTime) + minimumAdvance(time - lastEntryTime);
    if (minimum - byClocks > AHEAD_MS_MAX) return [this.dateAt(time), 0];
    return [Math.max(byClocks, minimum), Math.max(0, minimum - byClocks)];
  }
}

/**
 * The time that has certainly passed between two date entries, ms. `advance`: the difference of their wall times.
 * `before`, `after`: their spreads. `counted`: the counted time between them.
 */
function provenElapsed(advance: number, oldSpread: number, newSpread: number, elapsed_ms: number): number {
  if (oldSpread === 0 && newSpread === 0) return advance;
  // Either end of a spread can be the true time, so the clocks prove only the gap between the two ranges.
  const proven = advance - oldSpread;
  // Counted time is a lower bound too, unless the leader's monotonic clock runs fast, which it does by at most 5 %.
  const slowerEnd = Math.min(advance, advance + newSpread - oldSpread);
  return Math.max(proven, Math.min(elapsed_ms, slowerEnd), Math.floor((elapsed_ms * 19) / 20));
}

/** The least by which a date advances in that counted time, ms. */
function minimumAdvance(elapsed_ms: number): number {
  return Math.floor((elapsed_ms * 4) / 5);
}

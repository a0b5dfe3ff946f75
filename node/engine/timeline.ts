/**
 * A Raft group's replicated wall-clock time (`date`), for expiry, delays, schedules and file ages. Unlike cluster time,
 * which leases use, it includes downtime. It follows a majority's clocks (`wall`), which the leader logs in timestamp
 * entries, and never decreases. It starts out equal to cluster time, so that no stored time has to be rewritten.
 */
import { u53 } from '../../protocol/encoding/fields.js';
import { RULES_V3, RULES_V4 } from './rules.js';
import type { LogPosition } from './service.js';
import { numberRow, recordRow } from './tables/stored-table.js';
import type { Table } from './tables/table.js';
import { numberKey } from './tables/table-keys.js';
import type { Tables } from './tables/tables.js';

/** If the timeline is further ahead of the nodes' clocks than this, it assumes a reset and follows cluster time. */
const AHEAD_OF_CLOCKS_MS_MAX = 3_600_000;

/** The last timestamp entry. `wall` is 0 if unknown; `ahead` is the timeline's lead over the nodes' clocks in ms. */
const TIMELINE_ROW = recordRow({ clusterTime: u53, date: u53, wall: u53, ahead: u53, lastJump: u53 });
type TimelineRow = ReturnType<typeof TIMELINE_ROW.unpack>;
const ROW_KEY = 0;

export class WallClockTimeline {
  readonly #table: Table<number, TimelineRow>;
  #row: TimelineRow | undefined;
  /** How much later than the last logged clock reading the true time can be, in ms. */
  uncertainty_ms = 0;
  /** Stores `spread`, and has no row while that is 0. */
  readonly #uncertaintyTable: Table<number, number>;
  /** Estimated Unix time in ms of the last timestamp entry, if that entry had no clock reading; otherwise 0. */
  #wallEstimate = 0;
  /** Stores `#estimate`, and has no row while that is 0. */
  readonly #estimateTable: Table<number, number>;

  constructor(tables: Tables) {
    this.#table = tables.open('dates', numberKey, { ...TIMELINE_ROW, since: 4 });
    this.#uncertaintyTable = tables.open('dates.spread', numberKey, { ...numberRow, since: 5 });
    this.#estimateTable = tables.open('dates.estimate', numberKey, { ...numberRow, since: 5 });
  }

  onRestored(): void {
    this.#row = this.#table.get(ROW_KEY);
    this.uncertainty_ms = this.#uncertaintyTable.get(ROW_KEY) ?? 0;
    this.#wallEstimate = this.#estimateTable.get(ROW_KEY) ?? 0;
  }

  get hasTimestamp(): boolean {
    return this.#row !== undefined;
  }

  /** Index of the last entry that advanced the timeline by more than the elapsed cluster time, or 0. */
  get lastJumpIndex(): number {
    return this.#row?.lastJump ?? 0;
  }

  /** Converts a cluster time to a timeline value, in ms. `time` must not precede the last timestamp entry. */
  dateAt(time: number): number {
    const row = this.#row;
    if (row === undefined) return time;
    const { clusterTime, date, ahead } = row;
    return date + Math.max(minimumAdvance(time - clusterTime), time - clusterTime - ahead);
  }

  /** Extrapolates the last logged clock reading to a cluster time. Returns Unix time in ms, or 0 if unknown. */
  wallAt(time: number): number {
    const row = this.#row;
    if (row === undefined) return 0;
    const { clusterTime, wall } = row;
    const known = wall || this.#wallEstimate;
    return known === 0 ? 0 : known + time - clusterTime;
  }

  /** Returns the cluster time at which the timeline reaches `date` if no timestamp is logged; Infinity for never. */
  clusterTimeOf(date: number): number {
    const row = this.#row;
    if (row === undefined) return date;
    const { clusterTime, date: lastDate, ahead } = row;
    const remaining = date - lastDate;
    return clusterTime + Math.min(Math.ceil((remaining * 5) / 4), remaining + ahead);
  }

  /** Returns the timeline value that a timestamp entry with the clock reading `wall` (0: unknown) would set. */
  previewDate(time: number, lastEntryTime: number, wall: number, spread = 0): number {
    const [date] = this.#computeNextDate(wall, spread, false, time, lastEntryTime);
    return date;
  }

  /**
   * Applies a timestamp entry. `wall` is the Unix time in ms on a majority's clocks, or 0 if that time, and so the
   * downtime, is unknown. If `wall` is 0 or the clocks may have been reset, the timeline advances by cluster time.
   * `spread` is how much later than `wall` the true time can be, in ms (entries of version 4 only).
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
    else if (this.#wallEstimate > 0) this.#estimateTable.delete(ROW_KEY);
    this.#wallEstimate = estimate;
    const [date, ahead] = this.#computeNextDate(wall, spread, isClockReset, time, lastEntryTime);
    const lastJump = date > this.dateAt(time) ? index : this.lastJumpIndex;
    this.#row = { clusterTime: time, date, wall, ahead, lastJump };
    this.#table.put(ROW_KEY, this.#row);
    if (spread > 0) this.#uncertaintyTable.put(ROW_KEY, spread);
    else if (this.uncertainty_ms > 0) this.#uncertaintyTable.delete(ROW_KEY);
    this.uncertainty_ms = spread;
  }

  /**
   * Computes the next timeline value and its lead over the clocks, which arises if cluster time ran fast. The timeline
   * cannot run backwards, so it then runs slowly until the clocks have caught up.
   */
  #computeNextDate(
    wall: number,
    spread: number,
    isClockReset: boolean,
    time: number,
    lastEntryTime: number,
  ): readonly [date: number, ahead: number] {
    const { clusterTime = 0, date = 0, wall: previousWall = 0, ahead = 0 } = this.#row ?? {};
    if (previousWall === 0 || wall === 0 || isClockReset) return [this.dateAt(time), 0];
    const byClocks = date - ahead + provenElapsed(wall - previousWall, this.uncertainty_ms, spread, time - clusterTime);
    const minimum = this.dateAt(lastEntryTime) + minimumAdvance(time - lastEntryTime);
    if (minimum - byClocks > AHEAD_OF_CLOCKS_MS_MAX) return [this.dateAt(time), 0];
    return [Math.max(byClocks, minimum), Math.max(0, minimum - byClocks)];
  }
}

/** Returns the ms that have certainly passed between two timestamps whose clock readings differ by `advance`. */
function provenElapsed(advance: number, oldSpread: number, newSpread: number, elapsed_ms: number): number {
  if (oldSpread === 0 && newSpread === 0) return advance;
  // Each clock reading is a range that contains the true time, so only the gap between the two ranges is certain.
  const proven = advance - oldSpread;
  // Elapsed cluster time is a lower bound too, except that the leader's monotonic clock can run up to 5 % fast.
  const slowerEnd = Math.min(advance, advance + newSpread - oldSpread);
  return Math.max(proven, Math.min(elapsed_ms, slowerEnd), Math.floor((elapsed_ms * 19) / 20));
}

function minimumAdvance(elapsed_ms: number): number {
  return Math.floor((elapsed_ms * 4) / 5);
}

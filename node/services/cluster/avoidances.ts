/** The members that should get no work, because an operator has drained them or the leader has found them slow. */
import { flag, orNull, tuple, u32, u53 } from '../../../protocol/encoding/fields.js';
import type { Avoidance, Slowness } from '../../../protocol/schema/node-state.js';
import type { Position } from '../../engine/service.js';
import type { RowCodec } from '../../engine/tables/stored-table.js';
import type { Table } from '../../engine/tables/table.js';
import { stringKey } from '../../engine/tables/table-keys.js';
import type { Tables } from '../../engine/tables/tables.js';

/** A slow verdict is a relapse if the member's previous verdict ended less than this long ago, in cluster time. */
export const RELAPSE_WINDOW_MS = 600_000;
const RELAPSES_MAX = 255;

interface AvoidanceRow extends Avoidance {
  /** The number of consecutive slow verdicts that were relapses. */
  readonly relapses: number;
  /** The cluster time until which a new slow verdict is a relapse. */
  readonly probationEndsAt: number;
}

const NO_AVOIDANCE: AvoidanceRow = { drained: false, slow: null, relapses: 0, probationEndsAt: 0 };

const ROW_FIELDS = tuple(flag, orNull(tuple(u32, u32, u32)), u32, u53);
const AVOIDANCE_ROW: RowCodec<string, AvoidanceRow> = {
  since: 10,
  pack: ({ drained, slow, relapses, probationEndsAt }) => [
    drained,
    slow && [slow.median_ms, slow.tail_ms, slow.others_ms],
    relapses,
    probationEndsAt,
  ],
  unpack(packed) {
    const [drained, times, relapses, probationEndsAt] = ROW_FIELDS.check(packed);
    if (times === null) return { drained, slow: null, relapses, probationEndsAt };
    const [median_ms, tail_ms, others_ms] = times;
    return { drained, slow: { median_ms, tail_ms, others_ms }, relapses, probationEndsAt };
  },
};

export class AvoidanceTable {
  readonly #rows: Table<string, AvoidanceRow>;
  readonly #onChange: (index: number) => void;

  constructor(tables: Tables, onChange: (index: number) => void) {
    this.#rows = tables.open('cluster.avoidances', stringKey, AVOIDANCE_ROW);
    this.#onChange = onChange;
  }

  find(id: string): Avoidance | undefined {
    const { drained, slow } = this.#rowOf(id);
    return drained || slow !== null ? { drained, slow } : undefined;
  }

  relapsesOf(id: string): number {
    return this.#rowOf(id).relapses;
  }

  /** Returns true if the member's state has changed. */
  setDrained(id: string, drained: boolean, { index }: Position): boolean {
    const row = this.#rowOf(id);
    if (row.drained === drained) return false;
    this.#put(id, { ...row, drained }, index);
    return true;
  }

  /** Returns true if the verdict has changed. A repeated verdict keeps its first measurements, and is no relapse. */
  setSlow(id: string, slow: Slowness | null, { index, time }: Position): boolean {
    const row = this.#rowOf(id);
    if ((row.slow === null) === (slow === null)) return false;
    if (slow === null) this.#put(id, { ...row, slow, probationEndsAt: time + RELAPSE_WINDOW_MS }, index);
    else {
      const relapses = time < row.probationEndsAt ? Math.min(row.relapses + 1, RELAPSES_MAX) : 0;
      this.#put(id, { ...row, slow, relapses }, index);
    }
    return true;
  }

  delete(id: string): void {
    this.#rows.delete(id);
  }

  #rowOf(id: string): AvoidanceRow {
    return this.#rows.get(id) ?? NO_AVOIDANCE;
  }

  #put(id: string, row: AvoidanceRow, index: number): void {
    this.#rows.put(id, row);
    this.#onChange(index);
  }
}

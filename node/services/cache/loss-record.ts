/** Remembers a shard's latest loss of unflushed writes, so that it can still be reported after a restart. */
import { list, text, u53 } from '../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import { LOSS_BURST_MS, LOSS_KEYS_MAX, LOSS_REPORTED_MS } from '../../../protocol/schema/cache-losses.js';
import type { CacheLoss } from '../../../protocol/schema/node-state.js';
import { RULES_V9, RULES_V10, rowsVersionOf } from '../../engine/rules.js';
import type { Position } from '../../engine/service.js';
import { numberRow, recordRow } from '../../engine/tables/stored-table.js';
import type { Table } from '../../engine/tables/table.js';
import { stringKey } from '../../engine/tables/table-keys.js';
import type { Tables } from '../../engine/tables/tables.js';

type LossRow = Pick<CacheLoss, 'at' | 'count' | 'keys'>;

const ROW_KEY = 'last';
const LOSS_ROW = {
  ...recordRow({ at: u53, count: u53, keys: list(text(LIMITS.name_length_max), LOSS_KEYS_MAX) }),
  since: 10,
};

export class LossRecord {
  readonly #table: Table<string, LossRow>;
  /** The `date` at which the names expire. Has no row before `RULES_V10`, whose predecessors keep all names. */
  readonly #expiry: Table<string, number>;

  constructor(tables: Tables) {
    this.#table = tables.open('cache.losses', stringKey, LOSS_ROW);
    this.#expiry = tables.open('cache.losses.expiry', stringKey, { ...numberRow, since: rowsVersionOf(RULES_V10) });
  }

  get latest(): LossRow | undefined {
    return this.#table.get(ROW_KEY);
  }

  get namesExpireAt(): number {
    return this.#expiry.get(ROW_KEY) ?? Number.POSITIVE_INFINITY;
  }

  /** A key that reverted to having no value may never be deleted, so the names last only as long as their report. */
  scheduleExpiry({ rulesVersion, date, wall = 0 }: Position): void {
    const { latest } = this;
    if (rulesVersion < RULES_V10 || latest === undefined) return;
    this.#expiry.put(ROW_KEY, date + Math.max(0, latest.at + LOSS_REPORTED_MS - wall));
  }

  expireNames({ date }: Position): void {
    if (date < this.namesExpireAt) return;
    this.#expiry.delete(ROW_KEY);
    this.#table.put(ROW_KEY, { ...(this.latest as LossRow), keys: [] });
  }

  /** Removes the name of a deleted key, which can identify a customer. */
  forget(key: string): void {
    const { latest } = this;
    if (this.#expiry.size > 0 && latest?.keys.includes(key))
      this.#table.put(ROW_KEY, { ...latest, keys: latest.keys.filter((other) => other !== key) });
  }

  clear(): void {
    this.#table.delete(ROW_KEY);
    this.#expiry.delete(ROW_KEY);
  }

  /** One failure resets its keys over several log entries, so keys that follow each other closely form one loss. */
  add(key: string, position: Position): void {
    const { rulesVersion, wall = 0 } = position;
    if (rulesVersion < RULES_V9) return;
    const { latest } = this;
    const { at, count, keys } =
      latest !== undefined && Math.abs(wall - latest.at) < LOSS_BURST_MS ? latest : { at: wall, count: 0, keys: [] };
    this.#table.put(ROW_KEY, { at, count: count + 1, keys: [...new Set([...keys, key])].slice(0, LOSS_KEYS_MAX) });
    this.scheduleExpiry(position);
  }
}

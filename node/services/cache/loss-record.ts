/** Remembers a shard's latest loss of unflushed writes, so that it can still be reported after a restart. */
import { list, text, u53 } from '../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import { LOSS_BURST_MS, LOSS_KEYS_MAX } from '../../../protocol/schema/cache-losses.js';
import type { CacheLoss } from '../../../protocol/schema/node-state.js';
import { RULES_V9 } from '../../engine/rules.js';
import type { Position } from '../../engine/service.js';
import { recordRow } from '../../engine/tables/stored-table.js';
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

  constructor(tables: Tables) {
    this.#table = tables.open('cache.losses', stringKey, LOSS_ROW);
  }

  get latest(): LossRow | undefined {
    return this.#table.get(ROW_KEY);
  }

  /** Removes the keys that have moved to another shard. */
  forgetKeys(isMoved: (key: string) => boolean): void {
    const { latest } = this;
    if (latest === undefined) return;
    const keys = latest.keys.filter((key) => !isMoved(key));
    if (keys.length === 0) this.#table.delete(ROW_KEY);
    else this.#table.put(ROW_KEY, { ...latest, count: latest.count - (latest.keys.length - keys.length), keys });
  }

  /** One failure resets its keys over several log entries, so keys that follow each other closely form one loss. */
  add(key: string, { rulesVersion, wall = 0 }: Position): void {
    if (rulesVersion < RULES_V9) return;
    const { latest } = this;
    const { at, count, keys } =
      latest !== undefined && Math.abs(wall - latest.at) < LOSS_BURST_MS ? latest : { at: wall, count: 0, keys: [] };
    this.#table.put(ROW_KEY, { at, count: count + 1, keys: [...new Set([...keys, key])].slice(0, LOSS_KEYS_MAX) });
  }
}

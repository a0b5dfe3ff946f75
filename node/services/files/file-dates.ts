/** Dates new file versions. Since `RULES_V10`, the dates of a path never decrease, even if the clocks are set back. */

import { crc32 } from 'node:zlib';
import { SHARED_SECOND_MS } from '../../../protocol/schema/services/files.js';
import { RULES_V9, RULES_V10, rowsVersionOf } from '../../engine/rules.js';
import type { Position } from '../../engine/service.js';
import { numberRow } from '../../engine/tables/stored-table.js';
import type { Table } from '../../engine/tables/table.js';
import { numberKey } from '../../engine/tables/table-keys.js';
import type { Tables } from '../../engine/tables/tables.js';
import type { VersionRow } from './rows.js';

/** Deleted paths share this many rows, which bounds the table and stores no erased name. */
const DATE_BUCKETS = 1024;

const bucketOf = (path: string) => crc32(path) % DATE_BUCKETS;
const toSeconds = (time_ms: number) => Math.floor(time_ms / 1000);

export class FileDates {
  /** The latest date of any permanently deleted path in the bucket. */
  readonly #deletedByBucket: Table<number, number>;

  constructor(tables: Tables) {
    this.#deletedByBucket = tables.open('files.dates', numberKey, { ...numberRow, since: rowsVersionOf(RULES_V10) });
  }

  /** Returns the `modifiedAt` of a new version. `isRetained` is true if `previous` stays in the file's history. */
  next(path: string, previous: VersionRow | undefined, isRetained: boolean, at: Position): number {
    const wall = at.rulesVersion < RULES_V9 ? 0 : Math.min(at.wall ?? 0, Number.MAX_SAFE_INTEGER);
    if (at.rulesVersion < RULES_V10) return wall;
    if (previous !== undefined && isRetained) {
      // Versions get separate seconds while the clocks are behind, at a rate that lets the clocks catch up.
      const step_ms = at.date - previous.createdAt >= 2000 ? 1000 : 0;
      return Math.max(wall, previous.modifiedAt && Math.min(previous.modifiedAt + step_ms, Number.MAX_SAFE_INTEGER));
    }
    const deleted = Math.max(previous?.modifiedAt ?? 0, this.#deletedByBucket.get(bucketOf(path)) ?? 0);
    if (deleted > 0 && toSeconds(wall) <= toSeconds(deleted))
      return Math.min(toSeconds(deleted) * 1000 + SHARED_SECOND_MS, Number.MAX_SAFE_INTEGER);
    return wall % 1000 === SHARED_SECOND_MS ? wall - 1 : wall;
  }

  onPathDeleted(path: string, versions: readonly VersionRow[]): void {
    const bucket = bucketOf(path);
    const latest = Math.max(...versions.map(({ modifiedAt }) => modifiedAt));
    if (latest > (this.#deletedByBucket.get(bucket) ?? 0)) this.#deletedByBucket.put(bucket, latest);
  }
}

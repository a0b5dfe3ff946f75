/**
 * A BullMQ worker sends `removeOnComplete` with each completion, where it trims the whole queue. This table keeps the
 * last such option of each queue that has completed jobs, so that a warning can tell whether a job was dropped early.
 */
import { orNull, u53 } from '../../../../protocol/encoding/fields.js';
import { recordRow } from '../../../engine/tables/stored-table.js';
import type { Table } from '../../../engine/tables/table.js';
import { stringKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';

export interface RequestedRetention {
  /** Null: no limit. */
  readonly count: number | null;
  readonly age_ms: number | null;
  /** The `FinishedJob.sequence` of the job that came with the option. The option does not cover later jobs. */
  readonly sequence: number;
}

export interface BullMQSettings {
  readonly reposition: boolean;
  readonly max_deliver: number;
}

export function openRequestedRetentions(tables: Tables): Table<string, RequestedRetention> {
  const row = recordRow({ count: orNull(u53), age_ms: orNull(u53), sequence: u53 });
  return tables.open('queues.finished.requested', stringKey, { ...row, since: 8, isSummary: true });
}

/** True if BullMQ has given the queue its settings. The highest `keep_completed` is then a default, not a choice. */
export function hasBullMQSettings({ reposition, max_deliver }: BullMQSettings): boolean {
  return reposition && max_deliver === 0;
}

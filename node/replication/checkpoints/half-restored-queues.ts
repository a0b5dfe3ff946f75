/** Recognizes in a shard's stored rows the queues that `concord restore` has filled only in part. */
import { decode } from '../../../protocol/encoding/codec.js';
import { keyPrefixOf } from '../../engine/tables/checkpoint-view.js';
import { stringKey } from '../../engine/tables/table-keys.js';
import type { RowReader } from '../../environment/state-store.js';
import { isHalfRestored, MARK_ROW, RESTORE_MARKS_TABLE } from '../../services/queues/core/restore-marks.js';

const MARK_PREFIX = keyPrefixOf(RESTORE_MARKS_TABLE);

/** Returns the name of the queue if the row marks it as half-restored. */
export function halfRestoredQueueOf(key: Buffer, value: Buffer): string | undefined {
  if (key.length <= MARK_PREFIX.length || MARK_PREFIX.compare(key, 0, MARK_PREFIX.length) !== 0) return undefined;
  const queue = stringKey.decode(key.subarray(MARK_PREFIX.length));
  return isHalfRestored(MARK_ROW.unpack(decode(value), queue)) ? queue : undefined;
}

/** Wraps a reader of a Raft group's rows, and adds to `queues` each half-restored queue whose mark it reads. */
export function collectHalfRestoredQueues(reader: RowReader, queues: string[]): RowReader {
  return {
    next(bytes_max) {
      const rows = reader.next(bytes_max);
      for (const { key, value } of rows) {
        const queue = halfRestoredQueueOf(key, value);
        if (queue !== undefined) queues.push(queue);
      }
      return rows;
    },
    close: () => reader.close(),
  };
}

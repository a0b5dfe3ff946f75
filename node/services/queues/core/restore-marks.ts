/** Marks the queues that `concord restore` is filling. Such a queue delivers nothing and runs no timers. */
import { oneOf, orNull, text, tuple, u53 } from '../../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { RULES_V11 } from '../../../engine/rules.js';
import { type Instant, type Rejection, rejection } from '../../../engine/service.js';
import { recordRow } from '../../../engine/tables/stored-table.js';
import type { Table } from '../../../engine/tables/table.js';
import { stringKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { MessageStore } from '../../messages/message-store.js';
import type { JobKey } from './job-feature.js';

export interface RestoreMark {
  readonly archive: string;
  /**
   * `ended`: the queue runs again, and the mark only lets a repeated restore skip it. `cancelled`: the queue is being
   * deleted.
   */
  readonly phase: 'preparing' | 'filling' | 'ended' | 'cancelled';
  /** The position of the last applied record. */
  readonly cursor: number;
  /** While `preparing`: the job at which the search for links to the queue's former jobs continues. */
  readonly nextLink: JobKey | null;
}

const NAME = text(LIMITS.name_length_max);
export const RESTORE_MARKS_TABLE = 'queues.restores';
export const MARK_ROW = recordRow({
  archive: NAME,
  phase: oneOf('preparing', 'filling', 'ended', 'cancelled'),
  cursor: u53,
  nextLink: orNull<JobKey>(tuple(NAME, u53)),
});

export function isHalfRestored({ phase }: RestoreMark): boolean {
  return phase !== 'ended';
}

export class RestoreMarks {
  readonly table: Table<string, RestoreMark>;
  readonly #suspended: ReadonlySet<string>;

  constructor(tables: Tables, messages: MessageStore) {
    this.table = tables.open(RESTORE_MARKS_TABLE, stringKey, { ...MARK_ROW, since: 11 });
    this.table.observe((queue, _, mark) => messages.setSuspended(queue, mark !== undefined && isHalfRestored(mark)));
    this.#suspended = messages.suspendedQueues;
  }

  isRestoring(queue: string): boolean {
    return this.#suspended.size > 0 && this.#suspended.has(queue);
  }

  /** Returns the error for any other change of a queue that is being restored. */
  refuse(queue: string): Rejection | undefined {
    if (!this.isRestoring(queue)) return undefined;
    return rejection(
      'WRONG_STATE',
      `queue ${queue} is being restored from a backup, so the command had no effect: retry when \`concord restore\` has finished, or repeat a restore that was interrupted`,
      { queue, restoring: true },
    );
  }

  /** A repeated restore must not skip a queue that has lost its restored jobs. */
  onPurged(queue: string, { rulesVersion }: Instant): void {
    if (this.table.get(queue)?.phase === 'ended' && rulesVersion >= RULES_V11) this.table.delete(queue);
  }

  /** Call after each page of the queue's deletion. The remaining jobs must not run, because they can lack their flows. */
  onEmptied(queue: string, isComplete: boolean): void {
    const mark = this.table.get(queue);
    if (mark === undefined) return;
    if (isComplete || mark.phase === 'ended') this.table.delete(queue);
    else this.table.put(queue, { ...mark, phase: 'cancelled' });
  }
}

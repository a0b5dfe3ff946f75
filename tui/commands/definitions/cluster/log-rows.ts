/** Converts the rows of `log` and `slowest` for display. JSON keeps the released text of `command`. */

import { formatTableOrNone } from '../../../format/table.js';

export type LogRow = Readonly<Record<string, unknown>>;

export const LOG_ROWS_FORMAT = {
  description: 'a table',
  text: (rows: readonly LogRow[]) => formatTableOrNone(rows.map(toDisplayedLogRow)),
};

/** Replaces `command` by the entry's summary, which recordings of release 0.6.0 or earlier lack. */
export function toDisplayedLogRow({ summary, deduplicated, ...row }: LogRow): LogRow {
  // The mark comes first, where a narrow column does not truncate it.
  return { ...row, command: `${deduplicated ? 'retry, no second effect: ' : ''}${summary ?? row['command']}` };
}

/** The output of CLI commands that follow a subscription. */
import type { CommandCall } from '../../connection/command-call.js';
import { formatValue } from '../../syntax/format-value.js';
import { ReplyRows } from './complete-listing.js';

/** When a command ends by default if it must return its rows as one reply. */
const COLLECT_DEFAULTS = { wait: 10_000 };
const SCREEN_DEFAULTS = { n: 20 };

/**
 * Prints `firstRows`, and then a row for each item as it arrives, and returns null. If the caller needs one reply,
 * returns the rows instead.
 */
export async function followRows<Item, Row>(
  items: AsyncIterableIterator<Item>,
  toRow: (item: Item) => Row,
  flags: { readonly n?: number; readonly wait?: number },
  { printLine, isOnScreen }: CommandCall,
  firstRows: readonly Row[] = [],
): Promise<Row[] | null> {
  const { n, wait } =
    printLine === undefined ? { ...COLLECT_DEFAULTS, ...(isOnScreen && SCREEN_DEFAULTS), ...flags } : flags;
  const timer = wait === undefined ? undefined : setTimeout(() => void items.return?.(), wait);
  const reply = new ReplyRows<Row>('Limit it with --n or a shorter --wait, or follow it in a shell without --json.');
  let count = 0;
  async function* allRows(): AsyncGenerator<Row> {
    yield* firstRows;
    for await (const item of items) yield toRow(item);
  }
  try {
    for await (const row of allRows()) {
      if (printLine === undefined) reply.add(row);
      else if (!(await printLine(formatValue(row)))) break;
      if (++count === n) break;
    }
  } finally {
    clearTimeout(timer);
  }
  return printLine === undefined ? reply.rows : null;
}

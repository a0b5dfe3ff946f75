/** The output of CLI commands that follow a subscription. */
import type { CommandCall } from '../../connection/command-call.js';
import { formatValue } from '../../syntax/format-value.js';

/** When a command ends by default if it must return its rows as one reply. */
const COLLECT_DEFAULTS = { n: 20, wait: 10_000 };

/** Prints a row for each item as it arrives and returns null. If the caller needs one reply, returns the rows instead. */
export async function followRows<Item, Row>(
  items: AsyncIterableIterator<Item>,
  toRow: (item: Item) => Row,
  flags: { readonly n?: number; readonly wait?: number },
  { printLine }: CommandCall,
): Promise<Row[] | null> {
  const { n, wait } = printLine === undefined ? { ...COLLECT_DEFAULTS, ...flags } : flags;
  const timer = wait === undefined ? undefined : setTimeout(() => void items.return?.(), wait);
  const rows: Row[] = [];
  let count = 0;
  try {
    for await (const item of items) {
      if (printLine === undefined) rows.push(toRow(item));
      else if (!(await printLine(formatValue(toRow(item))))) break;
      if (++count === n) break;
    }
  } finally {
    clearTimeout(timer);
  }
  return printLine === undefined ? rows : null;
}

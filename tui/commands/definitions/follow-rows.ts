/** The output of CLI commands that follow a subscription. */
import type { CommandCall } from '../../connection/command-call.js';
import { formatValue } from '../../syntax/format-value.js';
import { ReplyRows } from './complete-listing.js';

/** When a command ends by default if it must return its rows as one reply. */
const COLLECT_DEFAULTS = { wait: 10_000 };
const SCREEN_DEFAULTS = { n: 20 };
/** While this many characters wait for the output, no further item is taken. */
const UNPRINTED_LENGTH_MAX = 65_536;

/**
 * Prints `firstRows`, and then a row for each item as it arrives, and returns null. If the caller needs one reply,
 * returns the rows instead.
 */
export async function followRows<Item, Row>(
  items: AsyncIterableIterator<Item>,
  toRow: (item: Item) => Row,
  flags: { readonly n?: number; readonly wait?: number },
  call: CommandCall,
  firstRows: readonly Row[] = [],
): Promise<Row[] | null> {
  const { printLine, isOnScreen, onWait } = call;
  const { n, wait } =
    printLine === undefined ? { ...COLLECT_DEFAULTS, ...(isOnScreen && SCREEN_DEFAULTS), ...flags } : flags;
  const timer = wait === undefined ? undefined : setTimeout(() => void items.return?.(), wait);
  const reply = new ReplyRows<Row>('Limit it with --n or a shorter --wait, or follow it in a shell without --json.');
  const printer = printLine && new LinePrinter(printLine, () => void items.return?.());
  let count = 0;
  async function* allRows(): AsyncGenerator<Row> {
    yield* firstRows;
    for await (const item of items) yield toRow(item);
  }
  let hasEnded = false;
  // A node does not report that a subscription is idle. A round trip lets the items arrive that are already on their way.
  const isStillWaiting = async () => {
    await (await call.cluster()).ping().catch(() => {});
    return !hasEnded;
  };
  if (onWait) void isStillWaiting().then((isWaiting) => isWaiting && onWait(isStillWaiting));
  try {
    for await (const row of allRows()) {
      if (printer === undefined) reply.add(row);
      else if (!(await printer.add(formatValue(row)))) break;
      if (++count === n) break;
    }
  } finally {
    hasEnded = true;
    clearTimeout(timer);
    await printer?.flush();
  }
  return printLine === undefined ? reply.rows : null;
}

/** Prints a line at once, or during a write, with the next write. A backlog thus needs few system calls. */
class LinePrinter {
  readonly #print: NonNullable<CommandCall['printLine']>;
  readonly #onClosed: () => void;
  readonly #lines: string[] = [];
  #length = 0;
  #isOpen = true;
  #printing: Promise<void> | undefined;

  constructor(print: NonNullable<CommandCall['printLine']>, onClosed: () => void) {
    this.#print = print;
    this.#onClosed = onClosed;
  }

  /** Resolves when there is room for another line, and with false if the output is closed. */
  async add(line: string): Promise<boolean> {
    if (!this.#isOpen) return false;
    this.#lines.push(line);
    this.#length += line.length;
    this.#printing ??= this.#printAll();
    if (this.#length >= UNPRINTED_LENGTH_MAX) await this.#printing;
    return this.#isOpen;
  }

  async flush(): Promise<void> {
    await this.#printing;
  }

  async #printAll(): Promise<void> {
    while (this.#isOpen && this.#lines.length > 0) {
      const length = this.#length;
      this.#isOpen = await this.#print(...this.#lines.splice(0));
      this.#length -= length;
    }
    this.#printing = undefined;
    if (!this.#isOpen) this.#onClosed();
  }
}

/** Outside the TUI, a listing for which the user has set no limit is complete, or fails. */
import type { CommandCall } from '../../connection/command-call.js';
import { formatCount } from '../../format/format.js';
import { AdviceError } from '../../syntax/advice.js';
import { renderRaw } from '../../syntax/format-value.js';

/** Bound the memory of one reply, which is held and rendered as a whole. */
export const REPLY_ROWS_MAX = 100_000;
const REPLY_BYTES_MAX = 64 * 1024 * 1024;

export class ReplyRows<Row> {
  readonly rows: Row[] = [];
  readonly #advice: string;
  #bytes = 0;

  /** `advice` names the option that limits the listing. */
  constructor(advice: string) {
    this.#advice = advice;
  }

  /** @throws ConcordError TOO_BIG */
  add(row: Row): void {
    this.#bytes += estimateSize(row);
    if (this.rows.push(row) <= REPLY_ROWS_MAX && this.#bytes <= REPLY_BYTES_MAX) return;
    const limits = `${formatCount(REPLY_ROWS_MAX)} rows or ${REPLY_BYTES_MAX >> 20} MiB`;
    throw incompleteListingError(`the listing exceeds one reply (maximum: ${limits})`, this.#advice);
  }
}

export function incompleteListingError(problem: string, advice: string): AdviceError {
  return new AdviceError('TOO_BIG', problem, { hint: advice });
}

function estimateSize(value: unknown): number {
  if (typeof value === 'string' || Buffer.isBuffer(value)) return value.length;
  if (!(value instanceof Object)) return 8;
  return Object.values(value).reduce((sum: number, item) => sum + estimateSize(item), 8);
}

interface PagedListing<Item> {
  readonly pages: AsyncIterable<readonly Item[]>;
  /** How to limit the listing, for the error of one that is too long. */
  readonly advice: string;
  toRawValues(page: readonly Item[]): Promise<readonly unknown[]> | readonly unknown[];
}

/**
 * Returns the items of all pages. With `--raw` into a pipe or file, prints each page instead, so that the listing can
 * have any length, and returns null if it has printed any.
 * @throws ConcordError TOO_BIG
 */
export async function readAllPages<Item>(listing: PagedListing<Item>, call: CommandCall): Promise<Item[] | null> {
  const output = call.isRaw ? call.output : null;
  const reply = new ReplyRows<Item>(listing.advice);
  let hasPrinted = false;
  for await (const page of listing.pages) {
    if (output === null) for (const item of page) reply.add(item);
    else if (page.length > 0) {
      await output.write(renderRaw(await listing.toRawValues(page)));
      hasPrinted = true;
      if (output.closed) break;
    }
  }
  return hasPrinted ? null : reply.rows;
}

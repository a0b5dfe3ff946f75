/**
 * Limits list responses by rows, MessagePack items and bytes, so that every response passes the codec and fits a frame.
 * A page depends only on the rows that are added to it. Commands use pages too, so changing a limit here changes the
 * result of existing log entries (see `StateMachineRules`).
 */
import { LIMITS } from '../../protocol/limits.js';
import type { Encoded } from './encoded.js';
import { encodeResult, type Outcome, rejection } from './service.js';

/** Maximum encoded size of a page's rows. The rest of the frame is reserved for the message around the list. */
export const PAGE_BYTES_MAX = LIMITS.frame_bytes_max - 8192;
/** Maximum number of MessagePack items in a page's rows. The rest is reserved for the message around the list. */
export const PAGE_ITEMS_MAX = LIMITS.items_max - 64;

export class ResponsePage<Row> {
  readonly rows: Row[] = [];
  readonly #rows_max: number;
  readonly #bytes_max: number;
  #items = 0;
  #bytes = 0;
  #hasMore = false;

  /** `rows_max` must be the lower of the client's limit and the operation's declared maximum list length. */
  constructor(rows_max: number, bytes_max = PAGE_BYTES_MAX) {
    this.#rows_max = rows_max;
    this.#bytes_max = Math.min(bytes_max, PAGE_BYTES_MAX);
  }

  get hasMore(): boolean {
    return this.#hasMore;
  }

  /** True if `add` would reject any row. Lets a caller avoid building an expensive row. */
  get isFull(): boolean {
    return this.#hasMore || this.rows.length >= this.#rows_max;
  }

  /**
   * Adds a row, or returns false if it does not fit; all later rows are then rejected too. The first row is exempt from
   * the size limits, so that a listing always makes progress: declarations keep a single row within a frame.
   */
  add(row: Row): boolean {
    if (!this.isFull) {
      this.#measure(row);
      if (this.rows.length === 0 || (this.#items <= PAGE_ITEMS_MAX && this.#bytes <= this.#bytes_max)) {
        this.rows.push(row);
        return true;
      }
    }
    this.#hasMore = true;
    return false;
  }

  #measure(value: unknown): void {
    this.#items++;
    if (typeof value === 'number') this.#bytes += numberBytes(value);
    else if (typeof value === 'string') this.#bytes += lengthPrefixedBytes(Buffer.byteLength(value), 32);
    else if (typeof value !== 'object' || value === null) this.#bytes += 1;
    else if (value instanceof Uint8Array) this.#bytes += lengthPrefixedBytes(value.length, 0);
    else {
      const children: readonly unknown[] = Array.isArray(value) ? value : Object.entries(value).flat();
      this.#bytes += children.length < 16 ? 1 : 5;
      for (const item of children) this.#measure(item);
    }
  }
}

/** Fills a page with the first rows of `source`. Reads at most one row more than it returns. */
export function fillPage<Row>(source: Iterable<Row>, rows_max: number, bytes_max?: number): ResponsePage<Row> {
  const page = new ResponsePage<Row>(rows_max, bytes_max);
  for (const row of source) if (!page.add(row)) break;
  return page;
}

/** Lists the first `rows_max` rows or fails with `TOO_BIG` and `advice`, as clients take a short list as complete. */
export function listAllOrReject<Row>(
  source: Iterable<Row>,
  rows_max: number,
  advice: string,
): Outcome<Encoded<readonly Row[]>> {
  const { rows, hasMore } = fillPage(source, rows_max);
  if (!hasMore || rows.length >= rows_max) return encodeResult(rows);
  return rejection('TOO_BIG', `the list does not fit in one response (maximum: ${rows.length} rows): ${advice}`);
}

function numberBytes(value: number): number {
  if (value >>> 0 !== value) return 9;
  if (value < 0x80) return 1;
  return value < 0x1_0000 ? 3 : 5;
}

/** Upper bound on the encoded size of a string or binary. Lengths below `inlineBelow` fit into the type byte. */
function lengthPrefixedBytes(length: number, inlineBelow: number): number {
  if (length < inlineBelow) return length + 1;
  return length + (length < 0x1_0000 ? 3 : 5);
}

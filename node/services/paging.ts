/**
 * Limits list responses by rows, MessagePack items and bytes, so that every response passes the codec and fits a frame.
 * A page depends only on the rows that are added to it. Commands use pages too, so changing a limit here changes apply
 * behaviour (rules.ts).
 */
import { encode } from '../../protocol/codec.js';
import { LIMITS } from '../../protocol/limits.js';
import { type Outcome, rejection, result } from './machine.js';

/** Encoded size of a page's rows. The rest of a frame is left for the values and the message around the list. */
export const PAGE_BYTES_MAX = LIMITS.frame_bytes_max - 8192;
/** MessagePack items of a page's rows. The rest is left for the values and the message around the list. */
export const PAGE_ITEMS_MAX = LIMITS.items_max - 64;

/** The rows of one list response. */
export class ResponsePage<Row = unknown> {
  readonly rows: Row[] = [];
  readonly #rows_max: number;
  readonly #bytes_max: number;
  #items = 0;
  #bytes = 0;
  #hasMore = false;

  /** `rows_max`: the lower of the caller's limit and the declared length of the list. */
  constructor(rows_max: number, bytes_max = PAGE_BYTES_MAX) {
    this.#rows_max = rows_max;
    this.#bytes_max = Math.min(bytes_max, PAGE_BYTES_MAX);
  }

  /** True if a row was rejected, so the list continues after this page. */
  get hasMore(): boolean {
    return this.#hasMore;
  }

  /** True if `add` would reject any row. Lets a caller avoid building a row that is expensive. */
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
    else if (typeof value === 'string') this.#bytes += sizedBytes(Buffer.byteLength(value), 32);
    else if (typeof value !== 'object' || value === null) this.#bytes += 1;
    else if (value instanceof Uint8Array) this.#bytes += sizedBytes(value.length, 0);
    else {
      const children: readonly unknown[] = Array.isArray(value) ? value : Object.entries(value).flat();
      this.#bytes += children.length < 16 ? 1 : 5;
      for (const item of children) this.#measure(item);
    }
  }
}

/** The first rows of `source` that fit one page. Reads at most one more row than it returns. */
export function fillPage<Row>(source: Iterable<Row>, rows_max: number, bytes_max?: number): ResponsePage<Row> {
  const page = new ResponsePage<Row>(rows_max, bytes_max);
  for (const row of source) if (!page.add(row)) break;
  return page;
}

/**
 * The response of an operation whose clients treat a short list as the end: the first `rows_max` rows, or TOO_BIG if
 * they do not fit. `advice` is the next step for the error message.
 */
export function listAllOrReject(source: Iterable<unknown>, rows_max: number, advice: string): Outcome {
  const { rows, hasMore } = fillPage(source, rows_max);
  if (!hasMore || rows.length >= rows_max) return result(encode(rows));
  return rejection('TOO_BIG', `the list does not fit in one response (maximum: ${rows.length} rows): ${advice}`);
}

function numberBytes(value: number): number {
  if (value >>> 0 !== value) return 9;
  if (value < 0x80) return 1;
  return value < 0x1_0000 ? 3 : 5;
}

/** Upper bound for a string or binary with its header. Below `inlineBelow` the length is part of the lead byte. */
function sizedBytes(length: number, inlineBelow: number): number {
  if (length < inlineBelow) return length + 1;
  return length + (length < 0x1_0000 ? 3 : 5);
}

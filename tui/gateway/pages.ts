/** Divides a listing into pages that are bounded in items and in bytes. */
import * as z from 'zod';
import { stringify } from './bodies.js';
import { integer } from './route.js';

export const PAGE_LENGTH_MAX = 1000;
/** Of the items as JSON. The first item is exempt, so that a listing always makes progress. */
const PAGE_JSON_BYTES_MAX = 1 << 20;

export const AFTER = z.string().describe('The `next` of the previous page.');
export const NEXT = z.string().nullable().describe('The `after` of the next page, or null on the last page.');

export const pageLength = (items: string, length = PAGE_LENGTH_MAX) =>
  integer(
    `The maximum number of ${items}. A page can be shorter and still have a \`next\`.`,
    1,
    PAGE_LENGTH_MAX,
  ).default(length);

/** Yields each item with the cursor that continues the listing after it. */
export type Listing<Item> = AsyncIterable<readonly [cursor: string, item: Item]>;

/** Reads one item beyond the page, to learn whether the page is the last. */
export async function readPage<Item>(listing: Listing<Item>, n: number): Promise<[items: Item[], next: string | null]> {
  const items: Item[] = [];
  let [bytes, last] = [0, ''];
  for await (const [cursor, item] of listing) {
    bytes += Buffer.byteLength(stringify(item));
    if (items.length === n || (items.length > 0 && bytes > PAGE_JSON_BYTES_MAX)) return [items, last];
    items.push(item);
    last = cursor;
  }
  return [items, null];
}

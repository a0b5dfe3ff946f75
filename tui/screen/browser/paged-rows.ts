/** Reads listings whose rows start with a name and are sorted by it, from one Raft group or from all shards. */
import { isUnavailable } from '../../../protocol/errors.js';
import { COORDINATION_GROUP } from '../../../protocol/schema/routing.js';
import type { ListItem, ListRequest } from './collection.js';

type NamedRow = readonly [name: string, ...fields: unknown[]];

/** Yields the rows whose names match the filter. A page can be short, so only an empty page ends the listing. */
export async function* matchingPages<Row extends NamedRow>(
  request: ListRequest,
  readPage: (after: string) => Promise<readonly Row[]>,
): AsyncGenerator<Row[]> {
  for (let { after } = request; ;) {
    const page = await readPage(after);
    const last = page.at(-1);
    if (last === undefined) return;
    yield page.filter(([name]) => request.matches(() => name));
    [after] = last;
  }
}

/**
 * Merges the listings of all shards in name order, holding one page per shard. Skips unavailable shards.
 * @throws ConcordError if all shards are unavailable
 */
export function matchingShardPages<Row extends NamedRow>(
  request: ListRequest,
  readPage: (shard: string, after: string) => Promise<readonly Row[]>,
): AsyncGenerator<Row[]> {
  let listings = request.cluster.groups
    .filter((group) => group !== COORDINATION_GROUP)
    .map((shard) => ({ shard, after: request.after, rows: [] as readonly Row[] }));
  let availableCount = listings.length;
  const refill = async (listing: (typeof listings)[number]) => {
    try {
      listing.rows = await readPage(listing.shard, listing.after);
      listing.after = listing.rows.at(-1)?.[0] ?? '';
    } catch (error) {
      if (!isUnavailable(error) || --availableCount === 0) throw error;
      request.onUnavailable(listing.shard);
    }
  };
  return matchingPages(request, async () => {
    await Promise.all(listings.filter(({ rows }) => rows.length === 0).map(refill));
    listings = listings.filter(({ rows }) => rows.length > 0);
    // A shard's next page can contain any name after its current page, so the order is known only up to there.
    const [knownUpTo = ''] = listings.map(({ after }) => after).sort();
    const page = listings
      .flatMap(({ rows }) => rows.filter(([name]) => name <= knownUpTo))
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .slice(0, request.pageRows);
    const last = page.at(-1)?.[0] ?? '';
    for (const listing of listings) listing.rows = listing.rows.filter(([name]) => name > last);
    return page;
  });
}

/** Returns a request without the filter, for a listing whose rows are filtered later, by more than their names. */
export function unfiltered(request: ListRequest): ListRequest {
  return { ...request, matches: () => true };
}

export function matchingItems(request: ListRequest, items: readonly ListItem[]): ListItem[] {
  return items.filter(({ cells }) =>
    request.matches(() => cells.map((cell) => (typeof cell === 'string' ? cell : cell.text)).join('\n')),
  );
}

/** Finds out whether keys are evictable or being loaded, for commands and the browser. */
import type { CallOptions, Cluster } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import type { ReportedCacheLine } from '../../protocol/schema/services/cache.js';
import { KEY_INSPECTION, LOAD_SERVICE } from '../../protocol/schema/services/loads.js';
import { getOrInsert } from '../../protocol/util/maps.js';
import { type LoadField, toLoadField } from '../format/cache-text.js';

/** These facts only add to a result, which a cache can return even without a leader, so they must not delay it long. */
const QUERY_TIMEOUT_MS = 1000;
const KEYS_PER_QUERY = LOAD_SERVICE.limits.inspected_keys_max.value;

export interface KeyFacts {
  /** Null if it is unknown, because a node has not responded. */
  readonly evictable: boolean | null;
  readonly load: LoadField | null;
}

export const UNKNOWN_KEY_FACTS: KeyFacts = { evictable: null, load: null };

/** Changes no cache. Omits the keys whose shard has not responded. */
export async function inspectKeys(
  cluster: Cluster,
  keys: readonly string[],
  callOptions: CallOptions,
): Promise<Map<string, KeyFacts>> {
  const options = toQueryOptions(callOptions);
  const facts = new Map<string, KeyFacts>();
  const keysByShard = new Map<string, string[]>();
  for (const key of keys) getOrInsert(keysByShard, cluster.groupOf(key), () => []).push(key);
  const inspectShard = async ([group, names]: [string, string[]]) => {
    for (let start = 0; start < names.length; start += KEYS_PER_QUERY) {
      const page = names.slice(start, start + KEYS_PER_QUERY);
      const receipt = await tryQuery(cluster.read('line.inspect', [page], { ...options, group }));
      if (receipt === undefined) return;
      for (const [i, row] of receipt.value.entries()) {
        const { evictable, loader: session, since_ms, waiting } = KEY_INSPECTION.toFields(row);
        const client = session === 0 ? '' : ((await tryQuery(fetchClientName(cluster, session, options))) ?? '');
        const load = session === 0 ? null : toLoadField({ client, session, since_ms, waiting });
        facts.set(page[i] as string, { evictable, load });
      }
    }
  };
  await Promise.all([...keysByShard].map(inspectShard));
  await askOwners(cluster, facts, options);
  return facts;
}

export async function inspectKey(cluster: Cluster, key: string, options: CallOptions): Promise<KeyFacts> {
  return (await inspectKeys(cluster, [key], options)).get(key) ?? UNKNOWN_KEY_FACTS;
}

/** The shard does not know the mark of an unflushed write. */
async function askOwners(cluster: Cluster, facts: Map<string, KeyFacts>, options: CallOptions): Promise<void> {
  const owned = [...facts].flatMap(([key, { evictable }]) => (evictable === null ? key : []));
  const askNode = async (node: string) => {
    for (let start = 0; start < owned.length; start += KEYS_PER_QUERY) {
      const keys = owned.slice(start, start + KEYS_PER_QUERY);
      const argument = keys.length === 1 ? { key: keys[0] } : { keys, limit: keys.length };
      const receipt = await tryQuery(cluster.admin('lines', argument, { ...options, node }));
      if (receipt === undefined) return;
      for (const [key, state, _version, _backup, hasLease, evictable] of receipt.value as ReportedCacheLine[])
        if (facts.has(key) && state !== 'I' && hasLease && evictable !== undefined)
          facts.set(key, { evictable, load: null });
    }
  };
  await Promise.all(cluster.members.filter(({ connected }) => connected).map(({ id }) => askNode(id)));
}

function toQueryOptions({ signal, timeout_ms = QUERY_TIMEOUT_MS }: CallOptions): CallOptions {
  return { ...(signal && { signal }), timeout_ms: Math.min(timeout_ms, QUERY_TIMEOUT_MS) };
}

/** Returns undefined if the session has ended. */
export async function fetchClientName(
  cluster: Cluster,
  session: number,
  options: CallOptions,
): Promise<string | undefined> {
  const { value } = await cluster.admin('sessions', { after: session - 1 }, options);
  return (value as { id: number; client: string }[]).find(({ id }) => id === session)?.client;
}

export async function tryQuery<T>(query: Promise<T>): Promise<T | undefined> {
  try {
    return await query;
  } catch (error) {
    if (!(error instanceof ConcordError)) throw error;
    return undefined;
  }
}

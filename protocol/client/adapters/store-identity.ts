/** Tells stores apart if their cache keys cannot. */
import { setNewest } from '../../util/set-newest.js';
import type { Cluster } from '../types.js';

/** The property of a stored session that has its store's prefix. Sessions of 0.9.0 and earlier lack it. */
const SESSION_OWNER = 'concord:store';

/** Ends the refusal of a second store without a name. */
export const SHARING_ADVICE =
  'To share the data, as in a test or after a hot reload, give both stores the same `prefix`';

/** For each client. Beyond this, the namespace that was selected least recently is forgotten. */
const KEYV_RANGES_MAX = 10_000;

/** The stores of one client, each by the start of its cache keys. */
export interface Peers {
  /** The stores without a `prefix` or `namespace`. Two equal ones probably serve two purposes. */
  readonly unnamed: Map<string, object>;
  /** The `prefix` of each Keyv namespace. An entry outlives its store, as the data does. */
  readonly keyvPrefixes: Map<string, string>;
}

const peersByClient = new WeakMap<Cluster, Peers>();

export function findPeers(cluster: Cluster): Peers {
  const peers = peersByClient.get(cluster) ?? { unnamed: new Map(), keyvPrefixes: new Map() };
  peersByClient.set(cluster, peers);
  return peers;
}

/** Reserves the keys that begin with `start` for a store without a name. Returns false if another store has them. */
export function reserveUnnamed({ unnamed }: Peers, start: string, store: object): boolean {
  if (!unnamed.has(start)) unnamed.set(start, store);
  return unnamed.get(start) === store;
}

/** Lets another store without a name take the place of `store`. */
export function releaseUnnamed({ unnamed }: Peers, store: object): void {
  for (const [start, owner] of unnamed) if (owner === store) unnamed.delete(start);
}

/**
 * Records a Keyv namespace whose keys begin with `start`. If its keys overlap with those of a namespace under another
 * prefix, returns that prefix instead. The namespaces of one prefix never overlap.
 */
export function addKeyvRange({ keyvPrefixes }: Peers, start: string, prefix: string): string | undefined {
  if (keyvPrefixes.get(start) !== prefix)
    for (const [other, otherPrefix] of keyvPrefixes)
      if (otherPrefix !== prefix && (other.startsWith(start) || start.startsWith(other))) return otherPrefix;
  setNewest(keyvPrefixes, start, prefix, KEYV_RANGES_MAX);
  return undefined;
}

/** The owner is a property, so that processes of 0.9.0 can read the session during a rolling upgrade. */
export function encodeSession(session: object, prefix: string): string {
  return JSON.stringify({ ...session, [SESSION_OWNER]: prefix });
}

/** Returns undefined if `stored` is not a session of the store with this prefix. */
export function decodeSession<Session>(stored: unknown, prefix: string): Session | undefined {
  const { [SESSION_OWNER]: owner, ...session } = parseObject(stored);
  return (owner === undefined ? 'cookie' in session : owner === prefix) ? (session as Session) : undefined;
}

/** True if a session store has written `stored`. */
export function isSession(stored: unknown): boolean {
  return typeof stored === 'string' && stored.includes(SESSION_OWNER) && SESSION_OWNER in parseObject(stored);
}

function parseObject(stored: unknown): Record<string, unknown> {
  try {
    return typeof stored === 'string' && stored.startsWith('{') ? JSON.parse(stored) : {};
  } catch {
    // The application, or another store, can keep any text under a store's prefix.
    return {};
  }
}

/** Tells stores apart if their cache keys cannot. */
import type { Cluster } from '../types.js';

/** The property of a stored session that has its store's prefix. Sessions of 0.9.0 and earlier lack it. */
const SESSION_OWNER = 'concord:store';

let peersByClient: WeakMap<Cluster, Set<string>> | undefined;

/**
 * Returns the key prefixes of the stores without a name that are created with this client in the current tick. Two such
 * stores serve two purposes. An equal store in a later tick is the same store again, as in a test or after a hot reload.
 */
export function findUnnamedPeers(cluster: Cluster): Set<string> {
  if (peersByClient === undefined) {
    peersByClient = new WeakMap();
    // An application's tests may replace `queueMicrotask` with a fake.
    void Promise.resolve().then(() => (peersByClient = undefined));
  }
  const peers = peersByClient.get(cluster) ?? new Set();
  peersByClient.set(cluster, peers);
  return peers;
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

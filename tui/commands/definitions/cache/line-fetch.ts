/**
 * A durable write bypasses the caches. The CLI then fetches the cache line, so that the TUI shows MESI at work. The
 * fetch costs a log entry, and the next write must recall the line, so `increment` and `expire` fetch only in the TUI.
 */
import type { CacheHandle } from '../../../../protocol/client/cache/cache-handle.js';
import type { CacheEntry, CallOptions, Cluster } from '../../../../protocol/client/index.js';
import type { CommandCall } from '../../../connection/command-call.js';
import { tryQuery } from '../../../connection/key-inspection.js';

/** The longest time by which the fetch delays the reply to a write that has already succeeded. */
const FETCH_TIMEOUT_MS = 2000;

/** Reads `key` on the node that the command addresses. Returns undefined if that fails, or if the key has no value. */
export async function fetchLine(key: string, call: CommandCall): Promise<CacheEntry<unknown> | undefined> {
  // With the fencing token, the read would bypass the cache too.
  const { fence: _, trace: __, ...options } = call.callOptions(call.node);
  const timeout_ms = Math.min(call.timeout_ms, FETCH_TIMEOUT_MS);
  return tryQuery(call.cluster().then((cluster) => readForWrite(cluster, key, { ...options, timeout_ms })));
}

/** Reads `key` as part of a write, so that the node counts no hit or miss and the TUI shows no read. */
export function readForWrite(cluster: Cluster, key: string, options: CallOptions) {
  return (cluster.cache() as CacheHandle<unknown>).readForWrite(key, options);
}

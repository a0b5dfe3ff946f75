/** Explains what a read, a write or `evict` did to the caches. These facts are no part of a command's result. */
import type { CacheEntry, CallOptions, Cluster } from '../../../../protocol/client/index.js';
import type { ResultOf } from '../../../../protocol/schema/operations.js';
import { LINE_STATUS, type LineState, nodeOfCache } from '../../../../protocol/schema/services/cache.js';
import type { CommandCall, CommandOutcome } from '../../../connection/command-call.js';
import { fetchClientName, tryQuery } from '../../../connection/key-inspection.js';
import { compareNames, formatList } from '../../../syntax/names.js';

/** The longest time by which one query for an explanation delays a write, which can succeed without a leader. */
const QUERY_TIMEOUT_MS = 1000;
const NAMED_CACHES_MAX = 8;

export function describeRead({ source, state, node }: CacheEntry<unknown>, shard: string): string {
  if (source === 'hit') return `cache hit: ${node} has it in state ${state}`;
  return `cache miss: ${node} fetched it from shard ${shard}${state === 'I' ? '' : `, now in state ${state}`}`;
}

/** `previous` is the state of the cache line before `evict` dropped it. */
export function describeEviction(key: string, node: string, previous: LineState): string {
  if (previous === 'I') return `${node} has no copy of ${key}: nothing was dropped`;
  const writeBack = previous === 'M' ? 'modified, so it was written back to the Raft log' : 'clean, so no write-back';
  return `dropped the copy of ${key} (${previous}) from the cache of ${node}: ${writeBack}`;
}

/**
 * Runs a write of `key`. In the TUI, its summary names the copies that it invalidated. A write's response does not list
 * them, so the shard is asked beforehand. The summary is omitted if that fails, or if a write came between the
 * two that may have changed the shared copies.
 */
export async function withInvalidatedCopies<R extends { readonly version: number }>(
  key: string,
  call: CommandCall,
  write: () => Promise<CommandOutcome<R>>,
): Promise<CommandOutcome<R>> {
  if (call.view.display === undefined) return write();
  const cluster = await call.cluster();
  const { fence: _, trace: __, ...callOptions } = call.callOptions(undefined);
  const options = { ...callOptions, timeout_ms: Math.min(call.timeout_ms, QUERY_TIMEOUT_MS) };
  const before = await tryQuery(findHolders(cluster, key, options));
  const outcome = await write();
  if (before === undefined || before.sessions.length > NAMED_CACHES_MAX) return outcome;
  // An owner's unflushed writes also raise the version.
  if (before.isShared && outcome.result.version !== before.version + 1) return outcome;
  const caches = await tryQuery(Promise.all(before.sessions.map((id) => fetchCacheName(cluster, id, options))));
  if (caches === undefined) return outcome;
  const others = caches.filter((cache) => cache !== outcome.node).sort(compareNames);
  const effect =
    others.length === 0
      ? 'no other cache had a copy'
      : `invalidated the ${others.length === 1 ? 'copy' : 'copies'} on ${formatList(others)}`;
  return { ...outcome, summary: `written on ${outcome.node}; ${effect}` };
}

async function findHolders(cluster: Cluster, key: string, options: CallOptions) {
  const { value } = await cluster.read('line.find', [], { ...options, queue: key });
  const line = value as ResultOf<'line.find'>;
  const { version = 0, owner = 0, sharers = [] } = line === null ? {} : LINE_STATUS.toFields(line);
  return { version, isShared: sharers.length > 0, sessions: owner === 0 ? sharers : [owner] };
}

async function fetchCacheName(cluster: Cluster, session: number, options: CallOptions): Promise<string> {
  const client = await fetchClientName(cluster, session, options);
  return client === undefined ? `session ${session}` : (nodeOfCache(client) ?? client);
}

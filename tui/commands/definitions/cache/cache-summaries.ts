/** Explains what a read, a write or `evict` did to the caches. These facts are no part of a command's result. */
import type { CacheEntry, CallOptions, Cluster, WriteResult } from '../../../../protocol/client/index.js';
import { LINE_STATUS, type LineState, nodeOfCache } from '../../../../protocol/schema/services/cache.js';
import { type CommandCall, type CommandOutcome, runWithReceipt } from '../../../connection/command-call.js';
import { fetchClientName, tryQuery } from '../../../connection/key-inspection.js';
import { compareNames, formatList } from '../../../syntax/names.js';
import { fetchLine } from './line-fetch.js';

/** The longest time by which one query for an explanation delays a write, which can succeed without a leader. */
const QUERY_TIMEOUT_MS = 1000;
const NAMED_CACHES_MAX = 8;
export const UNNAMED_COPIES_TEXT = 'other cached copies are invalidated';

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

/** Runs a write of `key`, and fetches its cache line if the write was durable. The summary describes both. */
export async function runWrite(
  key: string,
  call: CommandCall,
  write: (options: CallOptions, cluster: Cluster) => Promise<WriteResult>,
): Promise<CommandOutcome<WriteResult>> {
  const describeInvalidation = await watchCopies(key, call);
  const { entry: written, toOutcome } = await runWithReceipt(call, write);
  const outcome = toOutcome(written);
  if (written.durability === 'memory')
    return { ...outcome, summary: `written on ${outcome.node}; ${await describeInvalidation(written, outcome.node)}` };
  const fetched = await fetchLine(key, call);
  // The state of a later version says nothing about this write.
  const line = fetched?.version === written.version && fetched.state !== 'I' ? fetched : undefined;
  const cached = line === undefined ? '' : `, now in state ${line.state} on ${line.node}`;
  return {
    ...toOutcome({ ...written, state: line?.state ?? 'I' }),
    summary: `written to disk${cached}; ${await describeInvalidation(written, line?.node)}`,
  };
}

/**
 * Returns a function that describes what a write did to the copies outside the cache of `node`. A write's response does
 * not list them, so the TUI asks the shard beforehand. The copies are not named if that fails, or if a write came
 * between the two that may have changed the shared copies.
 */
async function watchCopies(key: string, call: CommandCall) {
  const cluster = await call.cluster();
  const { fence: _, trace: __, ...callOptions } = call.callOptions(undefined);
  const options = { ...callOptions, timeout_ms: Math.min(call.timeout_ms, QUERY_TIMEOUT_MS) };
  const before = call.view.display && (await tryQuery(findHolders(cluster, key, options)));
  return async ({ version }: WriteResult, node: string | undefined): Promise<string> => {
    if (before === undefined || before.sessions.length > NAMED_CACHES_MAX) return UNNAMED_COPIES_TEXT;
    // An owner's unflushed writes also raise the version.
    if (before.isShared && version !== before.version + 1) return UNNAMED_COPIES_TEXT;
    const caches = await tryQuery(Promise.all(before.sessions.map((id) => fetchCacheName(cluster, id, options))));
    if (caches === undefined) return UNNAMED_COPIES_TEXT;
    const others = caches.filter((cache) => cache !== node).sort(compareNames);
    if (others.length === 0) return 'no other cache had a copy';
    return `invalidated the ${others.length === 1 ? 'copy' : 'copies'} on ${formatList(others)}`;
  };
}

async function findHolders(cluster: Cluster, key: string, options: CallOptions) {
  const { value: line } = await cluster.read('line.find', [], { ...options, queue: key });
  const { version = 0, owner = 0, sharers = [] } = line === null ? {} : LINE_STATUS.toFields(line);
  return { version, isShared: sharers.length > 0, sessions: owner === 0 ? sharers : [owner] };
}

async function fetchCacheName(cluster: Cluster, session: number, options: CallOptions): Promise<string> {
  const client = await fetchClientName(cluster, session, options);
  return client === undefined ? `session ${session}` : (nodeOfCache(client) ?? client);
}

/** Distinguishes BullMQ's queues from native queues, whose names can also start with a tag in braces. */
import { ConcordError, type ErrorCode } from '../../errors.js';
import { COORDINATION_GROUP } from '../../schema/routing.js';
import { bullMQKeyOf, parseBullMQQueue } from '../../schema/services/queues/bullmq-format.js';
import type { CallOptions, Cluster } from '../types.js';
import { readQueuePage } from './queue-pages.js';

/** The search is advisory, so an unavailable shard must not hold up a command for long. */
const SEARCH_TIMEOUT_MS = 1000;
const MATCHES_MAX = 100;

/** Resolves with undefined if `request` fails with one of the codes. */
export async function unlessCode<T>(request: Promise<T>, ...codes: ErrorCode[]): Promise<T | undefined> {
  try {
    return await request;
  } catch (error) {
    if (error instanceof ConcordError && codes.includes(error.code)) return undefined;
    throw error;
  }
}

/** Sends requests only for a name that starts with a tag other than BullMQ's default prefix. */
export async function isBullMQQueue(cluster: Cluster, name: string, callOptions: CallOptions = {}): Promise<boolean> {
  const parsed = parseBullMQQueue(name);
  if (parsed === undefined) return false;
  if (parsed.hasDefaultPrefix) return true;
  const { fence: _fence, onReceipt: _onReceipt, trace: _trace, ...options } = callOptions;
  const settings = await unlessCode(cluster.queue(name).settings(undefined, options), 'FORBIDDEN');
  if (settings?.reposition && settings.max_deliver === 0 && !settings.quarantine) return true;
  // A queue of release 0.4.0, or one that has never had a job, has only its metadata.
  const key = bullMQKeyOf(name, 'meta');
  const read = cluster.read('line.keys', [key, '', 1], { ...options, group: cluster.groupOf(name) });
  const rows = (await unlessCode(read, 'FORBIDDEN', 'INVALID'))?.value ?? [];
  return rows.some(([found, hasValue]) => found === key && hasValue !== false);
}

/**
 * Finds the BullMQ queues, such as `{bull}mail`, that the name `mail` can mean. Returns no names if the search fails, or
 * if the native queue exists. If the caller `mayHaveCreated` that queue, it must also have a worker.
 */
export async function searchBullMQNames(
  cluster: Cluster,
  queue: string,
  { fence: _fence, trace: _trace, ...callOptions }: CallOptions & { readonly timeout_ms: number },
  mayHaveCreated = false,
): Promise<string[]> {
  const options = { ...callOptions, timeout_ms: Math.min(callOptions.timeout_ms, SEARCH_TIMEOUT_MS) };
  const list = (group: string, glob: string) =>
    readQueuePage(cluster, { group, glob, after: '', n: MATCHES_MAX }, options);
  try {
    const own = (await unlessCode(list(cluster.groupOf(queue), queue), 'FORBIDDEN'))?.find(
      ({ name }) => name === queue,
    );
    if (own !== undefined && (!mayHaveCreated || own.workers > 0)) return [];
    const shards = cluster.groups.filter((group) => group !== COORDINATION_GROUP);
    const pages = await Promise.all(shards.map((group) => list(group, `{*}${queue}`).catch(() => [])));
    const names: string[] = [];
    for (const { name } of pages.flat())
      if (name.endsWith(`}${queue}`) && (await isBullMQQueue(cluster, name, options))) names.push(name);
    return names.sort();
  } catch (error) {
    if (error instanceof ConcordError) return [];
    throw error;
  }
}

export const describeBullMQNames = (queue: string, names: readonly string[]) =>
  `${queue} names a native queue; for the BullMQ queue, use ${names.map((name) => `'${name}'`).join(' or ')}`;

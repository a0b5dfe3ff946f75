/** Distinguishes BullMQ's queues from native queues, whose names can also start with a tag in braces. */
import { ConcordError, type ErrorCode } from '../../errors.js';
import type { ResultOf } from '../../schema/operations.js';
import { bullMQKeyOf } from '../../schema/services/bullmq-format.js';
import type { CallOptions, Cluster } from '../types.js';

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
  if (!/^\{.+\}[^:]+$/.test(name)) return false;
  if (/^\{bull(@\d+)?\}/.test(name)) return true;
  const { fence: _fence, onReceipt: _onReceipt, trace: _trace, ...options } = callOptions;
  const settings = await unlessCode(cluster.queue(name).settings(undefined, options), 'FORBIDDEN', 'UNKNOWN_COMMAND');
  if (settings?.reposition && settings.max_deliver === 0 && !settings.quarantine) return true;
  // A queue of release 0.4.0, or one that has never had a job, has only its metadata.
  const key = bullMQKeyOf(name, 'meta');
  const read = cluster.read('line.keys', [key, '', 1], { ...options, group: cluster.groupOf(name) });
  const rows = (await unlessCode(read, 'FORBIDDEN', 'INVALID', 'UNKNOWN_COMMAND'))?.value ?? [];
  return (rows as ResultOf<'line.keys'>).some(([found, hasValue]) => found === key && hasValue !== false);
}

/**
 * Implements `deletePrefix()`. A load that can still store its value has a lease, so the listing contains its key, and
 * the deletion ends the lease. A load that gets its lease later starts after the call began, and so is not stale.
 */

import { ConcordError } from '../../errors.js';
import { routeOperation } from '../../schema/routing.js';
import { checkName, throwInvalid } from '../session/arguments.js';
import { problemOf } from '../session/calls/call-errors.js';
import type { ClusterConnection } from '../session/connection.js';
import type { CallOptions } from '../session/types.js';
import { CONCURRENT_KEYS_MAX } from './key-listing.js';

/** The steps of a deletion, each with the caller's options. */
interface PrefixKeys {
  /** Includes the keys that are being loaded. */
  list(): AsyncIterable<string>;
  delete(key: string): Promise<unknown>;
}

export async function deletePrefix(
  connection: ClusterConnection,
  prefix: string,
  { timeout_ms, signal }: CallOptions,
  keys: PrefixKeys,
): Promise<void> {
  if (prefix === '')
    throwInvalid(
      'the prefix of deletePrefix() must not be empty, because it would delete the keys of all applications',
    );
  checkName('the prefix of deletePrefix()', prefix);
  // A listing silently omits the keys that the user must not read. This read fails unless they can read all of them.
  const shard = { group: routeOperation('line.write', prefix, connection.links.shards).group, name: '' };
  await connection.request(shard, 'watch.changes', [prefix, true, null], { timeout_ms, signal } as CallOptions);

  let count = 0;
  // Waits for every deletion even if one fails, so that the error can state whether any has taken effect.
  const deleteBatch = async (batch: readonly string[]) => {
    const results = await Promise.allSettled(batch.map((key) => keys.delete(key)));
    const errors = results.flatMap((result) => (result.status === 'rejected' ? [result.reason as ConcordError] : []));
    count += batch.length - errors.length;
    if (errors.length > 0) throw errors.find(({ definite }) => !definite) ?? errors[0];
  };
  try {
    const batch: string[] = [];
    for await (const key of keys.list())
      if (batch.push(key) === CONCURRENT_KEYS_MAX) await deleteBatch(batch.splice(0));
    await deleteBatch(batch);
  } catch (error) {
    if (!(error instanceof ConcordError) || (count === 0 && error.definite)) throw error;
    const problem = `deletePrefix() stopped after ${count} of the keys with the prefix ${prefix}: ${problemOf(error)}`;
    throw new ConcordError(error.code, `${problem}; it may have deleted more, so call it again to delete the rest`, {
      definite: false,
      details: { ...error.details, count },
    });
  }
}

/** Fetches the stored bytes of listed queues, which the released listing operations cannot return. */
import { ConcordError } from '../../errors.js';
import type { ArgumentOf, ResultOf } from '../../schema/operations.js';
import type { CallOptions } from '../session/types.js';

/** The part of `Cluster` that reads the sizes. */
export interface StoredBytesReader {
  read(
    name: 'queue.bytes',
    argument: ArgumentOf<'queue.bytes'>,
    options: CallOptions & { readonly group: string },
  ): Promise<{ readonly value: ResultOf<'queue.bytes'> }>;
}

/**
 * Adds the stored `bytes` to queues of the shard `group`, or null while a node runs release 0.10.0. `queue.bytes` takes
 * no fencing token, which the listing has already checked.
 */
export async function withStoredBytes<Q extends { readonly name: string }>(
  cluster: StoredBytesReader,
  group: string,
  queues: readonly Q[],
  { fence: _, ...options }: CallOptions,
): Promise<(Q & { readonly bytes: number | null })[]> {
  if (queues.length === 0) return [];
  let sizes: readonly number[] = [];
  try {
    sizes = (await cluster.read('queue.bytes', [queues.map(({ name }) => name)], { ...options, group })).value;
  } catch (error) {
    // A node requires the permission `operate` for an operation that it does not know.
    if (!(error instanceof ConcordError) || (error.code !== 'UNKNOWN_COMMAND' && error.code !== 'FORBIDDEN'))
      throw error;
  }
  return queues.map((queue, i) => ({ ...queue, bytes: sizes[i] ?? null }));
}

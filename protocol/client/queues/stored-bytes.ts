/** Fetches the stored bytes of listed queues, which the released listing operations cannot return. */
import { ConcordError } from '../../errors.js';

/** `read` sends `queue.bytes` to the shard of the queues. The result is empty while a node runs release 0.10.0. */
export async function fetchStoredBytes(
  queues: readonly { readonly name: string }[],
  read: (names: string[]) => Promise<readonly number[]>,
): Promise<Map<string, number | undefined>> {
  const names = queues.map(({ name }) => name);
  try {
    const sizes = names.length === 0 ? [] : await read(names);
    return new Map(names.map((name, i) => [name, sizes[i]]));
  } catch (error) {
    // A node requires the permission `operate` for an operation that it does not know.
    if (error instanceof ConcordError && (error.code === 'UNKNOWN_COMMAND' || error.code === 'FORBIDDEN'))
      return new Map();
    throw error;
  }
}

/** Reads details that the browser omits if the cluster's release or the user's permissions do not provide them. */
import { ConcordError, type ErrorCode } from '../../../protocol/errors.js';
import type { ClusterRequest } from './collection.js';

/** Resolves with undefined if `read` fails with one of the codes. */
export async function readUnless<T>(read: Promise<T>, ...codes: ErrorCode[]): Promise<T | undefined> {
  try {
    return await read;
  } catch (error) {
    if (error instanceof ConcordError && codes.includes(error.code)) return undefined;
    throw error;
  }
}

/** Returns a function that finds the client name of a session, or ''. It reads only the pages that it needs. */
export function createClientLookup({ cluster, options }: ClusterRequest): (session: number) => Promise<string> {
  const names = new Map<number, string>();
  let isForbidden = false;
  const find = async (session: number) => {
    if (!names.has(session) && !isForbidden) {
      const response = await readUnless(cluster.admin('sessions', { after: session - 1 }, options), 'FORBIDDEN');
      isForbidden = response === undefined;
      names.set(session, '');
      for (const { id, client } of (response?.value ?? []) as { id: number; client: string }[]) names.set(id, client);
    }
    return names.get(session) ?? '';
  };
  // One page usually answers all calls, so each call waits for the previous one.
  let last = Promise.resolve('');
  return (session) => {
    last = last.then(() => find(session));
    return last;
  };
}

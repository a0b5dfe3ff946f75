/** Reads details that the browser omits if the cluster's release or the user's permissions do not provide them. */

import { unlessCode } from '../../../protocol/client/admin/bullmq-detection.js';
import type { ClusterRequest } from './collection.js';

/** Returns a function that finds the client name of a session, or ''. It reads only the pages that it needs. */
export function createClientLookup({ cluster, options }: ClusterRequest): (session: number) => Promise<string> {
  const names = new Map<number, string>();
  let isForbidden = false;
  const find = async (session: number) => {
    if (!names.has(session) && !isForbidden) {
      const response = await unlessCode(cluster.admin('sessions', { after: session - 1 }, options), 'FORBIDDEN');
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

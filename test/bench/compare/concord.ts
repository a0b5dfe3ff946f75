/** Writes to Concord's cache through the interface of the comparison servers, so that all of them get the same load. */
import type { Cluster } from '../../../protocol/client/types.js';
import type { ServerWriter } from './writer.js';

/** Each write is acknowledged once it is on the disks of a majority. The caller must close `client`. */
export function createQuorumWriter(client: Pick<Cluster, 'cache'>, size: number): Pick<ServerWriter, 'write'> {
  const cache = client.cache();
  const value = Buffer.alloc(size, 'x');
  return {
    async write(key) {
      await cache.set(key, value);
    },
  };
}

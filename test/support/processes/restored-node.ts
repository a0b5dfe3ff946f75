/** Helpers for tests that restore a backup into a single real node. */
import { join } from 'node:path';
import { type Cluster, connect } from '../../../protocol/client/index.js';
import { findFreeAddresses } from '../../../tui/supervisor/ports.js';
import { RealNode } from './real-node.js';

/** Restores `<directory>/<backup>`, calls `use` with a client, and then kills the node. */
export async function withRestoredNode(directory: string, backup: string, use: (client: Cluster) => Promise<void>) {
  const [listen = ''] = await findFreeAddresses(1);
  const [data, flags] = [join(directory, `${backup}.data`), ['--from', join(directory, backup)]];
  const node = new RealNode({ id: 'm1', listen, data, cluster: 'test', peers: `m1=${listen}`, flags, runtime: [] });
  await node.start();
  try {
    await using client = await connect({ nodes: [listen], timeout_ms: 30_000 });
    await use(client);
  } finally {
    await node.kill();
  }
}

/** Maps each shard to the name of a queue in that shard. */
export function queuesByShard(client: Cluster): Map<string, string> {
  return new Map(Array.from({ length: 200 }, (_, i) => [client.groupOf(`q${i}`), `q${i}`]));
}

/** Tests that real nodes create only the names that `setup` and `reset` know as a node's files. */
import { mkdirSync, readdirSync, rmSync, watch, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { deleteNodeFiles } from '../../../node/process/setup/data-directory.js';
import { classifyNodeFile, DISK_PROBE_FILE } from '../../../node/storage/node-files.js';
import type { NodeState } from '../../../protocol/client/index.js';
import { useClusters } from '../../support/processes/cluster.js';
import { until } from '../../support/until.js';

describe('the files of a real node', () => {
  const createCluster = useClusters();

  it('are all listed, whether the node is busy, idle, repaired or killed', async () => {
    const cluster = await createCluster({ flags: ['--segment-bytes', '262144', '--log-budget', '1048576'] });
    const node = cluster.node('n3');
    const { data } = node.plan;
    mkdirSync(data, { recursive: true });
    // A watcher also sees temporary files, which a crash would leave behind.
    const names = new Set<string>();
    const watcher = watch(data, (_, name) => name !== null && names.add(name));
    try {
      await cluster.start();
      const client = await cluster.client();
      const fetchState = async () => (await client.admin('status', {}, { node: 'n3' })).value as NodeState;
      await client.files.put('report', Buffer.alloc(100_000, 1));
      await Promise.all(Array.from({ length: 200 }, () => client.queue().enqueue('x'.repeat(10_000))));
      await until('n3 has a checkpoint', async () => ((await fetchState()).groups['s0']?.checkpoint ?? 0) > 0);
      await client.close();
      rmSync(join(data, DISK_PROBE_FILE), { force: true });
      await until('n3 is idle', () => readdirSync(data).includes(DISK_PROBE_FILE));

      await cluster.kill('n3');
      writeFileSync(join(data, 'base', 'data.mdb'), Buffer.alloc(65_536, 0xff));
      await node.start();
      const observer = await cluster.client();
      await until('n3 is repaired', async () => {
        const { repair } = (await observer.admin('status', {}, { node: 'n3' })).value as NodeState;
        return repair === null;
      });
      await cluster.kill('n3');
    } finally {
      watcher.close();
    }
    expect([...names]).to.include.members([DISK_PROBE_FILE, 'base.damaged-1']);
    const unlisted = [...names].filter((name) => classifyNodeFile(name) === null);
    expect(unlisted, 'names to add to node/storage/node-files.ts').to.deep.equal([]);
    deleteNodeFiles(data);
    expect(readdirSync(data)).to.deep.equal([]);
  });
});

/** Tests backups to a stalled destination on a small disk, and backups of slow or unavailable shards. */
import { randomBytes } from 'node:crypto';
import { existsSync, readFileSync, statfsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import type { Cluster } from '../../../protocol/client/index.js';
import type { ConcordError } from '../../../protocol/errors.js';
import { itIf } from '../../support/conditional-tests.js';
import { useClusters } from '../../support/processes/cluster.js';
import { runBash } from '../../support/processes/shell.js';
import { CAN_MOUNT_SMALL_DISK, SmallDisk } from '../../support/processes/small-disk.js';
import { until } from '../../support/until.js';

const DISK_BYTES = 32 << 20;
const BODY = randomBytes(100_000);
const STORED_MESSAGES = 30;

describe('a slow backup', function () {
  this.timeout(120_000);
  const createCluster = useClusters();
  let disk: SmallDisk | undefined;

  afterEach(() => disk?.remove());

  async function startOnSmallDisk() {
    disk = await SmallDisk.mount(DISK_BYTES);
    const cluster = await createCluster({ nodes: 1 });
    await cluster.node('n1').start({ data: `${disk.path}/data` });
    const client = await cluster.client();
    return { cluster, client, path: disk.path, concord: `concord --connect ${cluster.addresses.join()}` };
  }

  async function replaceMessage(client: Cluster): Promise<void> {
    await client.queue('jobs').enqueue(BODY);
    await client.queue('jobs').dequeue();
  }

  itIf(
    { 'user namespaces': CAN_MOUNT_SMALL_DISK },
    'is aborted before the node refuses data or its log loses space',
    async () => {
      const { cluster, client, path, concord } = await startOnSmallDisk();
      for (let i = 0; i < STORED_MESSAGES; i++) await client.queue('jobs').enqueue(BODY);
      const reader = 'head -c 200000; touch stalled; until [ -e resume ]; do sleep 0.1; done; cat';
      const backup = runBash(cluster.directory, `${concord} backup - | (${reader}) > cut`);
      try {
        await until('the destination stalls', () => existsSync(join(cluster.directory, 'stalled')));
        for (let bytes = 0; bytes < DISK_BYTES; bytes += BODY.length) await replaceMessage(client);
      } finally {
        writeFileSync(join(cluster.directory, 'resume'), '');
      }
      const { code, err } = await backup;
      expect(code).to.equal(1);
      expect(err).to.match(/too much disk space\. No backup was produced.*local file first/s);
      expect(readFileSync(`${path}/data/node.log`, 'utf8'))
        .to.include('backup aborted')
        .and.not.include('refusing new data');
      const { bavail, bsize } = statfsSync(path);
      expect(bavail * bsize).to.be.above(DISK_BYTES / 4);
      expect((await runBash(cluster.directory, 'concord backup --verify cut')).err).to.include('does not restore');
    },
  );

  itIf({ 'user namespaces': CAN_MOUNT_SMALL_DISK }, 'succeeds on a disk that is full of messages', async () => {
    const { cluster, client, concord } = await startOnSmallDisk();
    let refusal: ConcordError | undefined;
    while (refusal === undefined)
      await client
        .queue('jobs')
        .enqueue(BODY)
        .catch((error: ConcordError) => {
          refusal = error;
        });
    expect(refusal).to.include({ code: 'NO_SPACE' });
    const line = `${concord} backup - | (head -c 200000; ${concord} consume jobs --auto-ack > /dev/null; sleep 2; cat) > full`;
    const { code, err } = await runBash(cluster.directory, `${line} && concord backup --verify full`);
    expect(code, err).to.equal(0);
  });

  it('reports a lost majority as unavailable, and does not advise a recovery', async () => {
    const cluster = await createCluster();
    await cluster.start();
    const leader = await cluster.leader('c');
    await cluster.kill(leader, leader === 'n1' ? 'n2' : 'n1');
    const { code, err } = await runBash(
      cluster.directory,
      `concord --connect ${cluster.addresses.join()} --timeout 1s backup all`,
    );
    expect(code).to.equal(1);
    expect(err).to.include('unavailable: c, s0').and.include('concord health');
    expect(err).to.not.match(/recover|--allow-missing-shards/);
  });
});

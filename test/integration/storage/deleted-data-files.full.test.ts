/** Tests that a real node exits if its data files are deleted or replaced under it, and that a restart is safe. */
import { copyFileSync, cpSync, readdirSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import { type TestCluster, useClusters } from '../../support/processes/cluster.js';
import { until } from '../../support/until.js';

function replaceWithCopy(path: string): void {
  copyFileSync(path, `${path}.copy`);
  renameSync(`${path}.copy`, path);
}

function identityOf(data: string): { asOf: number; repairing: string[] } {
  return JSON.parse(readFileSync(join(data, 'identity.json'), 'utf8'));
}

function segmentsOf(data: string): string[] {
  const names = readdirSync(join(data, 'log')).filter((name) => !name.endsWith('.tmp'));
  return names.sort().map((name) => join(data, 'log', name));
}

describe('data files that change under a running node', function () {
  this.timeout(60_000);
  const makeCluster = useClusters();

  async function startCluster(nodes: number, flags: readonly string[] = []): Promise<TestCluster> {
    const cluster = await makeCluster({ nodes, flags });
    await cluster.start();
    await (await cluster.client()).queue('jobs').enqueue('kept');
    // The node would recreate a deleted identity when it records the first cluster map.
    await until('n1 has recorded the cluster map', () => identityOf(cluster.node('n1').plan.data).asOf > 0);
    return cluster;
  }

  async function expectExit(cluster: TestCluster, file: string): Promise<void> {
    await until('n1 exits', () => !cluster.node('n1').isActive);
    const { code, stderr } = await cluster.node('n1').ended;
    expect(code).to.equal(1);
    expect(stderr).to.match(new RegExp(`${file}\\S* was deleted or replaced while the node was running`));
  }

  const losses: Record<string, [file: string, damage: (data: string) => void]> = {
    'its data directory is deleted': ['n1/', (data) => rmSync(data, { recursive: true, maxRetries: 5 })],
    'its identity is deleted': ['identity', (data) => rmSync(join(data, 'identity.json'))],
    'its state store is replaced': ['base/', (data) => replaceWithCopy(join(data, 'base/data.mdb'))],
    'its data directory is replaced by a copy': [
      'log/',
      (data) => {
        cpSync(data, `${data}.copy`, { recursive: true, filter: (path) => !/lock/.test(path) });
        renameSync(data, `${data}.old`);
        renameSync(`${data}.copy`, data);
      },
    ],
  };
  for (const [loss, [file, damage]] of Object.entries(losses))
    it(`exits if ${loss}`, async () => {
      const cluster = await startCluster(1);
      // Otherwise, the node could see the damage half done, and report another file.
      cluster.pause('n1');
      damage(cluster.node('n1').plan.data);
      cluster.resume('n1');
      await expectExit(cluster, file);
    });

  it('exits instead of writing its first checkpoint after a restart to a replaced state store', async () => {
    const cluster = await startCluster(1);
    await cluster.stop('n1');
    await cluster.start();
    const queue = (await cluster.client()).queue('jobs');
    replaceWithCopy(join(cluster.node('n1').plan.data, 'base/data.mdb'));
    await queue.enqueue('changed');
    (await cluster.client()).admin('backup', { group: 's0' }).catch(() => {});
    await expectExit(cluster, 'base/');
  });

  it('reports the loss if it misses the log directory while it creates a segment', async () => {
    const cluster = await startCluster(1, ['--segment-bytes', '65536']);
    const { data } = cluster.node('n1').plan;
    const queue = (await cluster.client()).queue('jobs');
    renameSync(join(data, 'log'), `${data}.log`);
    for (let n = 0; n < 4; n++) queue.enqueue(Buffer.alloc(100_000)).catch(() => {});
    await expectExit(cluster, 'n1/log');
  });

  it('exits if its identity is replaced by that of an earlier start', async () => {
    const cluster = await startCluster(1);
    const path = join(cluster.node('n1').plan.data, 'identity.json');
    copyFileSync(path, `${path}.old`);
    await cluster.stop('n1');
    await cluster.start();
    renameSync(`${path}.old`, path);
    await expectExit(cluster, 'identity');
  });

  it('resyncs without voting after its log segments were deleted', async () => {
    const cluster = await startCluster(3);
    const { data } = cluster.node('n1').plan;
    for (const segment of segmentsOf(data)) rmSync(segment);
    await expectExit(cluster, 'log/');
    expect(identityOf(data).repairing).to.deep.equal(['c', 's0']);
    await expectRecovery(cluster);
  });

  it('recovers after its state store was deleted', async () => {
    const cluster = await startCluster(3);
    rmSync(join(cluster.node('n1').plan.data, 'base'), { recursive: true });
    await expectExit(cluster, 'base/');
    await expectRecovery(cluster);
  });

  async function expectRecovery(cluster: TestCluster): Promise<void> {
    await cluster.start('n1');
    for (const group of ['c', 's0'])
      await until(`n1 votes in ${group}`, async () => {
        const replica = await cluster.replica(group, 'n1').catch(() => null);
        return replica?.repairing === false && replica.applied > 0;
      });
    await cluster.kill('n2');
    expect(await (await cluster.client()).queue('jobs').dequeue()).to.have.property('body', 'kept');
  }

  it('keeps running while it deletes its own log segments', async () => {
    const cluster = await makeCluster({ nodes: 1, flags: ['--log-budget', `${4 << 20}`] });
    await cluster.start();
    const { data } = cluster.node('n1').plan;
    const queue = (await cluster.client()).queue('jobs');
    const [first] = segmentsOf(data);
    await until('the first segment is deleted', async () => {
      await queue.enqueue(Buffer.alloc(200_000));
      return segmentsOf(data)[0] !== first;
    });
    await sleep(2500);
    await queue.enqueue('later');
  });
});

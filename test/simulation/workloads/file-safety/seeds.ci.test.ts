import { expect } from 'chai';
import { omitStackTraces } from '../../../support/stack-traces.js';
import { startCluster } from '../../scenarios/scenario-helpers.js';
import { Dice } from '../../seeds/seed-config.js';
import { generateSeedConfig } from '../../seeds/seed-run.js';
import { runUntilReached } from '../../seeds/seed-search.js';
import { CheckedCluster } from './checked-cluster.js';
import { Uploader } from './uploader.js';

describe('the failure tolerance that a simulated cluster reports', () => {
  omitStackTraces();

  it('matches the disks while one node grows to three over slow links', async () => {
    await runUntilReached('file-safety', {
      accepts: ({ nodeIds, shards }) => nodeIds.length === 1 && shards === 1,
      events: ['join to one node', 'verdict limited by files', 'verdict above 0 checked'],
    });
  });

  it('matches the disks after nodes have restarted without their files', async () => {
    await runUntilReached('file-safety', {
      accepts: ({ nodeIds, shards }) => nodeIds.length === 3 && shards === 1,
      events: ['files erased', 'verdict limited by files'],
    });
  });

  it('raises no alarm while the last copy of an upload crosses a slow link', async () => {
    const cluster = await startCluster();
    const dice = new Dice(cluster.random);
    const run = new CheckedCluster(cluster, generateSeedConfig(1, 'file-safety'), dice, new Uploader(dice));
    const listHolders = () => run.checker.versions.flatMap((version) => run.checker.holdersOf(version));
    await run.settle();
    for (const id of ['n1', 'n2']) cluster.network.throttle(id, 'n3', 100);
    await run.expectNoAlarm(async () => {
      await run.withClient(({ files }) => files.put('a', Buffer.alloc(300_000, 'a'), { node: 'n1' }));
      await cluster.advance(1000);
      expect(listHolders()).to.deep.equal(['n1', 'n2']);
      await cluster.until(() => listHolders().length === 3, 10_000);
    });
  });
});

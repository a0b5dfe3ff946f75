/** Compares BullMQ on Concord with BullMQ on Redis, if `redis-server` is installed. */
import { expect } from 'chai';
import { compareLoads } from '../../oracle/loads/run.js';
import { compareSeed } from '../../oracle/run.js';
import { hasRedis, startConcord, startRedis } from '../../support/client/bullmq/servers.js';
import { itIf } from '../../support/conditional-tests.js';

/** Each of these seeds has found a difference. */
const SEEDS = [1, 17, 20, 64, 106, 117];
/** The bulk calls of these seeds are `promoteJobs()` and `drain()`. */
const LOAD_SEEDS = [2, 14];

describe('the BullMQ oracle', function () {
  this.timeout(180_000);

  itIf({ 'redis-server': hasRedis() }, 'gets the same answers from Concord and from a running Redis', async () => {
    await using concord = await startConcord();
    await using redis = await startRedis();
    const differences = await Promise.all(SEEDS.map((seed) => compareSeed(concord, redis, seed)));
    expect(differences.filter(Boolean).join('\n\n')).to.equal('');
  });

  itIf({ 'redis-server': hasRedis() }, 'gets the same answers from Concord and from Redis under load', async () => {
    await using concord = await startConcord();
    await using redis = await startRedis();
    for (const seed of LOAD_SEEDS) {
      const difference = await compareLoads(concord, redis, seed);
      if (difference !== undefined) expect.fail(difference);
    }
  });
});

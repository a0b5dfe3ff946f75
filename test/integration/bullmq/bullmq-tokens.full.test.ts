/** A processor hands its job and token to another process. Redis proves the expected values. */
import * as library from 'bullmq';
import { expect } from 'chai';
import { errorOf, HOUR_MS, ScenarioApp } from '../../support/client/bullmq/scenario.js';
import { hasRedis, type Server, startConcord, startRedis } from '../../support/client/bullmq/servers.js';
import { describeIf } from '../../support/conditional-tests.js';
import { until } from '../../support/until.js';

const SERVERS = { Concord: startConcord, Redis: startRedis };

for (const [name, start] of Object.entries(SERVERS))
  describeIf({ 'redis-server': name !== 'Redis' || hasRedis() }, `the token of a BullMQ processor on ${name}`, () => {
    let server: Server;
    let own: ScenarioApp;
    let other: ScenarioApp;
    /** The tokens of the attempts so far. */
    let tokens: string[];

    before(async () => {
      server = await start();
    });
    after(() => server?.[Symbol.asyncDispose]());
    beforeEach(() => {
      own = new ScenarioApp(server.backendFor(library, 0));
      other = new ScenarioApp(server.backendFor(library, 1), own.name);
      tokens = [];
      // The processor never ends, so each attempt has a token of its own.
      const handOver = (_: library.Job, token = '') => new Promise(() => tokens.push(token));
      own.worker(handOver, { concurrency: 20, lockDuration: HOUR_MS, skipLockRenewal: true });
    });
    afterEach(() => Promise.all([own.close(), other.close()]));

    const untilAttempts = (count: number) => until(`${count} attempts have begun`, () => tokens.length === count);
    const complete = async (app: ScenarioApp, id: string, token = '') =>
      (await errorOf((await app.get(id)).moveToCompleted(1, token, false))).replace(/ for job.*/, '');

    it('extends and completes each job of a burst in another process', async () => {
      const ids = [...'abcdefghij'];
      await own.queue.addBulk(ids.map((jobId) => ({ name: jobId, data: {}, opts: { jobId } })));
      await untilAttempts(ids.length);
      expect(await (await other.get('a')).extendLock(tokens[0] ?? '', HOUR_MS)).to.equal(1);
      for (const [i, id] of ids.entries()) expect(await complete(other, id, tokens[i])).to.equal('no error');
    });

    it('is not replaced by the token of an unknown worker, or of another job in its own process', async () => {
      await own.addAll('ab');
      await untilAttempts(2);
      expect(await complete(other, 'a', `${crypto.randomUUID()}:0`)).to.equal('Lock mismatch');
      expect(await complete(own, 'a', tokens[1])).to.equal('Lock mismatch');
    });

    it('becomes invalid when the same worker starts the job again', async () => {
      await own.add('a');
      await untilAttempts(1);
      await (await other.get('a')).moveToWait(tokens[0]);
      await untilAttempts(2);
      // This command follows those that the worker has sent for the second attempt.
      await own.add('later', { delay: HOUR_MS });
      expect(await complete(other, 'a', tokens[0])).to.equal('Lock mismatch');
      expect(await complete(other, 'a', tokens[1])).to.equal('no error');
    });
  });

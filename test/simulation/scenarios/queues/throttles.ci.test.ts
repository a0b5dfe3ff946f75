/** Tests `throttle()` and timed pauses from the client library through simulated nodes. */
import { expect } from 'chai';
import type { Cluster, WorkFailure } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, leaderOf, STEP_TIMEOUT_MS, startCluster, waitForLeader } from '../scenario-helpers.js';

const HOUR_MS = 3_600_000;

describe('timed pauses in the client library', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;

  before(async () => {
    cluster = await startCluster();
    client = await cluster.result(cluster.client('a'));
  });

  it('starts no prefetched job after a handler calls throttle(), and counts no failure', async () => {
    const jobs = client.queue<number>('prefetched');
    const bodies = [1, 2, 3, 4, 5, 6];
    await cluster.result(jobs.produceMany(bodies));
    const started: number[] = [];
    const failures: WorkFailure[] = [];
    const stop = new AbortController();
    const work = jobs.work(
      (job, task) => {
        if (started.push(job) === 1) void task.throttle({ pause_ms: HOUR_MS });
        expect(task.failures).to.equal(0);
      },
      { prefetch: 3, signal: stop.signal, signals: false, onFailure: (failure) => failures.push(failure) },
    );
    await cluster.advance(1000);
    expect(started).to.deep.equal([1]);
    expect(await cluster.result(jobs.counts())).to.include({ ready: 6, taken: 0 });
    await cluster.result(jobs.resume());
    await cluster.until(() => started.length === 7, STEP_TIMEOUT_MS);
    stop.abort();
    expect(await cluster.result(work)).to.include({ done: 6, failed: 0 });
    expect([started, failures]).to.deep.equal([[1, ...bodies], []]);
  });

  it('rejects invalid options, and leaves the message in flight and the queue running', async () => {
    const jobs = client.queue('invalid');
    await cluster.result(jobs.produce(1));
    const [message] = await cluster.result(jobs.consume());
    const throttle = (options: object | undefined) => () => message?.throttle(options as never) as Promise<unknown>;
    const cases: [() => Promise<unknown>, string][] = [
      [throttle(undefined), '`pause_ms` is required'],
      [throttle({ pause_ms: Number.NaN }), '`pause_ms` must be a number of milliseconds'],
      [throttle({ pause_ms: 32 * 24 * HOUR_MS }), '`pause_ms` must be a number of milliseconds'],
      [throttle({ retryAfter: 5 }), 'use pause_ms'],
      [throttle({ pause_ms: 5, group: true }), "use scope: 'group'"],
      [throttle({ pause_ms: 5, scope: 'job' }), "`scope` must be 'queue' or 'group'"],
      [() => jobs.pause({ group: 'a' }), '`for_ms` is required'],
      [() => jobs.pause({ duration: 5 } as never), 'use for_ms'],
      [() => jobs.resume({ group: '' }), '`group` must not be empty'],
      [() => jobs.settings({ rate: 30, rate_period_ms: 60 }), '`rate_period_ms` must be an integer from 100'],
      [() => jobs.settings({ rate: 30, duration: 60_000 } as never), 'use rate_period_ms'],
    ];
    for (const [call, text] of cases) expect((await expectFailure(cluster, call())).message).to.include(text);
    expect(await cluster.result(jobs.counts())).to.include({ taken: 1 });
    expect(await cluster.result(jobs.settings())).to.include({ paused: false, rate: 0 });
    expect(await cluster.result(jobs.throttling())).to.deep.equal({ paused_ms: 0, rate_limited_ms: 0 });
  });

  it('keeps a pause and a rate limit after the leader fails', async () => {
    const jobs = client.queue('failover');
    await cluster.result(jobs.settings({ rate: 2, rate_period_ms: HOUR_MS }));
    await cluster.result(jobs.produceMany([1, 2, 3]));
    const [message] = await cluster.result(jobs.consume());
    await cluster.result(message?.throttle({ pause_ms: HOUR_MS }) as Promise<unknown>);
    const leader = leaderOf(cluster);
    cluster.kill(leader);
    await waitForLeader(cluster, 's0', leader);
    expect(await cluster.result(jobs.consume())).to.deep.equal([]);
    expect((await cluster.result(jobs.throttling())).paused_ms).to.be.within(1, HOUR_MS);
    await cluster.result(jobs.resume());
    const messages = await cluster.result(jobs.consume({ n: 3 }));
    expect(messages.map(({ body, failures }) => [body, failures])).to.deep.equal([[1, 0]]);
  });
});

/** Tests that a purge is audited with its number of jobs, wherever its leader and its client die. */
import { expect } from 'chai';
import type { AuditLine } from '../../../../node/requests/audit.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import type { SimulationOptions } from '../../cluster/nodes.js';
import { leaderOf, makeLeader, STEP_TIMEOUT_MS, startCluster, waitForLeader } from '../scenario-helpers.js';

/** A purge of this many jobs takes several commands. */
const MANY_JOBS = 5000;

describe('the audit line of a purge', () => {
  let cluster: SimulatedCluster;
  let lines: AuditLine[];

  async function setUp(options?: SimulationOptions): Promise<void> {
    cluster = await startCluster(options);
    lines = [];
    cluster.onAuditLine = (_, line) => void (line.action === 'queue.clear' && lines.push(line));
  }

  beforeEach(() => setUp());

  async function fillQueue(client: string, jobs: number) {
    const queue = (await cluster.result(cluster.client(client))).queue(client);
    for (let added = 0; added < jobs; added += 1000)
      await cluster.result(queue.produceMany(new Array(Math.min(1000, jobs - added)).fill(0)));
    return queue;
  }

  async function restart(...ids: string[]): Promise<void> {
    for (const id of ids) cluster.kill(id);
    cluster.start(...ids);
    await waitForLeader(cluster);
    await cluster.advance(3000);
  }

  it('is written once, and not again by a later leader or after a restart of all nodes', async () => {
    await cluster.result((await fillQueue('mail', MANY_JOBS)).purge());
    await cluster.advance(100);
    await makeLeader(cluster, 'n2', 's0');
    await restart('n2');
    await restart(...cluster.ids);
    expect(lines.map(({ jobs, credential }) => [jobs, credential])).to.deep.equal([[MANY_JOBS, 'none']]);
  });

  it('covers the pages before a checkpoint, which a restart does not replay', async () => {
    await setUp({ segment_bytes: 16 << 10, budgets: { memory_budget: 4 << 10, log_budget: 64 << 10 } });
    const queue = await fillQueue('mail', 2 * MANY_JOBS);
    const before = cluster.raftChecker.committed('s0');
    queue.purge().catch(() => {});
    const hasCheckpoint = (id: string) => (cluster.machine(id).checkpoint('s0')?.index ?? 0) > before + 3;
    await cluster.until(() => cluster.ids.every(hasCheckpoint), STEP_TIMEOUT_MS);
    cluster.killClient('mail');
    await restart(...cluster.ids);
    const left = await cluster.result((await cluster.result(cluster.client('observer'))).queue('mail').size());
    const attempts = new Map(lines.map(({ request, jobs }) => [request, jobs ?? 0]));
    expect(left, 'the jobs that the interrupted purge has left').to.be.above(0);
    expect(attempts.values().reduce((sum, jobs) => sum + jobs, 0)).to.equal(2 * MANY_JOBS - left);
  });

  for (const [victims, jobs, steps] of [
    ['the leader', 50, [1, 2, 3, 4, 5, 6, 7, 8]],
    ['all nodes', 50, [2, 3, 4, 5, 6]],
    ['the leader', MANY_JOBS, [4, 9]],
  ] as const)
    it(`covers all of ${jobs} jobs that were removed if the client and ${victims} die at any step`, async () => {
      const observer = await cluster.result(cluster.client('observer'));
      let inherited = 0;
      for (const step of steps) {
        const name = `mail-${step}`;
        const [queue, leader] = [await fillQueue(name, jobs), leaderOf(cluster)];
        let activities = 0;
        cluster.onNodeActivity = (_, id) => void (id === leader && activities++);
        queue.purge().catch(() => {});
        await cluster.until(
          () => activities >= step,
          STEP_TIMEOUT_MS,
          () => `the leader has taken ${step} steps`,
        );
        cluster.killClient(name);
        await restart(...(victims === 'all nodes' ? cluster.ids : [leader]));
        const removed = jobs - (await cluster.result(observer.queue(name).size()));
        const attempts = new Map(lines.filter(({ target }) => target === name).map((line) => [line.request, line]));
        expect(
          attempts.values().reduce((sum, line) => sum + (line.jobs ?? 0), 0),
          name,
        ).to.equal(removed);
        if (attempts.values().some(({ address }) => address === null)) inherited++;
      }
      expect(inherited, 'the purges that a new leader has logged').to.be.above(0);
    });
});

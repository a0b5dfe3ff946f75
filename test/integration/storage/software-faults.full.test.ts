/** Tests recovery from software bugs on real nodes, using the commands from the manual. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { realFileSystem } from '../../../node/environment/real-file-system.js';
import { createLmdbStores } from '../../../node/storage/lmdb-store.js';
import { type TestCluster, useClusters } from '../../support/processes/cluster.js';
import { ChildProgram } from '../../support/processes/program.js';
import { CLI_PROGRAM } from '../../support/processes/programs.js';
import { alterLastByte, alterRow } from '../../support/storage/stored-rows.js';
import { until } from '../../support/until.js';

async function runCli(cluster: TestCluster, ...args: readonly string[]): Promise<string> {
  const program = new ChildProgram(CLI_PROGRAM, '--connect', cluster.addresses.join(), ...args);
  return `${await program.ended} ${program.stdout}${program.stderr}`.trim();
}

describe('a real cluster with a software fault', () => {
  const createCluster = useClusters();

  it('keeps serving the other Raft groups after an exception during apply, and recovers with `skip`', async () => {
    const cluster = await createCluster({ shards: 2, election_ms: null, flags: ['--faults'] });
    await cluster.start();
    const client = await cluster.client({ timeout_ms: 50_000 });
    const [jobs, other] = [client.queue('a'), client.queue('d')];
    const group = client.groupOf('a');
    expect(client.groupOf('d')).not.to.equal(group);
    await jobs.enqueue('before');
    await runCli(cluster, 'throw', 'queue.produce');
    const outcome = jobs.produce('poison').catch((error) => error);
    const stoppedStates = () =>
      Promise.all(['n1', 'n2', 'n3'].map(async (id) => (await cluster.replica(group, id)).stopped));
    await until('all replicas are stopped', async () => (await stoppedStates()).every(Boolean));
    const index = (await stoppedStates())[0]?.index;

    await other.enqueue('served');
    expect(await runCli(cluster, 'health')).to.contain(
      `${group} is stopped on n1, n2 and n3: entry ${index} (queue.produce) threw "injected exception in queue.produce"`,
    );
    expect(await runCli(cluster, 'compare')).to.match(/^0 .*unknown.*replicas are equal in 2 of 3 groups$/s);
    expect(await runCli(cluster, 'skip', 'a', `${index}`, '--yes')).to.contain('there is no Raft group a');
    expect(await runCli(cluster, 'skip', group, '1', '--yes')).to.contain(`the group is stopped at entry ${index}`);
    expect(await runCli(cluster, 'skip', group, `${index}`, '--yes')).to.match(/^0 .*resumed n1,n2,n3$/);
    expect(await outcome).to.include({ code: 'INTERNAL', definite: true });

    // After a restart the log entry no longer throws, so it stays skipped only if the skip was recorded durably.
    await cluster.kill();
    await cluster.start();
    expect((await jobs.peek({ n: 5 })).map(({ body }) => body)).to.deep.equal(['before']);
  });

  it('detects an altered row in a periodic replica comparison, and rebuilds that replica', async () => {
    const cluster = await createCluster({ election_ms: null, flags: ['--compare-ms', '1000'] });
    await cluster.start();
    const client = await cluster.client({ timeout_ms: 50_000 });
    await client.queue().enqueue(20);
    expect(await runCli(cluster, 'compare')).to.equal('0 replicas are equal in 2 of 2 groups');
    const node = (await cluster.leader('s0')) === 'n3' ? 'n2' : 'n3';
    const { data } = cluster.node(node).plan;
    await cluster.stop(node);
    await alterRow(createLmdbStores(realFileSystem), data, { group: 's0', table: 'messages' }, alterLastByte);
    await cluster.start(node);

    await until('the difference is reported', async () => (await cluster.replica('s0', node)).differs !== undefined);
    await until('the difference is repaired', async () => (await cluster.replica('s0', node)).differs === undefined);
    expect((await client.queue().peek({ node })).map(({ body }) => body)).to.deep.equal([20]);
    expect(existsSync(join(data, 'replaced', 's0.first.rows'))).to.equal(true);
  });
});

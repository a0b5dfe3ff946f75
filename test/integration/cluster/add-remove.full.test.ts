/** Tests adding and removing real nodes with CLI commands, with a restart of the whole cluster in between. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { CommandRunner } from '../../support/processes/command-runner.js';
import { type LocalCluster, useLocalCluster, waitForStates } from '../../support/processes/local-cluster.js';
import { until } from '../../support/until.js';

describe('adding and removing nodes of a local cluster', function () {
  this.timeout(180_000);
  let local: LocalCluster;
  useLocalCluster((created) => {
    local = created;
  });

  it('adds a node, keeps it across a restart, and removes it', async () => {
    {
      await using runner = await CommandRunner.attach(local);
      await runner.run('enqueue 5');
      expect(await runner.run('add')).to.deep.include({ node: 'n4', state: 'member' });
      await until('all are up', async () => (await runner.memberStates())['n4'] === 'up');
    }
    await local.waitUntilStopped();

    await using runner = await CommandRunner.attach(local);
    await waitForStates(runner.supervisor, { n4: 'running' });
    await until('all are up', async () => (await runner.memberStates())['n4'] === 'up');
    expect(await runner.run('dequeue')).to.equal(5);
    const data = runner.supervisor.nodes.find(({ id }) => id === 'n4')?.data ?? '';
    expect(await runner.run('remove n4 --yes')).to.deep.include({ node: 'n4', state: 'removed' });
    expect(runner.supervisor.nodes.map(({ id }) => id)).to.deep.equal(['n1', 'n2', 'n3']);
    await until('the client has learned of the removal', () => runner.cluster.members.length === 3);
    expect(await runner.memberStates()).to.deep.equal({ n1: 'up', n2: 'up', n3: 'up' });
    expect(await runner.run('add'), "the removed node's name is not reused").to.deep.include({ node: 'n5' });
    await runner.run('enqueue 6');
    // The removed node either learned of its removal from its peers or was stopped first.
    expect(readFileSync(join(data, 'node.log'), 'utf8'), 'a requested removal logs no error').not.to.include(
      '"level":50',
    );
  });
});

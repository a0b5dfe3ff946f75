import { expect } from 'chai';
import { CommandRunner } from '../../support/processes/command-runner.js';
import { type LocalCluster, useLocalCluster } from '../../support/processes/local-cluster.js';

describe('adding and removing nodes of a local cluster', function () {
  this.timeout(180_000);
  let local: LocalCluster;
  useLocalCluster((created) => {
    local = created;
  });

  it('restarts if the only remaining member is a node that joined later', async () => {
    local.configure(['n1']);
    {
      await using runner = await CommandRunner.attach(local);
      await runner.run('enqueue 5');
      await runner.run('add');
      await runner.run('remove n1 --yes');
    }
    await local.waitUntilStopped();

    await using runner = await CommandRunner.attach(local);
    expect(await runner.run('dequeue')).to.equal(5);
  });
});

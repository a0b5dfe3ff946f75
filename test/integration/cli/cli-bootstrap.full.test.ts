import { expect } from 'chai';
import { useClusters } from '../../support/processes/cluster.js';
import { ChildProgram } from '../../support/processes/program.js';
import { CLI_PROGRAM } from '../../support/processes/programs.js';

describe('a CLI command before the cluster has bootstrapped', () => {
  const createCluster = useClusters();

  it('fails after its --timeout, and says that it was not sent', async () => {
    const cluster = await createCluster({ nodes: 2 });
    await cluster.start('n1');
    const { listen } = cluster.node('n1').plan;
    const cli = new ChildProgram(CLI_PROGRAM, '--connect', listen, 'produce', 'jobs', '1', '--timeout', '5s');
    expect(await cli.ended).to.be.above(0);
    expect(cli.stderr).to.include('the command was not sent: start all initial members');
  });
});

/** Tests what a shell prints while two of three real nodes are down, and follows the printed remedy. */
import { expect } from 'chai';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { ChildProgram } from '../../support/processes/program.js';
import { CLI_PROGRAM } from '../../support/processes/programs.js';

describe('a lost quorum in a shell', function () {
  this.timeout(120_000);
  let cluster: TestCluster;

  async function run(line: string) {
    const program = new ChildProgram(CLI_PROGRAM, ...line.split(' '), '--data', cluster.folder);
    return { code: await program.ended, stderr: program.stderr };
  }

  before(async () => {
    cluster = await startTestCluster();
    await Promise.all(['n1', 'n2'].map(cluster.kill));
  });
  after(() => cluster?.close());

  for (const line of ['enqueue 1', 'try deploy --min-hold 1s', 'read city', 'log'])
    it(`names the majority, the nodes and the remedy for \`${line}\``, async () => {
      const { stderr } = await run(line);
      expect(stderr).to.include('no quorum: it needs a majority, 2 of its 3 voters, but n1 and n2 are unreachable');
      expect(stderr).to.match(/`concord .*start n1.*` or `concord .*start n2/);
      expect(stderr).not.to.match(/addresses|the leader/);
    });

  it('ends when one of the nodes is started', async () => {
    expect(await run('start n1')).to.include({ code: 0 });
    expect(await run('enqueue 1 --timeout 30s')).to.include({ code: 0 });
  });
});

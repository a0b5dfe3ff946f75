/** Tests with real nodes that another account of the machine cannot use a local cluster. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect } from 'chai';
import { describeIf, LINUX } from '../../support/conditional-tests.js';
import { CommandRunner } from '../../support/processes/command-runner.js';
import { LocalCluster } from '../../support/processes/local-cluster.js';

const CLIENT_URL = new URL('../../../protocol/client/index.js', import.meta.url);
const STRANGER_UID = 54_321;

async function connectAsStranger(address: string): Promise<string> {
  const source = `import { connect } from '${CLIENT_URL}';
    process.setuid(${STRANGER_UID});
    console.log(await connect({ nodes: ['${address}'] }).then(() => 'connected', (error) => error.code));
    process.exit();`;
  const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '-e', source]);
  return stdout.trim();
}

describeIf({ ...LINUX, root: process.geteuid?.() === 0 }, 'another account of the machine', function () {
  this.timeout(120_000);

  it('is refused by initial, restarted and added nodes of a local cluster, which serve their owner', async () => {
    await using local = await LocalCluster.create();
    await using runner = await CommandRunner.attach(local);
    for (const line of ['write k 1', 'kill n2', 'start n2', 'add', 'write k 2']) await runner.run(line);
    const nodes = (await runner.run('nodes --group c')) as { address: string }[];
    const outcomes = await Promise.all(nodes.map(({ address }) => connectAsStranger(address)));
    expect(outcomes).to.deep.equal(new Array(4).fill('LOGIN_FAILED'));
  });
});

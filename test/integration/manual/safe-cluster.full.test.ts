/** Runs the section "Waiting until the cluster is safe" of the maintenance guide on real nodes. */
import { expect } from 'chai';
import { readCodeBlocks } from '../../machines/runbooks/code-blocks.js';
import { SAFETY_HEADING } from '../../machines/runbooks/safety.js';
import { useClusters } from '../../support/processes/cluster.js';
import { runBash } from '../../support/processes/shell.js';

const CHECK = readCodeBlocks('maintenance').find(({ heading }) => heading === SAFETY_HEADING)?.text ?? 'false';

describe('the procedure for waiting until the cluster is safe', function () {
  this.timeout(120_000);
  const createCluster = useClusters();

  it('ends only when a growing cluster survives the loss of its first node', async () => {
    const cluster = await createCluster({ nodes: 1 });
    const listAddresses = () => [...cluster.nodes.values()].map(({ plan }) => plan.listen).join();
    const run = (line: string) =>
      runBash(cluster.directory, `sudo() { "$@"; }; ${line}`, { CONCORD_CONNECT: listAddresses() });
    let hasEnded = false;
    const check = run(CHECK).finally(() => {
      hasEnded = true;
    });
    await cluster.start();
    expect((await run('concord produce jobs kept')).code).to.equal(0);
    await cluster.join('n2');
    expect((await run('concord health --wait 1m')).code).to.equal(0);
    expect((await run('concord health --safe --wait 1s')).code).to.equal(1);
    expect(hasEnded).to.equal(false);

    await cluster.join('n3');
    expect(await check).to.include({ code: 0, out: 'healthy\n' });
    await cluster.kill('n1');
    expect((await run('concord peek jobs --timeout 30s')).out).to.include('kept');
    expect((await run('concord health --safe')).code).to.equal(1);
  });
});

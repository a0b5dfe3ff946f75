/** Runs the section "Moving to more shards" of the backup guide on real nodes. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { connect } from '../../../protocol/client/index.js';
import { projectRoot } from '../../mutations/project-files.js';
import { type TestCluster, useClusters } from '../../support/processes/cluster.js';
import { RealNode } from '../../support/processes/real-node.js';
import { runBash } from '../../support/processes/shell.js';

const GUIDE = readFileSync(join(projectRoot(), 'node/docs/backup.md'), 'utf8');
const SECTION = /^## Moving to more shards\n(.*?)^## /ms.exec(GUIDE)?.[1] ?? '';
const BACK_UP = /^```\n(.*?)^```/ms.exec(SECTION)?.[1] ?? '';
const [, BACKUP = '', SHARDS = ''] = /`--from (\S+) --shards (\d+)`/.exec(SECTION) ?? [];
const NUMBERS = Array.from({ length: 40 }, (_, i) => i);

describe('moving to more shards', function () {
  this.timeout(120_000);
  const createCluster = useClusters();
  let old: TestCluster;
  let node: RealNode;

  function planNode(...flags: string[]): void {
    const [id, listen = ''] = ['m1', ...old.addresses];
    const [data, from] = [join(old.directory, id), ['--from', join(old.directory, BACKUP)]];
    const peers = `${id}=${listen}`;
    node = new RealNode({ id, listen, data, cluster: 'test', peers, flags: [...from, ...flags], runtime: [] });
  }

  const connectToNode = () => connect({ nodes: [node.plan.listen], timeout_ms: 30_000 });

  beforeEach(async () => {
    old = await createCluster({ nodes: 1, shards: 2 });
    await old.start();
    await using client = await old.client();
    for (const i of NUMBERS)
      await Promise.all([client.queue(`q${i}`).enqueue(i), client.cache().set(`k${i}`, i, { durability: 'quorum' })]);
    const script = BACK_UP.replace('--connect concord', `--connect ${old.addresses.join()}`);
    const { code, err } = await runBash(old.directory, `set -e; ${script}`);
    expect(code, err).to.equal(0);
    await client.close();
    await old.kill();
  });
  afterEach(() => node.kill());

  it('keeps all queues and keys, also after a restart with the same arguments', async () => {
    planNode('--shards', SHARDS);
    await node.start();
    await node.kill();
    await node.start();
    await using client = await connectToNode();
    expect(client.groups).to.have.length(Number(SHARDS) + 1);
    expect(await Promise.all(NUMBERS.map((i) => client.cache().get(`k${i}`)))).to.deep.equal(NUMBERS);
    const jobs = await Promise.all(NUMBERS.map((i) => client.queue(`q${i}`).dequeue()));
    expect(jobs.map((job) => job?.body)).to.deep.equal(NUMBERS);
  });

  it('refuses fewer shards', async () => {
    planNode('--shards', '1');
    expect((await node.startExpectingExit()).stderr).to.include('the number of shards cannot be reduced');
  });

  it("refuses a number that is no multiple, and keeps the backup's number without the setting", async () => {
    planNode('--shards', '3');
    const { code, stderr } = await node.startExpectingExit();
    expect([code, existsSync(join(node.plan.data, 'base'))]).to.deep.equal([2, false]);
    expect(stderr).to.include('one of 2, 4, 6, 8');
    planNode();
    await node.start();
    await using client = await connectToNode();
    expect(client.groups).to.have.length(3);
  });
});

/** Tests the CLI commands for leader elections against a real node. */
import { expect } from 'chai';
import type { Cluster } from '../../../protocol/client/types.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { createCommandContext, runForErrorCode, runForResult, runLine } from '../../support/tui/command-fakes.js';

describe('the commands for leader elections', function () {
  this.timeout(60_000);
  let nodes: TestCluster;
  let cluster: Cluster;

  before(async () => {
    nodes = await startTestCluster({ nodes: 1 });
    cluster = await nodes.connect({ timeout_ms: 30_000, clientId: 'shop' });
  });

  after(() => nodes?.close());

  it('campaign, show the leader and resign', async () => {
    const context = createCommandContext(cluster);
    const row = await runForResult(context, 'campaign first {port: 80}');
    const leader = await cluster.election('first').leader();
    expect(row).to.deep.equal({ election: 'first', value: { port: 80 }, token: leader?.token, client: 'shop' });
    expect(await runForResult(context, 'election first')).to.deep.include({ ...(row as object), pid: process.pid });
    expect(await runForErrorCode(context, 'campaign first again')).to.equal('INVALID');
    expect(await runForErrorCode(createCommandContext(cluster), 'campaign first 2 --wait 0')).to.equal('WOULD_BLOCK');
    await runForResult(context, 'resign first');
    expect(await runLine(context, 'election first')).to.include({ result: null, found: false });
    expect(await runForErrorCode(context, 'resign first')).to.equal('NOT_HOLDER');
  });

  it('print the current leader and each change as a line of JSON', async () => {
    const lines: unknown[] = [];
    const printLine = async (line: string) => {
      if (lines.push(JSON.parse(line).value) === 1) await cluster.election('second').campaign('web-1');
      return true;
    };
    await runForResult({ ...createCommandContext(cluster), printLine }, 'observe second --n 2');
    expect(lines).to.deep.equal([null, 'web-1']);
  });
});

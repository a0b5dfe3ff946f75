/** Tests that an idle client confirms its last responses, and that a busy one sends nothing extra. */
import { expect } from 'chai';
import { IDLE_CONFIRM_MS } from '../../../../protocol/client/session/lanes/idle-confirmation.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { OPERATIONS } from '../../../../protocol/schema/operations.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, startCluster, waitForLeader } from '../scenario-helpers.js';

describe('the cached responses of a client', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let confirmCount: number;

  const machine = () => cluster.replica('n2', 's0')?.machine ?? expect.fail();
  const cachedBytes = () => machine().resourceUsage().lane_bytes?.held;
  const sendRejectedCommand = () => expectFailure(cluster, client.queue('ada').cancel(1));

  beforeEach(async () => {
    cluster = await startCluster();
    client = await cluster.result(cluster.client('a'));
    confirmCount = 0;
    machine().afterOperation = (operation) => {
      if (operation === OPERATIONS['lane.confirm'].number) confirmCount++;
    };
  });

  it('cost a busy client no command, and an idle client one', async () => {
    for (let i = 0; i < 5; i++) {
      await sendRejectedCommand();
      await cluster.advance(IDLE_CONFIRM_MS - 200);
    }
    expect([confirmCount, cachedBytes() === 0]).to.deep.equal([0, false]);
    await cluster.advance(3 * IDLE_CONFIRM_MS);
    expect([confirmCount, cachedBytes()]).to.deep.equal([1, 0]);
  });

  it('are confirmed if a result has a value, but not if it is only a number', async () => {
    await cluster.result(client.queue().enqueue('ada'));
    await cluster.advance(2 * IDLE_CONFIRM_MS);
    expect(confirmCount).to.equal(0);
    const { fence } = await cluster.result(client.lock('order').acquire());
    expect(await cluster.result(client.queue().peek({ fence }))).to.have.nested.property('[0].body', 'ada');
    await cluster.advance(2 * IDLE_CONFIRM_MS);
    expect([confirmCount, cachedBytes()]).to.deep.equal([1, 0]);
  });

  it('are confirmed to a new leader', async () => {
    await sendRejectedCommand();
    await cluster.advance(IDLE_CONFIRM_MS - 50);
    cluster.kill('n1');
    await waitForLeader(cluster, 's0', 'n1');
    await cluster.advance(IDLE_CONFIRM_MS);
    expect(cachedBytes()).to.equal(0);
  });
});

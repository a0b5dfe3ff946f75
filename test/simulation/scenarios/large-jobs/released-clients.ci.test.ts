/** Tests what simulated nodes send to a client whose hello lacks the feature for chunked values. */
import { expect } from 'chai';
import { ClientConnection } from '../../../../node/network/clients.js';
import { BLOCKING_MS_MIN } from '../../../../node/services/queues/chunks/refused-jobs.js';
import type { NodeState } from '../../../../protocol/schema/node-state.js';
import { ORDER_FENCE } from '../../../../protocol/schema/services/queues/bullmq-format.js';
import { summarizeLimit } from '../../../../tui/health/limit-problems.js';
import { startCluster } from '../scenario-helpers.js';

describe('a client that cannot download chunked values', () => {
  const { beginRequest } = ClientConnection.prototype;
  before(() => {
    ClientConnection.prototype.beginRequest = function (...request) {
      if (this.name === 'released') this.acceptsChunkedValues = false;
      return beginRequest.apply(this, request);
    };
  });
  after(() => {
    ClientConnection.prototype.beginRequest = beginRequest;
  });

  it('gets errors for a large job, and the leader warns until a newer client has taken the job', async () => {
    const cluster = await startCluster();
    const current = await cluster.result(cluster.client('current'));
    const released = (await cluster.result(cluster.client('released'))).queue('jobs');
    const codeOf = (call: Promise<unknown>) =>
      cluster.result(
        call.then(
          () => 'ok',
          ({ code }) => code,
        ),
      );
    const blockedQueues = async () => {
      const reports = await cluster.result(
        Promise.all(current.members.map(({ id }) => current.admin('status', {}, { node: id }))),
      );
      return reports.flatMap(({ value }) => (value as NodeState).near_limits ?? []).map(summarizeLimit);
    };
    const { id } = await cluster.result(current.queue('jobs').produce(Buffer.alloc(1_100_000)));
    expect(await codeOf(released.consume())).to.equal('WRONG_STATE');
    expect(await codeOf(released.get(id))).to.equal('TOO_BIG');
    expect(await codeOf(released.get(id, { fence: ORDER_FENCE }))).to.equal('TOO_BIG');
    expect(await blockedQueues()).to.eql([]);
    await cluster.advance(2 * BLOCKING_MS_MIN);
    expect((await cluster.result(current.queue('jobs').why())).message).to.contain('do not support chunked values');
    expect(await blockedQueues()).to.eql(['queue jobs is blocked by the limit']);
    const [job] = await cluster.result(current.queue<Buffer>('jobs').consume());
    expect([job?.body.length, job?.deliveries, await blockedQueues()]).to.eql([1_100_000, 1, []]);
  });
});

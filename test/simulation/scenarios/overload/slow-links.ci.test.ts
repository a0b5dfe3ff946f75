import { expect } from 'chai';
import { startCluster } from '../scenario-helpers.js';

const JOB = Buffer.alloc(800_000);

describe('a client whose job takes longer than its session TTL to upload', () => {
  it('uploads the job once, while the node also serves another client', async () => {
    const cluster = await startCluster({ nodeIds: ['n1'] });
    const slow = await cluster.result(cluster.client('slow', { timeout_ms: 30_000 }));
    const other = await cluster.result(cluster.client('other'));
    cluster.network.throttle('slow', 'n1', 50);
    let outcome: unknown;
    slow
      .queue('photos')
      .produce(JOB)
      .then(
        () => (outcome = 'added'),
        (error) => (outcome = error.code),
      );
    while (outcome === undefined) {
      await cluster.result(other.queue('mail').size());
      await cluster.advance(100);
    }
    expect(outcome).to.equal('added');
    expect(cluster.node('n1').metrics.rows('client_received_bytes_total')[0]?.[2]).to.be.below(1.1 * JOB.length);
  });
});

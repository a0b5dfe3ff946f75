import { expect } from 'chai';
import { CallLimiter } from '../../../protocol/client/adapters/bullmq/call-limiter.js';
import { ConcordError } from '../../../protocol/errors.js';

describe('BullMQ call limiter', () => {
  it('fails only the waiting calls of the prefix whose shard has no leader', async () => {
    const limiter = new CallLimiter();
    let startedCount = 0;
    const fail = async () => {
      startedCount++;
      throw new ConcordError('NO_LEADER');
    };
    const burst = Array.from({ length: 1000 }, () => limiter.run('{down}', fail).catch(({ code }) => code));
    expect(await limiter.run('{up}', async () => 'served')).to.equal('served');
    expect(new Set(await Promise.all(burst))).to.deep.equal(new Set(['NO_LEADER']));
    expect(startedCount).to.equal(512);
  });
});

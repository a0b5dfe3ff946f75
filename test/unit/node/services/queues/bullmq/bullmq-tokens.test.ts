/** Tests the lock tokens that BullMQ's worker generates, if another session presents them. */
import { expect } from 'chai';
import { RULES_V6 } from '../../../../../../node/engine/rules.js';
import { encode } from '../../../../../../protocol/encoding/codec.js';
import { bullMQKeyOf } from '../../../../../../protocol/schema/services/queues/bullmq-format.js';
import { bullMQJob, settlement } from '../../../../../support/services/bullmq-jobs.js';
import { BullMQShard, CLIENT, NOW, OTHER_CLIENT, QUEUE } from '../../../../../support/services/bullmq-shard.js';

const [HOLDER, BYSTANDER, UNKNOWN] = ['a', 'b', 'c'].map((digit) => digit.repeat(36));

/** The worker `HOLDER` of the session `CLIENT` has the job `a`. */
function withActiveJob(rulesVersion?: number) {
  const shard = new BullMQShard({}, rulesVersion);
  shard.send('line.bind', [encode(true), 0, null], bullMQKeyOf(QUEUE, 'worker', HOLDER), CLIENT);
  shard.send('line.bind', [encode(true), 0, null], bullMQKeyOf(QUEUE, 'worker', BYSTANDER), OTHER_CLIENT);
  shard.add(bullMQJob('a'));
  shard.fetch();
  shard.pair.restartRebuiltReplica(true);
  function stateAfterCompletion(token: string) {
    shard.send('bullmq.work', [NOW, [settlement('a', 'complete', { token })], []], QUEUE, OTHER_CLIENT);
    shard.pair.compare();
    return shard.stateOf('a');
  }
  return { shard, stateAfterCompletion };
}

describe("a BullMQ processor's token", () => {
  it('is valid only if the session of its worker holds the job', () => {
    const tokens = [`${BYSTANDER}:0`, `${UNKNOWN}:0`, `${HOLDER}`, `${HOLDER}:0`];
    expect(tokens.map(withActiveJob().stateAfterCompletion)).to.eql(['active', 'active', 'active', 'completed']);
  });

  it('is the only valid token of its worker once it has extended the lock', () => {
    const { shard, stateAfterCompletion } = withActiveJob();
    shard.send('bullmq.change', [
      'a',
      'extend',
      [
        ['token', `${HOLDER}:1`],
        ['value', 1000],
      ],
    ]);
    shard.pair.restartRebuiltReplica(true);
    expect([`${HOLDER}:0`, `${HOLDER}:1`].map(stateAfterCompletion)).to.eql(['active', 'completed']);
  });

  it('is rejected under rules 6', () => {
    expect(withActiveJob(RULES_V6).stateAfterCompletion(`${HOLDER}:0`)).to.equal('active');
  });
});

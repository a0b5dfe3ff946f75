/** Tests the jobs that an application fetches with a token of its own. */
import { expect } from 'chai';
import { RULES_V7 } from '../../../../../../node/engine/rules.js';
import { bullMQJob, settlement } from '../../../../../support/services/bullmq-jobs.js';
import { BullMQShard, CLIENT, NOW, OTHER_CLIENT, QUEUE } from '../../../../../support/services/bullmq-shard.js';

const LOCK_MS = 120_000;

/** The session does not confirm the job `manual`. */
function afterFetch(rulesVersion?: number): BullMQShard {
  const shard = new BullMQShard({}, rulesVersion);
  shard.add(bullMQJob('ordinary'), bullMQJob('manual'));
  shard.fetch();
  shard.send('bullmq.work', [
    NOW,
    [],
    [
      ['most', 1],
      ['token', 't'],
      ['lock_ms', LOCK_MS],
    ],
  ]);
  return shard;
}

function afterEndOfSession(shard = afterFetch()): BullMQShard {
  shard.endSession(CLIENT);
  shard.pair.restartRebuiltReplica(true);
  return shard.pass();
}

const checkStalled = (shard: BullMQShard) =>
  shard.send('bullmq.manage', ['stalled', [['state', 'active']]], QUEUE, OTHER_CLIENT)[2];

describe('a manually fetched BullMQ job', () => {
  it("outlives a closed session, unlike a processor's job", () => {
    const shard = afterFetch();
    shard.send('bullmq.close', []);
    expect(afterEndOfSession(shard).list('active')).to.eql(['manual']);
  });

  it('ends with its session under rules 7', () => {
    expect(afterEndOfSession(afterFetch(RULES_V7)).list('active')).to.eql([]);
  });

  it('stays active beyond its lock until a stalled check or the end of its session', () => {
    const afterExpiry = () => afterFetch().pass(2 * LOCK_MS);
    expect(afterExpiry().stateOf('manual')).to.equal('active');
    expect(checkStalled(afterExpiry())).to.include('manual');
    expect(afterEndOfSession(afterExpiry()).stateOf('manual')).to.equal('waiting');
  });

  it('returns without a stalled check once its lock has expired, and then belongs to the session of its next worker', () => {
    const shard = afterEndOfSession();
    expect(checkStalled(shard.pass(LOCK_MS - 1000))).to.eql([]);
    expect(shard.pass(2000).stateOf('manual')).to.equal('waiting');
    expect(shard.send('bullmq.work', [NOW, [], [['most', 2]]], QUEUE, OTHER_CLIENT)).to.have.lengthOf(2);
    shard.endSession(OTHER_CLIENT);
    expect(shard.pass().list('active')).to.eql([]);
  });

  it('outlives the session that has extended its lock', () => {
    const shard = afterEndOfSession();
    shard.send(
      'bullmq.change',
      [
        'manual',
        'extend',
        [
          ['token', 't'],
          ['value', 3 * LOCK_MS],
        ],
      ],
      QUEUE,
      OTHER_CLIENT,
    );
    expect(checkStalled(shard.pass(2 * LOCK_MS))).to.eql([]);
    shard.endSession(OTHER_CLIENT);
    expect(shard.pass().list('active')).to.eql(['manual']);
    expect(shard.pass(LOCK_MS + 1000).list('active')).to.eql([]);
  });

  for (const [action, state] of [
    ['complete', 'completed'],
    ['fail', 'failed'],
    ['delay', 'delayed'],
    ['retry', 'waiting'],
  ] as const)
    it(`becomes ${state} in another session, but only with its token`, () => {
      const shard = afterEndOfSession();
      const states = ['other', 't'].map((token) => {
        const ending = settlement('manual', action, { token, due: NOW + LOCK_MS });
        shard.send('bullmq.work', [NOW, [ending], []], QUEUE, OTHER_CLIENT);
        return shard.pass().stateOf('manual');
      });
      shard.pair.compare();
      expect(states).to.eql(['active', state]);
    });
});

/** Tests the job of a BullMQ processor after the end of its worker's session. */
import { expect } from 'chai';
import { RULES_V10 } from '../../../../../../node/engine/rules.js';
import type { MachineLimits } from '../../../../../../node/state-machine/create-machines.js';
import { explain } from '../../../../../../protocol/client/queues/diagnosis/explanations.js';
import type { ArgumentOf } from '../../../../../../protocol/schema/operations.js';
import { fromPairs, toPairs } from '../../../../../../protocol/schema/primitives/named-values.js';
import type { ChangeFields } from '../../../../../../protocol/schema/services/queues/bullmq.js';
import { bullMQJob, STALLED_CHECK, settlement } from '../../../../../support/services/bullmq-jobs.js';
import { BullMQShard, CLIENT, NOW, OTHER_CLIENT, QUEUE } from '../../../../../support/services/bullmq-shard.js';

const LOCK_MS = 120_000;
const TOKEN = `${'a'.repeat(36)}:0`;

/** Leaves the arrival of the jobs unconfirmed. */
function afterFetch(jobIds = 'a', limits: MachineLimits = {}, rulesVersion?: number): BullMQShard {
  const shard = new BullMQShard(limits, rulesVersion);
  for (const jobId of jobIds) shard.add(bullMQJob(jobId));
  const fetch = toPairs<ArgumentOf<'bullmq.work'>[2][number]>({ most: jobIds.length, lock_ms: LOCK_MS });
  shard.send('bullmq.work', [NOW, [], fetch]);
  return shard;
}

function afterStart(...args: Parameters<typeof afterFetch>): BullMQShard {
  return afterFetch(...args).confirm();
}

function afterEnd(shard = afterStart()): BullMQShard {
  shard.endSession(CLIENT);
  shard.pair.restartRebuiltReplica(true);
  shard.pass().pair.compare();
  return shard;
}

function extend(shard: BullMQShard, fields: ChangeFields) {
  const pairs = toPairs<ArgumentOf<'bullmq.change'>[2][number]>({ value: LOCK_MS, ...fields });
  return shard.send('bullmq.change', ['a', 'extend', pairs], QUEUE, OTHER_CLIENT)[0];
}

/** The failures of a BullMQ job are its stalls. */
function refetch(shard: BullMQShard) {
  const jobs = shard.send('bullmq.work', [NOW, [], [['most', 1]]], QUEUE, OTHER_CLIENT);
  return typeof jobs === 'number' ? [] : jobs.map(([, , delivery, stalls]) => ({ delivery, stalls }));
}

describe("a BullMQ processor's job whose session has ended", () => {
  it('stays locked until its lock expires, and then returns with one stall', () => {
    const shard = afterEnd().pass(LOCK_MS - 1000);
    expect(shard.send('bullmq.manage', STALLED_CHECK, QUEUE, OTHER_CLIENT)[2]).to.eql([]);
    expect(refetch(shard)).to.eql([]);
    expect(refetch(shard.pass(2000))).to.eql([{ delivery: 2, stalls: 1 }]);
    expect(extend(shard, { delivery: 1 })).to.equal(0);
  });

  it('returns at once under rules 10', () => {
    expect(afterEnd(afterStart('a', {}, RULES_V10)).stateOf('a')).to.equal('waiting');
  });

  it('returns at once if its lock has already expired', () => {
    expect(refetch(afterEnd(afterStart().pass(LOCK_MS + 1)))).to.eql([{ delivery: 2, stalls: 1 }]);
  });

  it('returns at once and without a stall if it has not arrived', () => {
    expect(refetch(afterEnd(afterFetch()))).to.eql([{ delivery: 2, stalls: 0 }]);
  });

  it('returns at once in a cluster that was restored from a backup', () => {
    const shard = afterStart();
    shard.pair.restoreBackup();
    expect(afterEnd(shard).stateOf('a')).to.equal('waiting');
  });

  for (const isClosed of [true, false])
    it(`${isClosed ? 'returns if its client has closed' : 'stays'}, even if the release takes several log entries`, () => {
      const shard = afterStart('abcdefgh', { work_rows_max: 1 });
      if (isClosed) shard.send('bullmq.close', []);
      expect(shard.pass().list('active')).to.have.lengthOf(8);
      expect(afterEnd(shard).list('active')).to.have.lengthOf(isClosed ? 0 : 8);
      expect(shard.pair.tableNames).not.to.include('queues.closing_sessions');
    });

  it("can be extended from its worker's next session, and outlasts that session too", () => {
    const shard = afterEnd().pass(LOCK_MS / 2);
    expect(extend(shard, { delivery: 1, token: TOKEN })).to.equal(1);
    shard.endSession(OTHER_CLIENT);
    expect([shard.pass(LOCK_MS - 1000).stateOf('a'), shard.pass(2000).stateOf('a')]).to.eql(['active', 'waiting']);
  });

  for (const [action, state] of [
    ['complete', 'completed'],
    ['fail', 'failed'],
    ['delay', 'delayed'],
    ['return', 'waiting'],
  ] as const)
    it(`becomes ${state} from its worker's next session, and leaves no row of its lock`, () => {
      const shard = afterEnd();
      const ending = settlement('a', action, { delivery: 1, due: NOW + LOCK_MS });
      shard.send('bullmq.work', [NOW, [ending], []], QUEUE, OTHER_CLIENT);
      expect(shard.pass().stateOf('a')).to.equal(state);
      expect(shard.pair.tableNames).not.to.include('queues.sessionless');
    });

  it("accepts a worker's token from another process, and then no other token", () => {
    const shard = afterEnd();
    const tokens = ['other', TOKEN, `${'b'.repeat(36)}:0`, TOKEN];
    expect(tokens.map((token) => extend(shard, { token }))).to.eql([0, 1, 0, 1]);
  });

  it('rejects a token that it cannot verify if another worker has had the job', () => {
    const shard = afterStart();
    shard.settle(settlement('a', 'release'));
    shard.fetch();
    expect(afterEnd(shard.confirm()).stateOf('a')).to.equal('active');
    expect(extend(shard, { token: TOKEN })).to.equal(0);
  });

  it('is explained by `why` with the rest of its lock', () => {
    const facts = fromPairs(
      afterEnd()
        .pass(LOCK_MS / 2)
        .send('queue.why', [], QUEUE, OTHER_CLIENT),
    );
    const { cause, worker, message } = explain(QUEUE, facts, {
      subject: 'job',
      isJobSelected: true,
      blocking: undefined,
    });
    expect([cause, worker]).to.eql(['running', null]);
    expect(facts.kept_lock_ms).to.equal(LOCK_MS / 2);
    expect(message).to.include('its BullMQ lock expires in');
  });
});

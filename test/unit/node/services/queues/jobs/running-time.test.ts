/** Tests the running time of a job in flight, in a queue with the default settings. */
import { expect } from 'chai';
import { RULES_V9 } from '../../../../../../node/engine/rules.js';
import { NEWEST_ENTRY_VERSION } from '../../../../../../node/raft/entry-batch.js';
import { createShardMachine } from '../../../../../../node/state-machine/create-machines.js';
import { OPERATIONS } from '../../../../../../protocol/schema/operations.js';
import { fromPairs } from '../../../../../../protocol/schema/primitives/named-values.js';
import { JOB_ROW } from '../../../../../../protocol/schema/services/queues/job-admin.js';
import { createQueueShard, WORKER_A, WORKER_B } from '../../../../../support/services/queue-shard-fixture.js';
import { loadRows, rowsOf } from '../../../../../support/services/strict-tables.js';
import { TestReplica } from '../../../../../support/services/test-replica.js';

function readJob(replica: TestReplica) {
  const row = OPERATIONS['queue.get'].result.check(replica.query('queue.get', [1], 'jobs'));
  if (row === null) return undefined;
  const { state, times, attributes } = JOB_ROW.toFields(row);
  return { state, started: times[1], running_ms: Object.fromEntries(attributes)['running_ms'] };
}

function setUpShard(expire_ms: number, rules = NEWEST_ENTRY_VERSION) {
  const shard = createQueueShard({}, rules);
  shard.produce('a', { expire_ms });
  return { ...shard, runningTime: () => readJob(shard.replica)?.running_ms };
}

for (const [kind, expire_ms] of [
  ['job', 0],
  ['job with an expiry', 10_000],
] as const)
  describe(`the running time of a ${kind}`, () => {
    it('counts from the confirmation of the delivery, in the job, its listing and its diagnosis', () => {
      const { replica, consumeUnconfirmed, confirm, runningTime } = setUpShard(expire_ms);
      consumeUnconfirmed(WORKER_A);
      replica.advance(500);
      expect(readJob(replica)).to.deep.equal({ state: 'taken', started: null, running_ms: undefined });
      confirm(WORKER_A);
      replica.advance(70);
      expect(readJob(replica)).to.include({ started: 1_700_000_000_500 });
      const listing = OPERATIONS['queue.jobs'].result.check(replica.query('queue.jobs', [['brief', true]], 'jobs'));
      const facts = OPERATIONS['queue.why'].result.check(replica.query('queue.why', [], 'jobs'));
      expect([runningTime(), fromPairs(facts).running_ms]).to.deep.equal([70, 70]);
      expect(fromPairs(listing).jobs?.map((row) => JOB_ROW.toFields(row).attributes)).to.deep.equal([
        [['running_ms', 70]],
      ]);
    });

    it('continues through extensions, a sessionless extension and downtime', () => {
      const { replica, consume, ask, stop, runningTime } = setUpShard(expire_ms);
      consume(WORKER_A);
      for (const sessionless of [false, true]) {
        replica.advance(100);
        expect(ask(WORKER_A, 'queue.extend', [1, 1, 5000, sessionless])).to.equal(5000);
      }
      stop(60_000);
      expect(runningTime()).to.equal(60_200);
    });

    it('is loaded from a checkpoint', () => {
      const { replica, consume, tables } = setUpShard(expire_ms);
      consume(WORKER_A);
      replica.advance(300);
      const restored = new TestReplica(createShardMachine('s0'));
      loadRows(rowsOf(tables), restored.machine);
      restored.machine.onRestored(replica.time);
      restored.time = replica.time;
      expect(readJob(restored)).to.deep.equal({ ...readJob(replica), running_ms: 300 });
    });

    it('ends with a failure, and restarts with the redelivery', () => {
      const { replica, consume, nack, runningTime } = setUpShard(expire_ms);
      consume(WORKER_A);
      replica.advance(100);
      nack(WORKER_A, 1, 1, 0);
      replica.advance(20_000);
      expect(readJob(replica)).to.include({ state: 'ready', running_ms: undefined });
      consume(WORKER_B);
      replica.advance(5);
      expect([runningTime(), readJob(replica)?.started]).to.deep.equal([5, 1_700_000_020_100]);
    });

    it('restarts with a redelivery after the visibility timeout, also in a checkpoint', () => {
      const { replica, consume, ask, tables, runningTime } = setUpShard(expire_ms);
      consume(WORKER_A);
      ask(WORKER_A, 'queue.extend', [1, 1, 100, false]);
      replica.advance(5000);
      expect(runningTime()).to.equal(undefined);
      consume(WORKER_B);
      replica.advance(5);
      const restored = new TestReplica(createShardMachine('s0'));
      loadRows(rowsOf(tables), restored.machine);
      restored.machine.onRestored(replica.time);
      restored.time = replica.time;
      expect([runningTime(), readJob(restored)?.running_ms]).to.deep.equal([5, 5]);
    });

    it('leaves the expiry of a returned job as it was', () => {
      const { replica, consume, ask } = setUpShard(expire_ms);
      consume(WORKER_A);
      ask(WORKER_A, 'queue.return', [[[1, 1]]]);
      replica.advance(9999);
      expect(readJob(replica)?.state).to.equal('ready');
      replica.advance(1);
      expect(readJob(replica)?.state).to.equal(expire_ms > 0 ? undefined : 'ready');
    });

    it('has a row only if the job can expire, and none after the acknowledgement', () => {
      const { consume, ack, tableNames } = setUpShard(expire_ms);
      const hasRow = () => tableNames().some((name) => name.startsWith('queues.times'));
      consume(WORKER_A);
      expect(hasRow()).to.equal(expire_ms > 0);
      ack(WORKER_A, 1, 1);
      expect(hasRow()).to.equal(false);
    });

    it('is unknown for a job that started under the rules of release 0.9.0', () => {
      const { replica, consume, ask, switchRules } = setUpShard(expire_ms, RULES_V9);
      consume(WORKER_A);
      switchRules();
      ask(WORKER_A, 'queue.extend', [1, 1, 5000, false]);
      expect(readJob(replica)).to.deep.equal({ state: 'taken', started: null, running_ms: undefined });
    });
  });

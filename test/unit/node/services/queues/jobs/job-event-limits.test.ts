/**
 * Tests the limits on the responses and work that job events cause in one log entry, before and after a shard switches
 * to version 4 of the state machine rules.
 */
import { expect } from 'chai';
import { RULES_V3, RULES_V4 } from '../../../../../../node/engine/rules.js';
import { NEWEST_ENTRY_VERSION } from '../../../../../../node/raft/entry-batch.js';
import { ShardQueueService } from '../../../../../../node/services/queues/queues.js';
import { createShardMachine } from '../../../../../../node/state-machine/create-machines.js';
import type { ApplyResult } from '../../../../../../node/state-machine/group-machine.js';
import { encode } from '../../../../../../protocol/encoding/codec.js';
import { createQueueShard, PRODUCER, WORKER_A } from '../../../../../support/services/queue-shard-fixture.js';
import { loadRows, rowsOf } from '../../../../../support/services/strict-tables.js';
import { responseOf, TestReplica } from '../../../../../support/services/test-replica.js';
import { patch } from '../../../../../support/stub.js';

const LISTENER_SESSION = 100;
type QueueShard = ReturnType<typeof createQueueShard>;

function shardWithRetention(version = NEWEST_ENTRY_VERSION): QueueShard {
  const jobs = createQueueShard({}, version);
  if (version < RULES_V4) jobs.ask(PRODUCER, 'queue.keep', [3_600_000]);
  else jobs.ask(PRODUCER, 'queue.configure', [[['keep_ms', 3_600_000]]]);
  return jobs;
}

/** Completes `count` jobs, without results, in one log entry. */
function completeJobs({ ask, run }: QueueShard, count: number): ApplyResult {
  ask(PRODUCER, 'queue.produce', [new Array(count).fill([encode(0), 0, 4, '', 0]), 0]);
  const deliveries = ask(WORKER_A, 'queue.consume', [count, 0, 0, false]) as [number, Buffer, number][];
  return run(WORKER_A, 'queue.ack', [deliveries.map(([id, , delivery]) => [id, delivery] as const), []]);
}

function finishWithResult({ ask, run }: QueueShard, bytes: number): ApplyResult {
  const id = ask(PRODUCER, 'queue.enqueue', [encode(0)]) as number;
  ask(WORKER_A, 'queue.consume', [1, 0, 0, false]);
  return run(WORKER_A, 'queue.finish', [id, 1, Buffer.alloc(bytes)]);
}

/** Polls for job events, and returns [number of the last event, count of missed events, count of returned events]. */
function pollEvents({ ask }: QueueShard, after: number, limit: number): number[] {
  const [last, missed, events] = ask(LISTENER_SESSION, 'queue.listen', [after, limit, 0]) as [
    number,
    number,
    unknown[],
  ];
  return [last, missed, events.length];
}

function addListeners({ ask }: QueueShard, count: number): void {
  for (let i = 0; i < count; i++)
    expect(ask(LISTENER_SESSION + i, 'queue.listen', [0, 1000, 5000])).to.equal('PENDING');
}

/**
 * Returns how many listeners got a response from the log entry `first`, and from each tick entry that is due right
 * after it.
 */
function responsesPerEntry(replica: TestReplica, first: ApplyResult): number[] {
  const counts = [first.settled.length];
  while (replica.machine.deadline() <= replica.time) counts.push(replica.advance(0).settled.length);
  return counts;
}

function restoreReplica({ tables, replica }: QueueShard): TestReplica {
  const copy = new TestReplica(createShardMachine('s0'), replica.version);
  loadRows(rowsOf(tables), copy.machine);
  copy.machine.onRestored(replica.time);
  return patch(copy, { time: replica.time, index: replica.index });
}

describe('job event limits', () => {
  it('omits an undecodable progress value from the queue status', () => {
    const { produce, consume, ask, replica } = shardWithRetention();
    const values = [encode(40), Buffer.from([0xc1]), Buffer.from([0xd4, 0, 0]), Buffer.alloc(0)];
    for (const value of values) produce(value);
    consume(WORKER_A, values.length);
    for (const [i, value] of values.entries()) ask(WORKER_A, 'queue.progress', [i + 1, 1, value]);
    expect(replica.machine.service(ShardQueueService)?.recentQueues()[0]?.progress).to.deep.equal([40]);
  });
});

describe('the limits of `queue.listen` in logs of releases 0.2.0 and 0.3.0', () => {
  it('returns more than 1,000 events per response only before rules 4, and only if the response can be encoded', () => {
    const jobs = shardWithRetention(RULES_V3);
    for (let i = 0; i < 14; i++) completeJobs(jobs, 1000);
    expect(pollEvents(jobs, 0, 13_106)).to.deep.equal([13_106, 0, 13_106]);
    expect(pollEvents(jobs, 894, 2 ** 32 - 1)).to.deep.equal([14_000, 0, 13_106]);
    expect(pollEvents(jobs, 0, 13_107)).to.deep.equal([1000, 0, 1000]);
    expect(pollEvents(jobs, 0, 2 ** 32 - 1)).to.deep.equal([1000, 0, 1000]);
    jobs.switchRules(RULES_V4);
    expect(pollEvents(jobs, 5, 13_106)).to.deep.equal([1005, 0, 1000]);
    expect(pollEvents(jobs, 5, 0)).to.deep.equal([5, 0, 0]);
  });

  it('responds to all listeners in one log entry before the switch to rules 4', () => {
    const jobs = shardWithRetention(RULES_V3);
    addListeners(jobs, 1100);
    expect(responsesPerEntry(jobs.replica, finishWithResult(jobs, 60_000))).to.deep.equal([1100]);
  });

  it('spreads large responses to many listeners over several log entries, also on a restored replica', () => {
    const jobs = shardWithRetention(RULES_V4);
    addListeners(jobs, 40);
    const first = finishWithResult(jobs, 60_000);
    const copy = restoreReplica(jobs);
    expect(responsesPerEntry(jobs.replica, first)).to.deep.equal([18, 18, 4]);
    expect(responsesPerEntry(copy, first)).to.deep.equal([18, 18, 4]);
    expect(copy.machine.fingerprint()).to.equal(jobs.replica.machine.fingerprint());
  });

  it('spreads the timeouts of many listeners over several log entries', () => {
    const jobs = shardWithRetention(RULES_V4);
    addListeners(jobs, 1100);
    const first = jobs.replica.advance(5000);
    expect(responseOf(first.settled[0]?.outcome)).to.deep.equal([0, 0, []]);
    expect(responsesPerEntry(jobs.replica, first)).to.deep.equal([1000, 100]);
  });

  it('schedules no further log entry once the last listener with unread events has cancelled', () => {
    const jobs = shardWithRetention(RULES_V4);
    addListeners(jobs, 37);
    finishWithResult(jobs, 60_000);
    expect(jobs.replica.run(LISTENER_SESSION + 36, 1, 'lane.void', []).settled).to.have.length(18);
    expect(jobs.replica.machine.deadline()).to.be.greaterThan(jobs.replica.time);
  });
});

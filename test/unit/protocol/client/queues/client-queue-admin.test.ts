/** Tests the client's queue administration (peek, redrive, purge, pause, settings) against a shard's state machine. */
import { expect } from 'chai';
import { RemoteQueueAdmin } from '../../../../../protocol/client/queues/queue-admin.js';
import type { CallResponse } from '../../../../../protocol/client/session/types.js';
import { ConcordError } from '../../../../../protocol/errors.js';
import { OPERATIONS } from '../../../../../protocol/schema/operations.js';
import { stubConnection } from '../../../../support/protocol/stub-connection.js';
import { createQueueShard, PRODUCER, WORKER_A } from '../../../../support/services/queue-shard-fixture.js';
import { stub } from '../../../../support/stub.js';

describe('client: queue administration', () => {
  function createQueueAdmin(name = 'jobs') {
    const jobs = createQueueShard();
    const requests: string[] = [];
    const toResult = (response: unknown) => {
      if (response === 'UNKNOWN_COMMAND') throw new ConcordError(response);
      if (typeof response === 'string' && /^[A-Z_]+$/.test(response)) throw new Error(response);
      return stub<CallResponse>({ value: response });
    };
    const connection = stubConnection(({ name: queueName }, operation, argument) => {
      requests.push(operation);
      const { kind } = OPERATIONS[operation];
      if (kind !== 'read') return toResult(jobs.ask(PRODUCER, operation, argument, name));
      return toResult(jobs.replica.query(operation, argument, queueName));
    });
    return {
      ...jobs,
      requests,
      queue: new RemoteQueueAdmin<unknown>(connection, () => ({ group: 's0', name })),
    };
  }

  it('counts messages by state', async () => {
    const { queue, produce, consume, replica } = createQueueAdmin();
    expect(await queue.counts()).to.deep.equal({
      ready: 0,
      delayed: 0,
      blocked: 0,
      taken: 0,
      dead: 0,
      completed: 0,
      oldest_ms: 0,
      workers: 0,
    });
    for (const delay_ms of [0, 0, 5000]) produce('a', { delay_ms });
    consume(WORKER_A);
    replica.advance(700);
    expect(await queue.counts()).to.deep.equal({
      ready: 1,
      delayed: 1,
      blocked: 0,
      taken: 1,
      dead: 0,
      completed: 0,
      oldest_ms: 700,
      workers: 1,
    });
  });

  it('peeks at messages in delivery order, optionally after a given message', async () => {
    const { queue, produce } = createQueueAdmin();
    for (const priority of [4, 9, 4]) produce({ priority }, { priority });
    const [first, second] = await queue.peek({ n: 2 });
    expect([first?.id, second?.id]).to.deep.equal([2, 1]);
    expect(second).to.deep.equal({
      ...{ id: 1, state: 'ready', body: { priority: 4 }, deliveries: 0, failures: 0 },
      ...{ priority: 4, until_ms: 0, reason: '' },
    });
    expect((await queue.peek({ after: second as never })).map(({ id }) => id)).to.deep.equal([3]);
    expect(await queue.peek({ state: 'delayed' })).to.deep.equal([]);
  });

  it('lists dead letters with their reasons, and redrives, removes or purges them', async () => {
    const { queue, produce, consume, ask } = createQueueAdmin();
    await queue.settings({ max_deliver: 1 });
    for (const value of ['a', 'b', 'c']) produce(value);
    consume(WORKER_A, 3);
    for (const id of [1, 2])
      ask(WORKER_A, 'queue.fail', [id, 1, null, `no file ${id}`, `Error: no file ${id}\n    at x.js:1`]);
    ask(WORKER_A, 'queue.reject', [3, 1, 'no picture']);
    const letters = await queue.dead();
    expect(letters.map(({ id, body, reason, stack }) => [id, body, reason, stack])).to.deep.equal([
      [1, 'a', 'no file 1', 'Error: no file 1\n    at x.js:1'],
      [2, 'b', 'no file 2', 'Error: no file 2\n    at x.js:1'],
      [3, 'c', 'no picture', ''],
    ]);
    expect(await queue.redrive({ n: 1 })).to.equal(1);
    expect(await queue.remove(2)).to.equal('dead');
    expect(await queue.purge({ state: 'dead' })).to.equal(1);
    expect(await queue.counts()).to.include({ ready: 1, dead: 0 });
    expect(await queue.purge()).to.equal(1);
  });

  it('pauses and resumes a queue, and changes only the given settings', async () => {
    const { queue, produce, consume } = createQueueAdmin();
    produce('a');
    await queue.pause();
    expect(consume(WORKER_A)).to.deep.equal([]);
    expect(await queue.settings({ concurrency: 3, visibility_ms: 5000 })).to.deep.equal({
      ...{ concurrency: 3, max_deliver: 5, visibility_ms: 5000, dedup_window_ms: 300_000, paused: true },
      ...{ backoff: 'exponential', backoff_ms: 1000, backoff_max_ms: 300_000, jitter_percent: 50 },
      keep_ms: 0,
      rate: 0,
      ...{ rate_period_ms: 1000, group_rate: 0, group_rate_period_ms: 1000 },
      ...{ keep_completed: 0, keep_completed_ms: 0, keep_dead: 1_000_000, keep_dead_ms: 0, lifecycle_events: false },
      quarantine: true,
      reposition: false,
      ...{ partition_concurrency: 0, partition_rate: 0, partition_rate_period_ms: 1000 },
      ...{ max_messages: 1_000_000, max_bytes: 2 ** 30 },
    });
    await queue.resume();
    expect(consume(WORKER_A)).to.have.length(1);
    expect(await queue.settings({ concurrency: 0 })).to.include({ concurrency: 0, paused: false, visibility_ms: 5000 });
  });

  it('rejects invalid arguments without sending a request', async () => {
    const { queue, requests } = createQueueAdmin();
    const invalidCalls = [
      () => queue.peek({ state: 'gone' as never }),
      () => queue.redrive({ n: 0 }),
      () => queue.remove('7' as never),
      () => queue.settings({ paused: 1 as never }),
    ];
    for (const call of invalidCalls) expect(await call().catch(({ code }) => code)).to.equal('INVALID');
    expect(requests).to.deep.equal([]);
  });
});

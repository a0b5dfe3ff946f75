/** Tests the wait queues of blocked commands, including that a removed waiter leaves no rows. */
import { expect } from 'chai';
import { Tables } from '../../../../node/engine/tables/tables.js';
import { openQueueWaiters } from '../../../../node/services/queues/consumers/consumers.js';

describe('wait queues of blocked commands', () => {
  it('leaves no rows after waiters are served, cancelled, timed out or ended with their session', () => {
    const tables = new Tables();
    const waitQueues = openQueueWaiters(tables);
    const empty = tables.fingerprint();
    for (let logIndex = 1; logIndex <= 6; logIndex++)
      waitQueues.add({
        name: 'jobs',
        logIndex,
        session: (logIndex % 3) + 1,
        lane: logIndex,
        deadline: 100 + logIndex,
      });
    const first = waitQueues.first('jobs');
    expect(first).to.deep.equal({ name: 'jobs', logIndex: 1, session: 2, lane: 1, deadline: 101 });
    if (first !== undefined) waitQueues.remove(first);
    expect(waitQueues.cancel(3, 2)?.logIndex).to.equal(2);
    expect(waitQueues.cancel(3, 2)).to.equal(undefined);
    expect(waitQueues.shiftExpired(102)).to.equal(undefined);
    expect(waitQueues.shiftExpired(103)?.logIndex).to.equal(3);
    expect(waitQueues.removeSession(1).map(({ logIndex }) => logIndex)).to.deep.equal([6]);
    expect(waitQueues.size).to.equal(2);
    waitQueues.removeSession(2);
    waitQueues.removeSession(3);
    expect(waitQueues.size).to.equal(0);
    expect(waitQueues.deadline()).to.equal(Number.POSITIVE_INFINITY);
    expect(tables.fingerprint()).to.equal(empty);
  });

  it('orders waiters per queue, but expires them in deadline order across all queues', () => {
    const waitQueues = openQueueWaiters(new Tables());
    waitQueues.add({ name: 'b', logIndex: 1, session: 1, lane: 1, deadline: 30 });
    waitQueues.add({ name: 'a', logIndex: 2, session: 1, lane: 2, deadline: 20 });
    waitQueues.add({ name: 'b', logIndex: 3, session: 2, lane: 1, deadline: 10 });
    waitQueues.add({ name: 'b', logIndex: 4, session: 2, lane: 2, deadline: 40 });
    expect(['a', 'b', 'c'].map((queue) => waitQueues.lengthOf(queue))).to.deep.equal([1, 3, 0]);
    expect(waitQueues.first('c')).to.equal(undefined);
    expect(waitQueues.first('b')?.deadline).to.equal(30);
    expect([...waitQueues.waitersFor('b')].map(({ logIndex }) => logIndex)).to.deep.equal([1, 3, 4]);
    expect([1, 2, 3, 4].map(() => waitQueues.shiftExpired(30)?.deadline)).to.deep.equal([10, 20, 30, undefined]);
    expect(['a', 'b', 'c'].map((queue) => waitQueues.lengthOf(queue))).to.deep.equal([0, 1, 0]);
    expect(waitQueues.first('a'), 'the next rows in the table belong to queue b').to.equal(undefined);
  });

  it('restores its waiters from stored rows', () => {
    const tables = new Tables();
    const waitQueues = openQueueWaiters(tables);
    for (let logIndex = 1; logIndex <= 4; logIndex++)
      waitQueues.add({
        name: logIndex % 2 === 0 ? 'a' : 'b',
        logIndex,
        session: logIndex,
        lane: 1,
        deadline: 100 - logIndex,
      });
    const copies = new Tables();
    const copy = openQueueWaiters(copies);
    for (const [key, value] of tables.rows()) copies.loadRow(key, value);
    expect(copy.lengthOf('a')).to.equal(2);
    expect(copy.deadline()).to.equal(96);
    expect(copy.cancel(3, 1)?.name).to.equal('b');
    expect([...copy.waitersFor('b')]).to.deep.equal([{ name: 'b', logIndex: 1, session: 1, lane: 1, deadline: 99 }]);
  });
});

/** The lines of commands that wait: who leaves one leaves nothing behind. */
import { expect } from 'chai';
import { openQueueWaiters } from '../../node/services/queues/queues.js';
import { Tables } from '../../node/services/tables.js';

describe('wait queues of blocked commands', () => {
  it('leaves no rows after waiters are served, cancelled, timed out or ended with their session', () => {
    const tables = new Tables();
    const lines = openQueueWaiters(tables);
    const empty = tables.fingerprint();
    for (let logIndex = 1; logIndex <= 6; logIndex++)
      lines.add({ name: 'jobs', logIndex, session: (logIndex % 3) + 1, lane: logIndex, deadline: 100 + logIndex });
    const first = lines.first('jobs');
    expect(first).to.deep.equal({ name: 'jobs', logIndex: 1, session: 2, lane: 1, deadline: 101 });
    if (first !== undefined) lines.remove(first);
    expect(lines.cancel(3, 2)?.logIndex).to.equal(2);
    expect(lines.cancel(3, 2)).to.equal(undefined);
    expect(lines.shiftExpired(102)).to.equal(undefined);
    expect(lines.shiftExpired(103)?.logIndex).to.equal(3);
    expect(lines.removeSession(1).map(({ logIndex }) => logIndex)).to.deep.equal([6]);
    expect(lines.size).to.equal(2);
    lines.removeSession(2);
    lines.removeSession(3);
    expect(lines.size).to.equal(0);
    expect(lines.deadline()).to.equal(Number.POSITIVE_INFINITY);
    expect(tables.fingerprint()).to.equal(empty);
  });

  it('orders waiters per queue, but expires them in deadline order across all queues', () => {
    const lines = openQueueWaiters(new Tables());
    lines.add({ name: 'b', logIndex: 1, session: 1, lane: 1, deadline: 30 });
    lines.add({ name: 'a', logIndex: 2, session: 1, lane: 2, deadline: 20 });
    lines.add({ name: 'b', logIndex: 3, session: 2, lane: 1, deadline: 10 });
    lines.add({ name: 'b', logIndex: 4, session: 2, lane: 2, deadline: 40 });
    expect(['a', 'b', 'c'].map((queue) => lines.lengthOf(queue))).to.deep.equal([1, 3, 0]);
    expect(lines.first('c')).to.equal(undefined);
    expect(lines.first('b')?.deadline).to.equal(30);
    expect([...lines.waitersFor('b')].map(({ logIndex }) => logIndex)).to.deep.equal([1, 3, 4]);
    expect([1, 2, 3, 4].map(() => lines.shiftExpired(30)?.deadline)).to.deep.equal([10, 20, 30, undefined]);
    expect(['a', 'b', 'c'].map((queue) => lines.lengthOf(queue))).to.deep.equal([0, 1, 0]);
    expect(lines.first('a'), 'the next rows in the table belong to queue b').to.equal(undefined);
  });

  it('restores its waiters from stored rows', () => {
    const tables = new Tables();
    const lines = openQueueWaiters(tables);
    for (let logIndex = 1; logIndex <= 4; logIndex++)
      lines.add({
        name: logIndex % 2 === 0 ? 'a' : 'b',
        logIndex,
        session: logIndex,
        lane: 1,
        deadline: 100 - logIndex,
      });
    const copies = new Tables();
    const copy = openQueueWaiters(copies);
    for (const [key, value] of tables.rows()) copies.loadRow(key, value);
    copy.onRestored();
    expect(copy.lengthOf('a')).to.equal(2);
    expect(copy.deadline()).to.equal(96);
    expect(copy.cancel(3, 1)?.name).to.equal('b');
    expect([...copy.waitersFor('b')]).to.deep.equal([{ name: 'b', logIndex: 1, session: 1, lane: 1, deadline: 99 }]);
  });
});

/** The lines of commands that wait: who leaves one leaves nothing behind. */
import { expect } from 'chai';
import { openQueueLines } from '../../node/services/queues/queues.js';
import { Tables } from '../../node/services/tables.js';

describe('wait queues of blocked commands', () => {
  it('leaves no rows after waiters are served, cancelled, timed out or ended with their session', () => {
    const tables = new Tables();
    const lines = openQueueLines(tables);
    const empty = tables.fingerprint();
    for (let place = 1; place <= 6; place++)
      lines.add({ name: 'jobs', place, session: (place % 3) + 1, lane: place, deadline: 100 + place });
    const first = lines.first('jobs');
    expect(first).to.deep.equal({ name: 'jobs', place: 1, session: 2, lane: 1, deadline: 101 });
    if (first !== undefined) lines.remove(first);
    expect(lines.abandon(3, 2)?.place).to.equal(2);
    expect(lines.abandon(3, 2)).to.equal(undefined);
    expect(lines.shiftExpired(102)).to.equal(undefined);
    expect(lines.shiftExpired(103)?.place).to.equal(3);
    expect(lines.endSession(1).map(({ place }) => place)).to.deep.equal([6]);
    expect(lines.size).to.equal(2);
    lines.endSession(2);
    lines.endSession(3);
    expect(lines.size).to.equal(0);
    expect(lines.deadline()).to.equal(Number.POSITIVE_INFINITY);
    expect(tables.fingerprint()).to.equal(empty);
  });

  it('orders waiters per queue, but expires them in deadline order across all queues', () => {
    const lines = openQueueLines(new Tables());
    lines.add({ name: 'b', place: 1, session: 1, lane: 1, deadline: 30 });
    lines.add({ name: 'a', place: 2, session: 1, lane: 2, deadline: 20 });
    lines.add({ name: 'b', place: 3, session: 2, lane: 1, deadline: 10 });
    lines.add({ name: 'b', place: 4, session: 2, lane: 2, deadline: 40 });
    expect(['a', 'b', 'c'].map((queue) => lines.lengthOf(queue))).to.deep.equal([1, 3, 0]);
    expect(lines.first('c')).to.equal(undefined);
    expect(lines.first('b')?.deadline).to.equal(30);
    expect([...lines.in('b')].map(({ place }) => place)).to.deep.equal([1, 3, 4]);
    expect([1, 2, 3, 4].map(() => lines.shiftExpired(30)?.deadline)).to.deep.equal([10, 20, 30, undefined]);
    expect(['a', 'b', 'c'].map((queue) => lines.lengthOf(queue))).to.deep.equal([0, 1, 0]);
    expect(lines.first('a'), 'the next rows in the table belong to queue b').to.equal(undefined);
  });

  it('restores its waiters from stored rows', () => {
    const tables = new Tables();
    const lines = openQueueLines(tables);
    for (let place = 1; place <= 4; place++)
      lines.add({ name: place % 2 === 0 ? 'a' : 'b', place, session: place, lane: 1, deadline: 100 - place });
    const copies = new Tables();
    const copy = openQueueLines(copies);
    for (const [key, value] of tables.rows()) copies.feed(key, value);
    copy.restored();
    expect(copy.lengthOf('a')).to.equal(2);
    expect(copy.deadline()).to.equal(96);
    expect(copy.abandon(3, 1)?.name).to.equal('b');
    expect([...copy.in('b')]).to.deep.equal([{ name: 'b', place: 1, session: 1, lane: 1, deadline: 99 }]);
  });
});

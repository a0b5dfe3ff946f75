/** Tests exactly which stored rows each lock operation changes in a checkpoint. */
import { expect } from 'chai';
import { BadRow, Tables } from '../../../../../node/engine/tables/tables.js';
import { createCoordinationMachine } from '../../../../../node/state-machine/create-machines.js';
import { encode } from '../../../../../protocol/encoding/codec.js';
import { createThreeSessions } from '../../../../support/services/lock-fixture.js';
import { unpackRows } from '../../../../support/services/strict-tables.js';

/**
 * Creates three sessions and `changedRows`, which lists the table of each lock row written (+) or deleted (-) since its
 * last call.
 */
function setUpRowTracking() {
  const sessions = createThreeSessions();
  const changedRows = (): string[] => {
    const view = sessions.group.tables.beginCheckpoint();
    const changes: string[] = [];
    for (let slice = view.next(1000); slice !== null; slice = view.next(1000))
      for (const [key, value] of unpackRows(slice)) {
        const name = Buffer.from(key, 'hex').toString('latin1').split('\0')[0] ?? '';
        if (name.startsWith('locks')) changes.push(`${value === null ? '-' : '+'}${name}`);
      }
    view.onFlushed();
    return changes;
  };
  changedRows();
  return { ...sessions, changedRows };
}

describe('stored rows of locks', () => {
  it('stores a lock row, a hold row and an owner row while the lock is held', () => {
    const { a, changedRows } = setUpRowTracking();
    a.acquire('k');
    expect(changedRows()).to.deep.equal(['+locks', '+locks.holds', '+locks.owners']);
    a.release('k');
    expect(changedRows()).to.deep.equal(['-locks', '-locks.holds', '-locks.owners']);
  });

  it('writes nothing for a lock that is acquired and released between checkpoints', () => {
    const { a, b, group, changedRows } = setUpRowTracking();
    a.acquire('k');
    b.acquire('k', { wait: 10 });
    group.wait(10);
    a.release('k');
    expect(changedRows()).to.deep.equal([]);
  });

  it("writes only the affected holder's rows when a sharer joins or leaves", () => {
    const { a, b, c, changedRows } = setUpRowTracking();
    a.acquire('k:s');
    b.acquire('k:s');
    changedRows();
    c.acquire('k:s');
    expect(changedRows()).to.deep.equal(['+locks.holds', '+locks.owners']);
    b.release('k');
    expect(changedRows()).to.deep.equal(['-locks.holds', '-locks.owners']);
  });

  it('rewrites a row when the hold count, mode, deadline or token changes', () => {
    const { a, changedRows } = setUpRowTracking();
    a.acquire('k');
    changedRows();
    a.acquire('k');
    expect(changedRows(), 'again').to.deep.equal(['+locks.holds']);
    a.release('k', { count: 1 });
    expect(changedRows(), 'one release').to.deep.equal(['+locks.holds']);
    a.acquire('k', { delay: 50 });
    expect(changedRows(), 'with a delay').to.deep.equal(['+locks.holds']);
    a.convert('k:u');
    expect(changedRows(), 'out of mode x').to.deep.equal(['+locks', '+locks.holds']);
    a.convert('k:s');
    expect(changedRows(), 'weaker').to.deep.equal(['+locks.holds']);
    a.convert('k:u');
    expect(changedRows(), 'stronger').to.deep.equal(['+locks.holds']);
    a.convert('k:x');
    expect(changedRows(), 'into mode x').to.deep.equal(['+locks', '+locks.holds']);
    a.revoke('k', 100);
    expect(changedRows(), 'delayed revocation').to.deep.equal(['+locks.holds', '+locks.news', '+locks.numbers']);
  });

  it('stores waiting requests and the ages of their owners', () => {
    const { a, b, c, changedRows } = setUpRowTracking();
    a.acquire('k');
    c.acquire('other');
    changedRows();
    const waiting = b.acquire('k', { wait: 100 });
    expect(changedRows()).to.deep.equal(['+locks.owners', '+locks.requests']);
    c.acquire('k', { wait: 100, birth: 1 });
    expect(changedRows(), 'older').to.deep.equal(['+locks.owners', '+locks.requests']);
    b.cancel(waiting);
    expect(changedRows()).to.deep.equal(['-locks.owners', '-locks.requests']);
    a.release('k');
    expect(changedRows(), 'granted to the next waiter').to.deep.equal([
      '+locks',
      '-locks.holds',
      '+locks.holds',
      '-locks.owners',
      '-locks.requests',
    ]);
  });

  it('keeps the row of an unheld lock during its lock delay', () => {
    const { a, group, changedRows } = setUpRowTracking();
    a.acquire('k', { delay: 50 });
    changedRows();
    group.expire(a);
    expect(changedRows()).to.deep.equal(['+locks', '-locks.holds', '-locks.owners']);
    group.wait(50);
    expect(changedRows()).to.deep.equal(['-locks']);
  });

  it('keeps the lock row small regardless of the number of sharers', () => {
    const { a, b, c, group } = setUpRowTracking();
    for (const session of [a, b, c]) session.acquire('k:s');
    const sizes = [...group.tables.rows()].flatMap(([key, value]) =>
      key.toString().startsWith('locks\0') ? [value.length] : [],
    );
    expect(sizes).to.deep.equal([encode([a.session + 3, 0]).length]);
  });

  it('fails to restore if a referenced row is missing', () => {
    const { a, b, group } = setUpRowTracking();
    a.acquire('k');
    b.acquire('k', { wait: 100 });
    for (const missing of ['locks', 'locks.owners']) {
      const tables = new Tables();
      const { machine } = createCoordinationMachine(tables);
      for (const [key, value] of group.tables.rows())
        if (key.toString('latin1').split('\0')[0] !== missing) tables.loadRow(key, value);
      expect(() => machine.onRestored(0), missing).to.throw(BadRow, 'that has no row');
    }
  });
});

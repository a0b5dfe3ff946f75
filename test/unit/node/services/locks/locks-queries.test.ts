/** Tests the read-only queries and the statistics of the lock service. */
import { expect } from 'chai';
import { ContentionTracker, REPORTED_LOCKS_MAX } from '../../../../../node/services/locks/contention.js';
import { EXCLUSIVE, SHARED } from '../../../../../node/services/locks/modes.js';
import { LOCK_SERVICE } from '../../../../../protocol/schema/services/locks.js';
import { createThreeSessions } from '../../../../support/services/lock-fixture.js';

const LOCK_ROWS_MAX = LOCK_SERVICE.limits.lock_rows_max.value;

describe('lock queries', () => {
  let { group, a, b } = createThreeSessions();

  beforeEach(() => {
    ({ group, a, b } = createThreeSessions());
  });

  it("returns a lock's holders and waiters, with elapsed and remaining times", () => {
    const { token } = a.acquire('k', { hold: 1000, note: 'build 7' });
    group.wait(100);
    b.acquire('k:s', { wait: 500 });
    group.wait(50);
    expect(group.replica.query('lock.find', ['k'])).to.deep.equal([
      'k',
      token,
      [[a.session, 'anna', 1, 3, 1, 150, 850, 'build 7']],
      [[b.session, 'bert', 1, 1, 50, 450, false]],
      1,
      1,
      0,
    ]);
    expect(group.replica.query('lock.find', ['other'])).to.equal(null);
  });

  it('lists contended locks first in the status, then the most recently granted locks', () => {
    const since = group.replica.time;
    a.acquire('old');
    for (let i = 0; i < 9; i++) a.acquire(`k${i}`);
    a.release('k8');
    b.acquire('old', { wait: 1000 });
    const recent = group.locks.recentLocks();
    expect(recent.map(({ name }) => name)).to.deep.equal(['old', 'k7', 'k6', 'k5', 'k4', 'k3', 'k2', 'k1']);
    const [holder, waiter] = [a, b].map(({ session }) => ({ session, mode: EXCLUSIVE }));
    const expected = { mode: EXCLUSIVE, held: 1, holders: [holder], waiting: 1, queue: [waiter] };
    expect(recent[0]).to.deep.equal({ name: 'old', ...expected, since, token: group.findLock('old')?.token });
  });

  it("reports how long a lock stays unavailable (the lock delay) after its holder's session expired", () => {
    a.acquire('k', { delay: 100 });
    group.expire(a);
    group.wait(30);
    expect(group.replica.query('lock.find', ['k'])).to.deep.equal(['k', group.findLock('k')?.token, [], [], 0, 0, 70]);
    expect(group.locks.recentLocks(), 'the lock has no holder and no waiter').to.deep.equal([]);
  });

  it('limits the holders and waiters in one response, and pages through the rest', () => {
    for (let i = 0; i < 700; i++) a.acquire('k:s', { owner: i });
    for (let i = 0; i < 600; i++) b.acquire('k', { owner: i, wait: 1000 });
    const [, , holders, queue, holding, waiting] = group.replica.query('lock.find', ['k']) as [
      string,
      number,
      unknown[][],
      unknown[][],
      number,
      number,
    ];
    expect([holders.length, queue.length, holding, waiting]).to.deep.equal([
      LOCK_ROWS_MAX / 2,
      LOCK_ROWS_MAX / 2,
      700,
      600,
    ]);
    expect(queue.map(([, , owner]) => owner)).to.deep.equal([...Array(LOCK_ROWS_MAX / 2).keys()]);
    const rest = group.replica.query('lock.find', ['k', 250, 250]) as unknown[][];
    expect([rest[2]?.length, rest[3]?.length]).to.deep.equal([LOCK_ROWS_MAX / 2, LOCK_ROWS_MAX / 2]);
    expect(rest[3]?.map((row) => (row as unknown[])[2])).to.deep.equal(Array.from({ length: 250 }, (_, i) => 250 + i));
    expect(group.replica.query('lock.waits', [10_000])).to.have.length(LOCK_ROWS_MAX);
  });

  it('lists locks in name order, filtered by pattern or by holding session', () => {
    const { token } = a.acquire('deploy/b');
    a.acquire('deploy/a:s', { owner: 2 });
    b.acquire('deploy/a:u', { owner: 1 });
    b.acquire('deploy/b', { wait: 1000 });
    b.acquire('build');
    const list = (glob: string, session = 0, limit = 10) =>
      group.replica.query('lock.list', [glob, session, limit]) as unknown[][];
    expect(list('deploy/*')).to.deep.equal([
      ['deploy/a', token + 1, 2, 2, 0, [a.session, b.session]],
      ['deploy/b', token, 3, 1, 1, [a.session]],
    ]);
    const names = (rows: unknown[][]): unknown[] => rows.map(([name]) => name);
    expect(names(list(''))).to.deep.equal(['build', 'deploy/a', 'deploy/b']);
    expect(names(list('*y/?'))).to.deep.equal(['deploy/a', 'deploy/b']);
    expect(names(list('build'))).to.deep.equal(['build']);
    expect(names(list('*', b.session))).to.deep.equal(['build', 'deploy/a']);
    expect(names(list('*', 0, 1))).to.deep.equal(['build']);
    const listAfter = (glob: string, session: number, after: string) =>
      names(group.replica.query('lock.list', [glob, session, 1, after]) as unknown[][]);
    expect([listAfter('*', 0, 'build'), listAfter('d*', 0, 'b'), listAfter('*', 0, 'deploy/b')]).to.deep.equal([
      ['deploy/a'],
      ['deploy/a'],
      [],
    ]);
    expect(listAfter('*', b.session, 'build')).to.deep.equal(['deploy/a']);
    expect(list('*', 12_345)).to.deep.equal([]);
  });

  it('reports a wait-for edge to each conflicting holder, or otherwise to the last conflicting waiter ahead', () => {
    a.acquire('k:s');
    a.acquire('k:s', { owner: 2 });
    b.acquire('k', { wait: 1000 });
    b.acquire('k:s', { owner: 2, wait: 1000 });
    expect(group.replica.query('lock.waits', [100])).to.deep.equal([
      [b.session, 1, 3, a.session, 1, 'k', 1],
      [b.session, 1, 3, a.session, 2, 'k', 1],
      [b.session, 2, 1, b.session, 1, 'k', 0],
    ]);
    expect(group.replica.query('lock.waits', [1])).to.have.length(1);
    expect(group.replica.query('lock.waits', [1, 1])).to.deep.equal([[b.session, 1, 3, a.session, 2, 'k', 1]]);
    expect(group.replica.query('lock.waits', [100, 3])).to.deep.equal([]);
  });

  it('reports whether a lock is still held with a given token', () => {
    const { token } = a.acquire('k');
    const checkFence = (lock: string, fenceToken: number) => group.replica.query('lock.fence', [lock, fenceToken]);
    expect(checkFence('k', token)).to.deep.equal([true, token]);
    expect(checkFence('k', token - 1)).to.deep.equal([false, token]);
    a.release('k');
    expect(checkFence('k', token)).to.deep.equal([false, 0]);
  });

  it('reports the lowest held token, so that shards can discard older fences', () => {
    const { locks, replica } = group;
    expect(locks.lowestHeldToken(replica.index)).to.equal(replica.index + 1);
    const first = a.acquire('one').token;
    const second = a.acquire('two:s').token;
    b.acquire('two:s');
    expect(locks.lowestHeldToken(replica.index)).to.equal(first);
    a.release('one');
    expect(locks.lowestHeldToken(replica.index)).to.equal(second);
    a.release('two');
    expect(locks.lowestHeldToken(replica.index), 'b shares it').to.equal(second);
    for (let i = 0; i < 3000; i++) {
      a.acquire('busy');
      a.release('busy');
    }
    expect(locks.lowestHeldToken(replica.index)).to.equal(second);
    b.convert('two');
    expect(locks.lowestHeldToken(replica.index)).to.equal(replica.index);
  });

  it('returns INVALID for malformed arguments, a command sent as a query, or a query sent as a command', () => {
    expect(group.replica.query('lock.find', [5] as never)).to.equal('INVALID');
    expect(group.replica.query('lock.acquire', [1, [['k', 3]], 0, 0, 0, 0, ''])).to.equal('INVALID');
    expect(a.run('lock.find', ['k']).status).to.equal('INVALID');
    for (const name of ['lock.acquire', 'lock.release', 'lock.convert', 'lock.revoke', 'lock.news'] as const)
      expect(a.run(name, ['?'] as never).status, name).to.equal('INVALID');
  });

  it('counts acquires by mode and outcome, and records wait and hold times', () => {
    const { counts } = group.locks;
    a.acquire('k', { hold: 300 });
    b.acquire('k:s');
    b.acquire('k:s', { wait: 100 });
    b.acquire('k:s', { owner: 2, wait: 1000 });
    group.wait(100);
    group.wait(200);
    expect(counts.acquireCount(EXCLUSIVE, 'granted')).to.equal(1);
    expect(counts.acquireCount(SHARED, 'would_block')).to.equal(1);
    expect(counts.acquireCount(SHARED, 'timeout')).to.equal(1);
    expect(counts.acquireCount(SHARED, 'waited')).to.equal(1);
    expect([counts.timeouts, counts.expiredHolds]).to.deep.equal([1, 1]);
    expect([counts.waitTimes.count, counts.waitTimes.sum]).to.deep.equal([2, 0.4]);
    expect([counts.holdTimes.count, counts.holdTimes.sum]).to.deep.equal([1, 0.3]);
    expect(counts.contention.mostContended()).to.deep.equal([{ lock: 'k', waits: 2, wait_ms: 400 }]);
    expect([group.locks.holdCountInMode(SHARED), group.locks.holdCountInMode(EXCLUSIVE)]).to.deep.equal([1, 0]);
  });
});

describe('most contended locks', () => {
  it('finds the top locks among many others, and never underestimates their wait time', () => {
    const contention = new ContentionTracker();
    const actualWait = new Map<string, number>();
    const wait = (lock: string, ms: number): void => {
      contention.recordWait(lock, ms);
      actualWait.set(lock, (actualWait.get(lock) ?? 0) + ms);
    };
    for (let i = 0; i < 10_000; i++) {
      wait(`rare${i}`, 1);
      if (i % 5 === 0) wait(`hot${i % 3}`, 100);
    }
    const top = contention.mostContended();
    expect(top).to.have.length(REPORTED_LOCKS_MAX);
    expect(top.slice(0, 3).map(({ lock }) => lock)).to.have.members(['hot0', 'hot1', 'hot2']);
    for (const { lock, wait_ms } of top) expect(wait_ms).to.be.at.least(actualWait.get(lock) ?? 0);
  });
});

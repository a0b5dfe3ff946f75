/** Tests minimum holds, which keep a lock unavailable for a time after its grant, however the hold ends. */
import { expect } from 'chai';
import { RULES_V9 } from '../../../../../node/engine/rules.js';
import { NEWEST_ENTRY_VERSION } from '../../../../../node/raft/entry-batch.js';
import { HOLD_ROW, LOCK_ROW, REQUEST_ROW } from '../../../../../node/services/locks/row-formats.js';
import { LOCK_MODES } from '../../../../../protocol/schema/services/locks.js';
import { createThreeSessions, type LockSession } from '../../../../support/services/lock-fixture.js';

let { group, a, b, c } = createThreeSessions();
const minHold = 5000;

/** Creates a group whose wall-clock timeline is ahead of its cluster time, so that a mix-up of the two shows. */
function createGroup(rulesVersion: number): void {
  ({ group, a, b, c } = createThreeSessions(rulesVersion));
  group.addDowntime(0);
  group.addDowntime(1_000_000);
}

function expectFreeAfter(ms: number, lock = 'k'): void {
  const waiter = c.acquire(lock, { wait: 2 * ms });
  group.wait(ms - 1);
  expect(waiter.status).to.equal('PENDING');
  group.wait(1);
  expect(waiter.token).to.equal(group.replica.index);
}
const expectFree = () => expect(c.acquire('k').status).to.be.an('array');
const lease = (session: LockSession, wait_ms = 0) =>
  session.run('lease.acquire', ['k', 'id', 1, LOCK_MODES.x, 1000, wait_ms, '', minHold]).status as [number];

function testMinHolds(rulesVersion: number): void {
  beforeEach(() => createGroup(rulesVersion));

  const endings: Record<string, () => unknown> = {
    'a release': () => a.release('k'),
    'a closed session': () => a.close(),
    'an expired session with a shorter lock delay': () => group.expire(a),
    'a shorter hold_ms': () => {},
  };
  for (const [ending, end] of Object.entries(endings))
    it(`outlasts ${ending}`, () => {
      a.acquire('k', { minHold, hold: 2000, delay: 100 });
      group.wait(1000);
      end();
      group.wait(1000);
      expect(group.findLock('k')?.holders).to.deep.equal([]);
      expectFreeAfter(3000);
    });

  it('does not shorten a longer lock delay', () => {
    a.acquire('k', { minHold, delay: 6000 });
    group.expire(a);
    expect(b.acquire('k').message).to.contain('(lock delay)');
    expectFreeAfter(6000);
  });

  it('has no effect on a longer hold', () => {
    a.acquire('k', { minHold });
    group.wait(minHold);
    a.release('k');
    expect(group.resourceUsage()).to.deep.equal({});
  });

  it('blocks each lock of a request, also for the former holder, and leaves no row', () => {
    a.acquire('k', 'l', { minHold });
    for (const lock of ['k', 'l']) a.release(lock);
    expect([a.acquire('k').status, a.acquire('l:s').status]).to.deep.equal(['WOULD_BLOCK', 'WOULD_BLOCK']);
    group.wait(minHold);
    expect(group.resourceUsage()).to.deep.equal({});
  });

  it('does not keep the fencing token valid', () => {
    const { token } = a.acquire('k', { minHold });
    a.release('k');
    expect(group.replica.query('lock.fence', ['k', token])).to.deep.equal([false, token + 1]);
  });

  it('is named in rejections and timeouts, which report no lost holder', () => {
    a.acquire('k', { minHold, delay: 100 });
    a.close();
    const waiter = b.acquire('k', { wait: 1000 });
    group.wait(1000);
    const message = 'k is unavailable for another 4000 ms (minimum hold), because it was acquired recently';
    expect(waiter.message).to.equal(`${message}; timed out after 1000 ms`);
    expect(c.acquire('k')).to.deep.include({ message, status: 'WOULD_BLOCK' });
  });

  it('counts from the grant of a request that waited', () => {
    b.acquire('k', { hold: 3000 });
    a.acquire('k', { minHold, wait: 9000 });
    group.wait(3000);
    a.release('k');
    expectFreeAfter(minHold);
  });

  it('is extended but never shortened by a reentrant acquisition', () => {
    a.acquire('k', { minHold });
    group.wait(1000);
    a.acquire('k', { minHold });
    a.acquire('k', { minHold: 1 });
    a.release('k');
    expectFreeAfter(minHold);
  });

  it('blocks only the modes that conflict with the last mode of its hold', () => {
    a.acquire('k:s', { minHold });
    a.convert('k:x');
    a.convert('k:u');
    a.release('k');
    expect([b.acquire('k:u').status, b.acquire('k:s').status]).to.deep.equal([
      'WOULD_BLOCK',
      [['k', LOCK_MODES.s, group.replica.index]],
    ]);
    expect(b.convert('k:x').status).to.equal('WOULD_BLOCK');
    b.release('k');
    expectFreeAfter(minHold);
  });

  it('is dropped if the grant is released as unused', () => {
    a.acquire('k', { minHold });
    a.release('k', { unused: true });
    expectFree();
  });

  it('is kept if only a reentrant grant is unused', () => {
    a.acquire('k', { minHold });
    a.acquire('k', { minHold });
    a.release('k', { count: 1 });
    a.release('k', { unused: true });
    expectFreeAfter(minHold);
  });

  for (const when of ['before', 'after'])
    for (const after_ms of [0, 500])
      it(`ends ${after_ms} ms after a revocation ${when} the release`, () => {
        a.acquire('k', { minHold });
        if (when === 'after') a.release('k');
        b.revoke('k', after_ms);
        if (after_ms === 0) return void expectFree();
        if (when === 'before') a.acquire('k', { minHold });
        a.release('k');
        expectFreeAfter(after_ms);
      });

  it('outlasts the TTL of a lease, and is not extended by a repeated request', () => {
    lease(a);
    group.wait(500);
    lease(b);
    expectFreeAfter(minHold - 500);
  });

  it('outlasts the release of a lease, unless the lease is unused', () => {
    a.run('lease.release', ['k', 'id', lease(a)[0], true]);
    a.run('lease.release', ['k', 'id', lease(a)[0]]);
    expectFreeAfter(minHold);
  });

  it('does not begin if a gateway dies before it turns its grant into a lease', () => {
    b.acquire('k');
    lease(a, 1000);
    b.release('k');
    group.expire(a);
    expectFree();
  });
}

describe('the minimum hold of a lock', () => testMinHolds(NEWEST_ENTRY_VERSION));

describe('the minimum hold of a lock under the rules of 0.9.0', () => {
  testMinHolds(RULES_V9);

  it('does not elapse during an outage', () => {
    a.acquire('k', { minHold });
    group.addDowntime(minHold);
    a.release('k');
    group.addDowntime(minHold);
    expectFreeAfter(minHold);
  });

  it('stays on cluster time after the rules switch if its hold has already ended', () => {
    a.acquire('k', { minHold });
    a.release('k');
    group.replica.version = NEWEST_ENTRY_VERSION;
    group.addDowntime(minHold);
    expectFreeAfter(minHold);
  });

  it('moves to the wall-clock timeline if its hold ends after the rules switch', () => {
    a.acquire('k', { minHold });
    group.wait(1000);
    group.replica.version = NEWEST_ENTRY_VERSION;
    a.acquire('k', { minHold: 1 });
    a.release('k');
    group.addDowntime(1000);
    expectFreeAfter(3000);
  });
});

describe('the minimum hold of a lock during an outage', () => {
  beforeEach(() => createGroup(NEWEST_ENTRY_VERSION));

  const delayLeft = () => (group.replica.query('lock.find', ['k']) as unknown[]).at(-1);

  const endings: Record<string, () => unknown> = {
    'a release': () => a.release('k'),
    'a closed session': () => a.close(),
    'an expired session': () => group.expire(a),
    'the end of hold_ms': () => group.wait(1),
  };
  for (const [ending, end] of Object.entries(endings))
    for (const when of ['before', 'after'])
      it(`elapses ${when} ${ending}`, () => {
        a.acquire('k', { minHold, hold: 1000 });
        group.wait(999);
        if (when === 'before') group.addDowntime(2000);
        end();
        if (when === 'after') group.addDowntime(2000);
        expectFreeAfter(minHold - 2000 - group.replica.time);
      });

  it('elapses while a lease is held', () => {
    lease(a);
    group.addDowntime(2000);
    expectFreeAfter(3000);
  });

  it('does not end the hold', () => {
    a.acquire('k', { minHold, hold: 1000 });
    group.addDowntime(2 * minHold);
    expectFreeAfter(1000);
  });

  it('does not shorten a lock delay, which is then named as the cause', () => {
    a.acquire('k', { minHold, delay: 1000 });
    group.expire(a);
    group.addDowntime(minHold - 500);
    expect(b.acquire('k').message).to.contain('another 1000 ms (lock delay)');
    group.addDowntime(minHold);
    expectFreeAfter(1000);
  });

  it('admits shared holders after the lock delay of a shared holder', () => {
    a.acquire('k:s', { minHold, delay: 1000 });
    group.expire(a);
    const reader = b.acquire('k:s', { wait: minHold, hold: 1 });
    group.wait(1000);
    expect(reader.token).to.equal(group.replica.index);
    expectFreeAfter(4000);
  });

  it('lasts until the latest end of several shared holders', () => {
    a.acquire('k:s', { minHold });
    b.acquire('k:s', { minHold: 2000 });
    for (const session of [a, b]) session.release('k');
    group.addDowntime(3000);
    expectFreeAfter(2000);
  });

  it('grants a waiter in the entry that logs the downtime', () => {
    a.acquire('k', { minHold });
    a.release('k');
    const waiter = b.acquire('k', { wait: 1000 });
    group.addDowntime(minHold);
    expect(waiter.token).to.equal(group.replica.index);
  });

  it('has a deadline and a reported remainder that exclude the downtime', () => {
    a.acquire('k', { minHold });
    a.release('k');
    group.addDowntime(2000);
    expect([group.coordination.machine.deadline(), delayLeft()]).to.deep.equal([3000, 3000]);
    expect(b.acquire('k').details).to.include({ delay_left_ms: 3000 });
  });

  for (const jump of [-60_000, 60_000])
    it(`ignores a reset of the clocks by ${jump} ms`, () => {
      a.acquire('k', { minHold });
      a.release('k');
      group.addDowntime(jump, true);
      expectFreeAfter(minHold);
    });
});

describe('the rows of a minimum hold', () => {
  it('keep an end on the wall-clock timeline beside one in cluster time', () => {
    const rows = [
      [LOCK_ROW, 'k', [7, 0, 0, 20, 1]],
      [LOCK_ROW, 'k', [7, 9, 3, 20, 1]],
      [HOLD_ROW, [1, 1, 'k'], [3, 1, 5, 0, false, 0, '', 0, 9, true, 20]],
    ] as const;
    for (const [codec, key, row] of rows)
      expect(codec.pack(codec.unpack(row, key as never) as never)).to.deep.equal(row);
  });

  it('are longer only if they have a minimum hold', () => {
    const rows = [
      [LOCK_ROW, 'k', [7, 9], [3]],
      [HOLD_ROW, [1, 1, 'k'], [3, 1, 5, 0, false, 0, ''], [0, 9, true]],
      [REQUEST_ROW, [1, 1], [1, 7, 5, 9, false, [], 0, 0, ''], ['', 9]],
    ] as const;
    for (const [codec, key, released, added] of rows)
      for (const row of [released, [...released, ...added]])
        expect(codec.pack(codec.unpack(row, key as never) as never)).to.deep.equal(row);
  });
});

/** Tests leases, which are lock holds without a session, and the revocation of leases and lock delays. */

import { expect } from 'chai';
import { RULES_V6, RULES_V10 } from '../../../../../node/engine/rules.js';
import { LEASE_ACQUIRE_PARAMS, LOCK_MODES } from '../../../../../protocol/schema/services/locks.js';
import {
  type CommandHandle,
  createThreeSessions,
  LockGroup,
  type LockSession,
} from '../../../../support/services/lock-fixture.js';

/** A TTL of 1,000 ms on a clock that is 5 % slow, as measured by a clock that is 5 % fast and rounds down. */
const HELD_MS = 1107;

type Fields = Partial<Parameters<typeof LEASE_ACQUIRE_PARAMS.toTuple>[0]>;

function lease(session: LockSession, fields: Fields = {}): CommandHandle {
  const defaults = { lock: 'k', id: 'first', owner: 1, mode: LOCK_MODES.x, ttl_ms: 1000 };
  return session.run('lease.acquire', LEASE_ACQUIRE_PARAMS.toTuple({ ...defaults, ...fields }));
}

const numberOf = ({ status }: CommandHandle) => (status as number[])[0] as number;
const renew = (session: LockSession, granted: CommandHandle, id = 'first') =>
  session.run('lease.renew', ['k', id, numberOf(granted)]);
const release = (session: LockSession, granted: CommandHandle) =>
  session.run('lease.release', ['k', 'first', numberOf(granted)]);

describe('lock leases', () => {
  let { group, a, b, c } = createThreeSessions();

  beforeEach(() => {
    ({ group, a, b, c } = createThreeSessions());
  });

  const holders = (): string[] => group.findLock('k')?.holders ?? [];

  it('outlives its session, and is renewed and released by other sessions', () => {
    const granted = lease(a);
    group.expire(a);
    expect(holders()).to.deep.equal([`0/${numberOf(granted)} x`]);
    expect(c.acquire('k').message).to.equal('k is held by a lease in exclusive mode');
    expect(renew(b, granted).status).to.deep.equal(granted.status);
    expect(release(c, granted).status).to.equal(null);
    expect(group.resourceUsage()).to.deep.equal({});
  });

  it('ends after its TTL and the allowance for clock drift, counted from the last renewal', () => {
    const granted = lease(a);
    group.wait(900);
    renew(b, granted);
    const waiter = c.acquire('k', { wait: 5000 });
    group.wait(HELD_MS - 1);
    expect(waiter.status).to.equal('PENDING');
    group.wait(1);
    expect(holders()).to.deep.equal([`${c.session}/1 x`]);
    expect(renew(b, granted).status).to.equal('NOT_HOLDER');
    expect(group.resourceUsage()).to.not.have.any.keys('lock_news', 'lock_user_leases');
  });

  it('begins after a wait only if the command is repeated, and keeps the token of the grant', () => {
    b.acquire('k');
    const wait = lease(a, { wait_ms: 5000 });
    b.release('k');
    const { token } = group.findLock('k') ?? {};
    expect([wait.status, holders()]).to.deep.equal([null, [`${a.session}/1 x`]]);
    expect(lease(a).status).to.deep.equal([group.replica.index, token, 1000]);
    expect(holders()).to.deep.equal([`0/${group.replica.index} x`]);
  });

  it('frees a lock with the session of a waiter that never repeats its command', () => {
    b.acquire('k');
    lease(a, { wait_ms: 5000, ttl_ms: 3_600_000 });
    b.release('k');
    group.expire(a);
    expect(group.findLock('k')).to.equal(null);
  });

  it('returns and restarts the same lease for a retry with the same id', () => {
    const granted = lease(a);
    group.wait(900);
    expect(lease(b, { ttl_ms: 100 }).status).to.deep.equal(granted.status);
    group.wait(HELD_MS - 1);
    expect(holders()).to.have.lengthOf(1);
  });

  for (const mode of ['x', 's'] as const)
    it(`gives one lease in mode ${mode} to a request and its retry that both wait`, () => {
      c.acquire('k');
      const fields = { wait_ms: 5000, mode: LOCK_MODES[mode] };
      const waits = [lease(a, fields), lease(b, fields)];
      c.release('k');
      const granted = lease(a, fields);
      expect(waits.map(({ status }) => status)).to.deep.equal([null, null]);
      expect(lease(b, fields).status).to.deep.equal(granted.status);
      expect(group.findLock('k')).to.deep.include({ holders: [`0/${numberOf(granted)} ${mode}`], queue: [] });
    });

  it('rejects an id that is in use for another mode or lock', () => {
    lease(a, { mode: LOCK_MODES.s });
    expect([lease(b).status, lease(b, { lock: 'other', mode: LOCK_MODES.s }).status]).to.deep.equal([
      'INVALID',
      'INVALID',
    ]);
  });

  it('does not let the holder of an ended lease renew or release a later lease with the same id', () => {
    const ended = lease(a);
    group.wait(HELD_MS);
    lease(b);
    expect([renew(a, ended).status, release(a, ended).status]).to.deep.equal(['NOT_HOLDER', 'NOT_HOLDER']);
  });

  it('belongs to one user, even if another user knows its id', () => {
    const granted = lease(a);
    b.principal = 'bert';
    expect([renew(b, granted), release(b, granted), lease(b)].map(({ status }) => status)).to.deep.equal([
      'NOT_HOLDER',
      'NOT_HOLDER',
      'WOULD_BLOCK',
    ]);
  });

  it('limits the leases of each user, and the waits with one id', () => {
    const limited = new LockGroup({ user_leases_max: 1, lease_waits_max: 1 });
    const [first, second] = [limited.openSession(), limited.openSession()];
    second.principal = 'bert';
    lease(first);
    expect(lease(first, { id: 'second', lock: 'other' }).status).to.equal('LOCK_LIMIT');
    const waits = [1, 2].map((owner) => lease(second, { owner, wait_ms: 5000 }).status);
    expect(waits).to.deep.equal(['PENDING', 'WAIT_LIMIT']);
  });

  describe('revocation', () => {
    it('ends a lease immediately', () => {
      const granted = lease(a, { ttl_ms: 3_600_000 });
      b.revoke('k');
      expect([renew(a, granted).status, group.findLock('k')]).to.deep.equal(['NOT_HOLDER', null]);
    });

    it('permits only the renewals that end within the grace period', () => {
      const granted = lease(a);
      b.revoke('k', 1000 + HELD_MS);
      group.wait(1000);
      expect(renew(a, granted).status).to.deep.equal(granted.status);
      group.wait(1);
      expect(renew(a, granted).details).to.include({ left_ms: HELD_MS - 1 });
      group.wait(HELD_MS - 1);
      expect(holders()).to.deep.equal([]);
    });

    it('does not turn a grant that is being revoked into a lease', () => {
      b.acquire('k');
      lease(a, { wait_ms: 5000 });
      b.release('k');
      c.revoke('k', 10);
      expect([lease(a).status, holders()]).to.deep.equal([null, []]);
    });

    it('rejects a renewal while a revocation of many holders has not reached the lease', () => {
      const busy = new LockGroup({}, { work_rows_max: 4 });
      const session = busy.openSession();
      const leases = Array.from({ length: 40 }, (_, i) => lease(session, { id: `${i}`, mode: LOCK_MODES.s }));
      session.revoke('k', 500);
      expect(renew(session, leases[39] as CommandHandle, '39').message).to.contain('is being revoked');
    });

    function expectBlockedFor(ms: number): void {
      group.wait(ms - 1);
      expect(c.acquire('k').status).to.equal('WOULD_BLOCK');
      group.wait(1);
      expect(group.findLock('k')).to.equal(null);
    }

    for (const after of [0, 500])
      it(`starts the holder's lock delay after a grace period of ${after} ms`, () => {
        a.acquire('k', { delay: 700 });
        b.revoke('k', after);
        if (after > 0) group.wait(after);
        expectBlockedFor(700);
      });

    it('leaves a lock delay that has begun', () => {
      a.acquire('k', { delay: 700 });
      b.revoke('k');
      b.revoke('k');
      expectBlockedFor(700);
    });

    it('starts no lock delay if the holder releases the lock within the grace period', () => {
      a.acquire('k', { delay: 700 });
      b.revoke('k', 500);
      a.release('k');
      expect(group.findLock('k')).to.equal(null);
    });

    it('keeps the lock delay until the end of an earlier grace period with `ignore_delay`', () => {
      a.acquire('k', { delay: 700 });
      b.revoke('k', 500, { ignoreDelay: true });
      b.revoke('k');
      expectBlockedFor(500);
    });

    for (const ignoreDelay of [false, true])
      it(`applies \`ignore_delay\` = ${ignoreDelay} to the holders that only later entries reach`, () => {
        const busy = new LockGroup({}, { work_rows_max: 4 });
        const session = busy.openSession();
        for (let owner = 1; owner <= 40; owner++) session.acquire('k:s', { owner, delay: owner < 40 ? 0 : 3_600_000 });
        session.revoke('k', 0, { ignoreDelay });
        for (let i = 0; i < 100; i++) busy.wait(1);
        expect(busy.findLock('k')?.holders).to.deep.equal(ignoreDelay ? undefined : []);
      });

    for (const holder of ['alive', 'expired'])
      it(`grants the lock to its waiter with \`ignore_delay\`, if the holder with the lock delay is ${holder}`, () => {
        a.acquire('k', { delay: 3_600_000 });
        if (holder === 'expired') group.expire(a);
        c.acquire('k', { wait: 5000 });
        b.revoke('k', 0, { ignoreDelay: true });
        expect(holders()).to.deep.equal([`${c.session}/1 x`]);
      });

    it('ends a lock delay in a log of release 0.10.0', () => {
      const old = createThreeSessions(RULES_V10);
      old.a.acquire('k', { delay: 3_600_000 });
      old.b.revoke('k');
      expect(old.group.findLock('k')).to.equal(null);
    });

    it('leaves a lock delay in a log of release 0.5.0', () => {
      const old = createThreeSessions(RULES_V6);
      old.a.acquire('k', { delay: 3_600_000 });
      old.group.expire(old.a);
      old.b.revoke('k');
      expect(old.c.acquire('k').status).to.equal('WOULD_BLOCK');
    });

    for (const order of ['before', 'after'])
      it(`ends a lock delay with the grace period of \`ignore_delay\` if the holder's session ends ${order} the revocation`, () => {
        a.acquire('k', { delay: 3_600_000, hold: 400 });
        if (order === 'before') group.expire(a);
        b.revoke('k', 500, { ignoreDelay: true });
        if (order === 'after') group.expire(a);
        expectBlockedFor(500);
      });
  });
});

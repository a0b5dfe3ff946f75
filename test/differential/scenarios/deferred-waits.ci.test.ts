/** Tests the commands that arrive while the work budget has left waits or holds to later log entries. */
import { expect } from 'chai';
import { EXCLUSIVE, type Mode, SHARED } from '../../../node/services/locks/modes.js';
import { TAKE_MODE } from '../../../protocol/schema/services/cache.js';
import { KEPT_RIGHTS } from '../../support/services/crowd-scenarios.js';
import { RestartingGroup } from '../restarting-group.js';

const CROWD = 40;
const WAIT_MS = 1000;
const VALUE = Buffer.of(1);

describe('deferred work on waits and holds', () => {
  let group: RestartingGroup;
  let first: number;
  let second: number;

  function start(name: 'c' | 's0'): void {
    group = new RestartingGroup(name, 5, 8);
    [first, second] = [group.openSession(), group.openSession()];
  }

  const acquire = (session: number, lock: string, mode: Mode = EXCLUSIVE, owner = 1, wait_ms = WAIT_MS, fence = '') =>
    group.run(session, 'lock.acquire', [owner, [[lock, mode]], wait_ms, 0, 0, 0, ''], '', fence);
  const release = (session: number, lock: string) => group.run(session, 'lock.release', [1, lock, 0, 0]);
  const servedSessions = () => group.responses.flatMap(([id, response]) => (typeof response === 'string' ? [] : id));
  const countErrors = (code: string) => group.responses.filter(([, response]) => response === code).length;

  afterEach(() => group.compare());

  const ownKey = {
    name: 's0',
    block: () => group.run(first, 'line.take', [TAKE_MODE.X, 0], '{k}'),
    free: () => group.endSessions([first]),
  } as const;
  const RESOURCES = {
    lock: {
      name: 'c',
      block: () => acquire(first, 'k'),
      wait: (session: number, i: number, fence: string) => acquire(session, 'k', EXCLUSIVE, i, WAIT_MS, fence),
      free: () => release(first, 'k'),
    },
    semaphore: {
      name: 'c',
      block: () => [group.run(first, 'sem.set', ['s', 1]), group.run(first, 'sem.acquire', [1, 's', 1, 0])],
      wait: (session: number, i: number, fence: string) =>
        group.run(session, 'sem.acquire', [i, 's', 1, WAIT_MS], '', fence),
      free: () => group.run(first, 'sem.release', [1, 's', 1]),
    },
    key: {
      ...ownKey,
      wait: (session: number, _: number, fence: string) =>
        group.run(session, 'line.write', [VALUE, 0, ['version', 0]], '{k}', fence),
    },
    transaction: {
      ...ownKey,
      wait: (session: number, _: number, fence: string) =>
        group.run(
          session,
          'transaction.commit',
          [[['{k}', ['version', 0]]], [['{k}', VALUE, 0]], [], []],
          '{k}',
          fence,
        ),
    },
    message: {
      name: 's0',
      block() {},
      wait: (session: number, _: number, fence: string) => group.run(session, 'queue.dequeue', [WAIT_MS], 'q', fence),
      free: () => group.run(first, 'queue.add', [[[VALUE, []]]], 'q'),
    },
  } as const;
  const END_WAITS: Record<string, (sessions: number[]) => unknown> = {
    ended: (sessions) => group.endSessions(sessions),
    revoked: (sessions) => group.revokePermissions(sessions, KEPT_RIGHTS),
    superseded: () => group.run(first, 'lane.confirm', [[]], '', 'kept:9001'),
  };

  for (const [resource, { name, block, wait, free }] of Object.entries(RESOURCES))
    for (const [state, endWaits] of Object.entries(END_WAITS))
      it(`serves only the waiter behind the ${state} waiters for a ${resource}`, () => {
        start(name);
        block();
        const sessions = group.addWaiters(CROWD, (session, i) => wait(session, i, 'kept:9000'), CROWD / 2);
        wait(second, 1, '');
        endWaits(sessions);
        expect(group.machine.hasUnfinishedCleanup).to.equal(true);
        free();
        group.pass(0);
        expect(servedSessions()).to.deep.equal([second]);
      });

  it('grants a lock in order of arrival, also to requests that arrive in between', () => {
    start('c');
    acquire(first, 'k');
    const readers = group.addWaiters(CROWD, (session) => acquire(session, 'k', SHARED), 1);
    release(first, 'k');
    expect([acquire(second, 'k'), acquire(first, 'k', SHARED)]).to.deep.equal(['PENDING', 'PENDING']);
    for (const session of [...readers, second]) release(session, 'k');
    group.pass(0);
    expect(servedSessions()).to.deep.equal([...readers, second, first]);
  });

  for (const [state, endWaits] of Object.entries({ ...END_WAITS, 'timed out': (_: number[]) => group.skip(WAIT_MS) }))
    for (const isReal of [false, true])
      it(
        isReal ? `breaks a deadlock that forms beside ${state} waits` : `finds no deadlock through ${state} waits`,
        () => {
          start('c');
          acquire(first, 'a');
          acquire(first, 'other', EXCLUSIVE, 2);
          const [crowded = 0] = group.addWaiters(CROWD, (id, i) =>
            acquire(id, 'other', SHARED, 2 + i, WAIT_MS, 'kept:9000'),
          );
          const partner = isReal ? second : crowded;
          acquire(partner, 'b');
          acquire(partner, 'a', EXCLUSIVE, 1, isReal ? 2 * WAIT_MS : WAIT_MS, isReal ? '' : 'kept:9000');
          endWaits([crowded]);
          expect(acquire(first, 'b')).to.equal('PENDING');
          group.pass(0);
          expect(countErrors('DEADLOCK')).to.equal(Number(isReal));
        },
      );

  it('keeps the waits and holds that the remaining permissions allow', () => {
    start('c');
    acquire(first, 'kept');
    for (let i = 0; i < CROWD; i++) for (const lock of [`a${i}`, `kept${i}`, 'kept']) acquire(second, lock, SHARED, i);
    group.revokePermissions([second], KEPT_RIGHTS);
    release(first, 'kept');
    group.pass(0);
    expect([servedSessions().length, group.machine.resourceUsage().lock_holds?.held]).to.deep.equal([CROWD, 2 * CROWD]);
  });

  it('grants a lock that is being revoked only after its last holder has lost it', () => {
    start('c');
    for (let i = 0; i < CROWD; i++) acquire(first, 'k', SHARED, i);
    group.run(second, 'lock.revoke', ['k', 0]);
    expect(acquire(second, 'k', SHARED)).to.equal('PENDING');
    group.pass(0);
    expect([servedSessions(), group.machine.resourceUsage().lock_holds?.held]).to.deep.equal([[second], 1]);
  });

  it('releases the lock of a small session before the holds of a large session that ended earlier', () => {
    start('c');
    for (let i = 0; i < CROWD; i++) acquire(first, `k${i}`);
    acquire(second, 'k');
    const waiters = group.addWaiters(1, (session) => acquire(session, 'k'));
    for (const session of [first, second]) group.endSessions([session]);
    expect([servedSessions(), group.machine.hasUnfinishedCleanup]).to.deep.equal([waiters, true]);
  });

  it('requeues the unconfirmed messages of an ended session, and no longer returns them to a retry', () => {
    start('s0');
    const [taker = 0] = group.addWaiters(CROWD, (session) => group.run(session, 'queue.take', [WAIT_MS], 'q'));
    for (let i = 0; i < CROWD; i++) RESOURCES.message.free();
    group.endSessions([taker]);
    expect(group.machine.cachedResponse(taker, CROWD)).to.equal(undefined);
    group.pass(0);
    for (let i = 0; i < CROWD; i++) expect(group.run(second, 'queue.dequeue', [0], 'q')).to.be.an('array');
  });
});

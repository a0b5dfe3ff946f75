/** Tests that the work for one waiter or holder of a lock does not grow with the number of the others. */
import { expect } from 'chai';
import { deleteHold, holdOfOwner, type LockHolds, withHold } from '../../../../../node/services/locks/holds.js';
import { ClusterLockService } from '../../../../../node/services/locks/locks.js';
import { type HoldRecord, newOwner } from '../../../../../node/services/locks/model.js';
import { EXCLUSIVE, SHARED } from '../../../../../node/services/locks/modes.js';
import type { ArgumentOf } from '../../../../../protocol/schema/operations.js';
import { CrowdedGroup } from '../../../../support/services/crowded-group.js';
import { stub } from '../../../../support/stub.js';

const WAITERS = 200;

describe('the holds of a lock with thousands of shared holders', () => {
  const holdOf = (number: number) => stub<HoldRecord>({ owner: newOwner(1 + (number % 3), number, 0) });
  const records = Array.from({ length: 2000 }, (_, i) => holdOf(i));
  const sorted = [0, 1, 2].flatMap((rest) => records.filter(({ owner }) => owner.number % 3 === rest));
  const numbersOf = (holds: Iterable<HoldRecord>) => [...holds].map(({ owner }) => owner.number);

  it('are not kept in one array, which each change would shift', () => {
    expect(Array.isArray(records.reduce<LockHolds<HoldRecord>>(withHold, []))).to.equal(false);
  });

  it('stay sorted by session and owner number while holds are added and deleted', () => {
    const holds = records.reduce<LockHolds<HoldRecord>>(withHold, []);
    const [first, second] = sorted as [HoldRecord, HoldRecord];
    deleteHold(holds, first);
    expect(numbersOf(holds)).to.deep.equal(numbersOf(sorted.slice(1)));
    expect(numbersOf(holds.slice(700, 703))).to.deep.equal(numbersOf(sorted.slice(701, 704)));
    expect([holds.length, holdOfOwner(holds, first.owner)]).to.deep.equal([1999, undefined]);
    expect(holdOfOwner(holds, second.owner) === second).to.equal(true);
  });
});

describe('requests that share a free lock and wait for a held one', () => {
  for (const ending of ['timeout', 'cancellation', 'handover'])
    it(`are not examined again after each ${ending}`, () => {
      const group = new CrowdedGroup('c');
      const acquire = (session: number, locks: ArgumentOf<'lock.acquire'>[1]) =>
        group.run(session, 'lock.acquire', [1, locks, 1000, 0, 0, 0, '']);
      const holder = group.openSession();
      acquire(holder, [['row', EXCLUSIVE]]);
      const locks: ArgumentOf<'lock.acquire'>[1] = [
        ['table', SHARED],
        ['row', EXCLUSIVE],
      ];
      const sessions = group.addWaiters(WAITERS, (session) => acquire(session, locks), 1);
      if (ending === 'timeout') group.pass(1000);
      else if (ending === 'cancellation') group.cancelAll(sessions);
      else for (const session of [holder, ...sessions]) group.endSessions([session]);
      const service = group.machine.service(ClusterLockService);
      expect(service?.resourceUsage().lock_waiters?.held).to.equal(0);
      expect(service?.counts.grantChecks).to.be.at.most(WAITERS);
    });
});

/** Tests that the same log entries give every replica the same lock and semaphore state, even after a restore. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { Tables } from '../../../../../node/engine/tables/tables.js';
import { createCoordinationMachine } from '../../../../../node/state-machine/create-machines.js';
import { anyLockSteps, lockEntries } from '../../../../support/services/lock-entries.js';
import { LockGroup } from '../../../../support/services/lock-fixture.js';
import { rebuildingTable } from '../../../../support/services/rebuilding-table.js';
import { loadRows, rowsOf } from '../../../../support/services/strict-tables.js';
import { positionAt, startMachine } from '../../../../support/services/test-replica.js';

describe('replica determinism of locks and semaphores', () => {
  it('produces the same outcomes, state and deadline on every replica', async () => {
    await fc.assert(
      fc.property(anyLockSteps, fc.nat(120), (list, restart) => {
        const reference = createCoordinationMachine();
        const shuffled = createCoordinationMachine(new Tables(rebuildingTable));
        let tables = new Tables();
        let restarted = createCoordinationMachine(tables);
        for (const { machine } of [reference, shuffled, restarted]) startMachine(machine);
        let time = 0;
        lockEntries(list).forEach(([entry, ms], i) => {
          if (i === restart) {
            const rows = rowsOf(tables);
            tables = new Tables();
            restarted = createCoordinationMachine(tables);
            loadRows(rows, tables);
            restarted.machine.onRestored(time);
          }
          time += ms;
          const at = positionAt(i + 1, time);
          const applied = reference.machine.applyEntry(entry, at);
          expect(shuffled.machine.applyEntry(entry, at)).to.deep.equal(applied);
          expect(restarted.machine.applyEntry(entry, at)).to.deep.equal(applied);
          expect(restarted.locks.lowestHeldToken(at.index)).to.equal(reference.locks.lowestHeldToken(at.index));
        });
        for (const other of [shuffled, restarted]) {
          expect(other.machine.fingerprint()).to.equal(reference.machine.fingerprint());
          expect(other.machine.deadline()).to.equal(reference.machine.deadline());
          expect(other.machine.resourceUsage()).to.deep.equal(reference.machine.resourceUsage());
        }
      }),
      { numRuns: 250 },
    );
  });

  it('changes the state fingerprint with every change to a lock', () => {
    const group = new LockGroup();
    const [a, b] = [group.openSession(), group.openSession()];
    const seen = new Set<string>();
    const expectNewFingerprint = (): void => {
      const fingerprint = group.coordination.machine.fingerprint();
      expect(seen.has(fingerprint)).to.equal(false);
      seen.add(fingerprint);
    };
    for (const action of [
      () => a.acquire('k:s'),
      () => a.acquire('k:s'),
      () => b.acquire('k:s', { note: 'x' }),
      () => a.convert('k', { wait: 100 }),
      () => b.release('k'),
      () => b.acquire('k', { wait: 100, delay: 5 }),
      () => a.revoke('k', 50),
      () => group.wait(50),
      () => group.expire(b),
      () => group.wait(5),
    ]) {
      action();
      expectNewFingerprint();
    }
  });
});

/** Tests that the same entries, valid or malformed, bring all replicas to the same state. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { encodeSweepEntry } from '../../../../node/engine/log-entries.js';
import { Tables } from '../../../../node/engine/tables/tables.js';
import { createCoordinationMachine, createShardMachine } from '../../../../node/state-machine/create-machines.js';
import type { GroupMachine } from '../../../../node/state-machine/group-machine.js';
import { anyEntry, openSessionEntry } from '../../../support/services/entry-arbitraries.js';
import { rebuildingTable } from '../../../support/services/rebuilding-table.js';
import { loadRows, rowsOf } from '../../../support/services/strict-tables.js';
import { encodedValue, positionAt, startMachine, TestReplica } from '../../../support/services/test-replica.js';

const SESSION_A = 11;
const SESSION_B = 12;

const createShard = () => new TestReplica(createShardMachine('s0'));

describe('determinism of replicas', () => {
  const machineOf = (group: 'c' | 's0', tables: Tables): GroupMachine =>
    group === 'c' ? createCoordinationMachine(tables).machine : createShardMachine('s0', tables);

  for (const group of ['c', 's0'] as const) {
    it(`reaches the same state in Raft group ${group} from the same entries, despite restarts or rebuilt tables`, async () => {
      await fc.assert(
        fc.property(
          fc.array(fc.tuple(anyEntry(group), fc.constantFrom(0, 0, 0, 3)), { maxLength: 120, size: 'max' }),
          fc.nat(120),
          (list, restartAt) => {
            const plain = machineOf(group, new Tables());
            const rebuilt = machineOf(group, new Tables(rebuildingTable));
            let tables = new Tables();
            let restarted = machineOf(group, tables);
            for (const machine of [plain, rebuilt, restarted]) startMachine(machine);
            let time = 0;
            // In group `c`, the sessions that the entries refer to are opened first. A session's ID is the index of its
            // entry.
            const opened = [1, 2, 3, 4, 5].map((): [Buffer, number] => [openSessionEntry('cli-1', 10_000), 0]);
            [...opened, ...list].forEach(([entry, ms], i) => {
              if (i === restartAt) {
                const rows = rowsOf(tables);
                tables = new Tables();
                restarted = machineOf(group, tables);
                loadRows(rows, tables);
                restarted.onRestored(time);
              }
              time += ms;
              const at = positionAt(i + 1, time);
              const applied = plain.applyEntry(entry, at);
              expect(rebuilt.applyEntry(entry, at)).to.deep.equal(applied);
              expect(restarted.applyEntry(entry, at)).to.deep.equal(applied);
            });
            expect(rebuilt.fingerprint()).to.equal(plain.fingerprint());
            expect(restarted.fingerprint()).to.equal(plain.fingerprint());
            expect(restarted.deadline()).to.equal(plain.deadline());
          },
        ),
        { numRuns: 120 },
      );
    });
  }

  it('produces a different fingerprint for each different state', () => {
    const seen = new Set<string>();
    const s0 = createShard();
    const expectNewFingerprint = (): void => {
      const fingerprint = s0.machine.fingerprint();
      expect(seen.has(fingerprint)).to.equal(false);
      seen.add(fingerprint);
    };
    expectNewFingerprint();
    s0.run(SESSION_A, 1, 'queue.enqueue', [encodedValue('x')]);
    expectNewFingerprint();
    s0.run(SESSION_B, 1, 'queue.dequeue', [0]);
    expectNewFingerprint();
    s0.run(SESSION_B, 2, 'queue.dequeue', [10]);
    expectNewFingerprint();
    s0.advance(10);
    expectNewFingerprint();
    s0.run(SESSION_B, 3, 'lane.confirm', [[2]]);
    expectNewFingerprint();
    s0.apply(encodeSweepEntry(50, []));
    expectNewFingerprint();
    s0.apply(encodeSweepEntry(50, [SESSION_A]));
    expectNewFingerprint();
  });
});

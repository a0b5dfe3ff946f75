/** A generated argument rarely names a lease that exists, so this test acquires and renews leases between steps. */
import { expect } from 'chai';
import { RULES_V9, RULES_V10, RULES_V11 } from '../../../node/engine/rules.js';
import { NEWEST_ENTRY_VERSION } from '../../../node/raft/entry-batch.js';
import { decode } from '../../../protocol/encoding/codec.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../../protocol/schema/operations.js';
import { LEASE_ACQUIRE_PARAMS, LOCK_MODES, LOCK_SERVICE } from '../../../protocol/schema/services/locks.js';
import { declarationOf } from '../clients.js';
import { RandomChoices } from '../random-choices.js';
import { ReplicaPair } from '../replica-pair.js';
import { ALL_OPERATIONS } from '../run.js';
import { DifferentialWorkload } from '../workload.js';

describe('a replica that is rebuilt while leases are held, awaited and revoked', () => {
  function compareReplicas(
    rulesVersion: number,
    minHolds_ms: readonly [number, ...number[]],
    laterRules = rulesVersion,
  ): void {
    const [pair, random] = [new ReplicaPair('c', {}), new RandomChoices(1)];
    const workload = new DifferentialWorkload(random, pair, {
      operations: ALL_OPERATIONS.filter(({ service }) => service === LOCK_SERVICE),
      ...{ names: ['a'], sessionCount: 3, boundaryChance: 0.1, unusualChance: 0.05, fenceChance: 0 },
      ...{
        contentionChance: 0,
        sessionEndChance: 0.05,
        clockStepChance: 0.5,
        restartChance: 0,
        clockSteps_ms: [1, 200],
      },
    });
    const counts = { result: 0, pending: 0, rejection: 0, renewed: 0 };
    const send = <N extends OperationName>(operation: N, argument: ArgumentOf<N>) => {
      const request = { declared: declarationOf(operation), session: workload.pickSession(), name: '', argument };
      const outcome = workload.clients.send(request, true);
      if (outcome !== undefined) counts[outcome.form]++;
      return outcome?.form === 'result' ? (decode(outcome.bytes) as ResultOf<N>) : undefined;
    };
    pair.rulesVersion = rulesVersion;
    workload.proposeHousekeeping('found');
    for (let round = 0; round < 200; round++) {
      if (round === 50) pair.rulesVersion = laterRules;
      if (laterRules >= RULES_V10 && random.chance(0.3)) workload.proposeHousekeeping('date');
      const mode = random.chance(0.5) ? LOCK_MODES.x : LOCK_MODES.s;
      const id = `${mode}.${random.below(2)}`;
      const [owner, wait_ms, min_hold_ms] = [100 + random.below(3), random.below(2) * 200, random.pick(minHolds_ms)];
      const lease = LEASE_ACQUIRE_PARAMS.toTuple({ lock: 'k', id, owner, mode, ttl_ms: 300, wait_ms, min_hold_ms });
      const [number = 0] = send('lease.acquire', lease) ?? [];
      if (min_hold_ms > 0) send('lock.acquire', [1, [['m', mode]], wait_ms, 100, 50, 0, '', min_hold_ms]);
      if (random.chance(0.3)) send('lock.revoke', ['k', random.below(3) * 300]);
      if (min_hold_ms > 0 && pair.rulesVersion >= RULES_V11 && round % 3 === 0)
        send('lock.revoke', ['m', round % 2 === 0 ? 0 : 40, round % 4 < 2]);
      pair.restartRebuiltReplica(random.chance(0.7));
      workload.step();
      if (send('lease.renew', ['k', id, number])) counts.renewed++;
      if (random.chance(0.5)) send('lease.release', ['k', id, number]);
      pair.compare();
    }
    expect(Math.min(counts.renewed, counts.pending, counts.rejection)).to.be.above(10, JSON.stringify(counts));
  }

  it('has the same leases as a replica that only replays the log', () => compareReplicas(NEWEST_ENTRY_VERSION, [0]));

  it('has the same minimum holds as a replica that only replays the log', () =>
    compareReplicas(NEWEST_ENTRY_VERSION, [0, 400]));

  it('has the same minimum holds under rules 9', () => compareReplicas(RULES_V9, [0, 400]));

  it('has the same minimum holds after they have moved from rules 9 to the wall-clock timeline', () =>
    compareReplicas(RULES_V9, [0, 400], NEWEST_ENTRY_VERSION));
});

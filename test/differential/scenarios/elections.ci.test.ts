/** Random sequences rarely read an election that has a leader, so this test elects leaders between steps. */
import { expect } from 'chai';
import { decode } from '../../../protocol/encoding/codec.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../../protocol/schema/operations.js';
import { ELECTION_SERVICE } from '../../../protocol/schema/services/elections.js';
import { LOCK_MODES, LOCK_SERVICE } from '../../../protocol/schema/services/locks.js';
import { declarationOf } from '../clients.js';
import { RandomChoices } from '../random-choices.js';
import { ReplicaPair } from '../replica-pair.js';
import { ALL_OPERATIONS } from '../run.js';
import { DifferentialWorkload } from '../workload.js';

describe('a replica that is rebuilt while leaders are elected', () => {
  it('returns the same leaders as a replica that only replays the log', () => {
    const pair = new ReplicaPair('c', {});
    const workload = new DifferentialWorkload(new RandomChoices(1), pair, {
      operations: ALL_OPERATIONS.filter(({ service }) => service === ELECTION_SERVICE || service === LOCK_SERVICE),
      ...{ names: ['a'], sessionCount: 3, boundaryChance: 0.1, unusualChance: 0.05, fenceChance: 0.2 },
      ...{ contentionChance: 0, sessionEndChance: 0, clockStepChance: 0.5, restartChance: 0.2, clockSteps_ms: [1, 50] },
    });
    const send = <N extends OperationName>(operation: N, argument: ArgumentOf<N>) => {
      const request = { declared: declarationOf(operation), session: workload.pickSession(), name: '', argument };
      const outcome = workload.clients.send(request, true);
      return outcome?.form === 'result' ? (decode(outcome.bytes) as ResultOf<N>) : undefined;
    };
    workload.proposeHousekeeping('found');
    let elected = 0;
    for (let round = 0; round < 20; round++) {
      send('lock.revoke', ['a', 0]);
      send('lock.acquire', [1, [['a', LOCK_MODES.x]], 0, 0, 0, 0, `${round}`]);
      pair.restartRebuiltReplica(true);
      if (send('election.leader', ['a', null])?.[2] === `${round}`) elected++;
      for (let step = 0; step < 5; step++) workload.step();
      pair.compare();
    }
    expect(elected).to.be.above(10);
  });
});

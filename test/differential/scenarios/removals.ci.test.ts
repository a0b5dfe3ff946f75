/** Random sequences rarely remove an in-flight job of a message group, so this test removes one between steps. */
import { expect } from 'chai';
import { encodePressureEntry } from '../../../node/engine/log-entries.js';
import { decode, encode } from '../../../protocol/encoding/codec.js';
import type { ArgumentOf, OperationName } from '../../../protocol/schema/operations.js';
import { QUEUE_SERVICE } from '../../../protocol/schema/services/queues/queues.js';
import { declarationOf } from '../clients.js';
import { RandomChoices } from '../random-choices.js';
import { ReplicaPair } from '../replica-pair.js';
import { ALL_OPERATIONS } from '../run.js';
import { DifferentialWorkload } from '../workload.js';

describe('a replica that is rebuilt while removed in-flight jobs block their message groups', () => {
  it('matches a replica that only replays the log', () => {
    const random = new RandomChoices(1);
    const pair = new ReplicaPair('s0', {});
    const workload = new DifferentialWorkload(random, pair, {
      operations: ALL_OPERATIONS.filter(
        ({ service, name }) => service === QUEUE_SERVICE && !/\.(set|rate|configure|settings|schedule)$/.test(name),
      ),
      ...{
        names: ['a'],
        sessionCount: 3,
        boundaryChance: 0,
        unusualChance: 0.05,
        fenceChance: 0,
        contentionChance: 0.1,
      },
      ...{ sessionEndChance: 0.05, clockStepChance: 0.5, restartChance: 0.2, clockSteps_ms: [1, 50, 200] },
    });
    const send = <N extends OperationName>(operation: N, argument: ArgumentOf<N>) => {
      const request = { declared: declarationOf(operation), session: workload.pickSession(), name: 'a', argument };
      const outcome = workload.clients.send(request, true);
      return outcome?.form === 'result' ? decode(outcome.bytes) : undefined;
    };
    workload.proposeHousekeeping('found');
    workload.proposeHousekeeping('date');
    send('queue.configure', [[['keep_ms', 1000]]]);
    let removed = 0;
    for (let round = 0; round < 20; round++) {
      // A random step can have stopped deliveries for a full disk.
      workload.clients.propose(encodePressureEntry({ jobs_max: null, dropTarget: 0 }), () => 'no disk pressure');
      send('queue.line', [`g${round}`, ['x', 'y'].map((id) => [encode(0), 0, 9, `${id}${round}`, 0] as const)]);
      const [[id = 0] = []] = (send('queue.consume', [3, 0, 500, false]) ?? []) as number[][];
      if (send('queue.discard', [id]) === 'taken') removed++;
      if (random.chance(0.3)) send('queue.clear', ['taken', 0]);
      pair.restartRebuiltReplica(true);
      for (let step = 0; step < 5; step++) workload.step();
      pair.compare();
    }
    expect(removed).to.be.above(10);
  });
});

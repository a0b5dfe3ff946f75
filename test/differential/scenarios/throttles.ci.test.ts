/** Random sequences rarely fill the rate limit of a message group, so this test fills some between steps. */
import { expect } from 'chai';
import { decode, encode } from '../../../protocol/encoding/codec.js';
import type { ArgumentOf, OperationName } from '../../../protocol/schema/operations.js';
import { declarationOf } from '../clients.js';
import { RandomChoices } from '../random-choices.js';
import { ReplicaPair } from '../replica-pair.js';
import { ALL_OPERATIONS } from '../run.js';
import { areRelated, DifferentialWorkload } from '../workload.js';

describe('a replica that is rebuilt while a queue and its message groups are throttled', () => {
  it('matches a replica that only replays the log', () => {
    const random = new RandomChoices(1);
    const pair = new ReplicaPair('s0', {});
    const workload = new DifferentialWorkload(random, pair, {
      operations: ALL_OPERATIONS.filter(
        (declared) =>
          areRelated(declared, declarationOf('queue.throttle')) && !/\.(set|configure|schedule)/.test(declared.name),
      ),
      ...{ names: ['a'], sessionCount: 3, boundaryChance: 0, unusualChance: 0.05, fenceChance: 0 },
      ...{ contentionChance: 0.05, sessionEndChance: 0.05, clockStepChance: 0.5, restartChance: 0.1 },
      clockSteps_ms: [1, 50, 400],
    });
    const send = <N extends OperationName>(operation: N, argument: ArgumentOf<N>) => {
      const request = { declared: declarationOf(operation), session: workload.pickSession(), name: 'a', argument };
      const outcome = workload.clients.send(request, true);
      return outcome?.form === 'result' ? decode(outcome.bytes) : undefined;
    };
    workload.proposeHousekeeping('found');
    workload.proposeHousekeeping('date');
    let delayedCount = 0;
    for (let round = 0; round < 30; round++) {
      const settings = {
        ...{ paused: false, rate: random.pick([5, 50]), rate_period_ms: random.pick([300, 1000, 2000]) },
        ...{ group_rate: random.pick([0, 1, 1, 2]), group_rate_period_ms: random.pick([500, 1000, 60_000]) },
      };
      send('queue.configure', [Object.entries(settings)] as never);
      send('queue.line', [`g${round % 8}`, ['', ''].map((dedup) => [encode(0), 0, 9, dedup, 0] as const)]);
      for (const [id = 0, , delivery = 0] of (send('queue.consume', [3, 0, 500, false]) ?? []) as number[][]) {
        const [state] = (send('queue.throttle', [id, delivery, random.pick([0, 300]), random.chance(0.7)]) ?? []) as [
          string?,
        ];
        if (state === 'delayed') delayedCount++;
      }
      pair.restartRebuiltReplica(true);
      for (let step = 0; step < 5; step++) workload.step();
      pair.compare();
    }
    expect(delayedCount).to.be.above(10);
  });
});

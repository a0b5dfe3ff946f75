/** Random sequences rarely fail a job that has its own retry policy, so this test fails some between steps. */
import { expect } from 'chai';
import { QUEUE_LIMITS } from '../../../node/services/queues/core/limits.js';
import { decode, encode } from '../../../protocol/encoding/codec.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../../protocol/schema/operations.js';
import { declarationOf } from '../clients.js';
import { RandomChoices } from '../random-choices.js';
import { ReplicaPair } from '../replica-pair.js';
import { DifferentialWorkload } from '../workload.js';

const OTHER_OPERATIONS = [
  'queue.peek',
  'queue.stacks',
  'queue.redrive',
  'queue.dequeue',
  'queue.discard',
  'queue.add',
] as const;

describe('a replica that is rebuilt while jobs with retry policies fail', () => {
  it('matches a replica that only replays the log', () => {
    const random = new RandomChoices(1);
    const pair = new ReplicaPair('s0', { queue: { ...QUEUE_LIMITS, reasons_max: 4, stacks_max: 2 } });
    const workload = new DifferentialWorkload(random, pair, {
      operations: OTHER_OPERATIONS.map(declarationOf),
      ...{ names: ['a'], sessionCount: 2, boundaryChance: 0, unusualChance: 0, fenceChance: 0, contentionChance: 0 },
      ...{ sessionEndChance: 0.05, clockStepChance: 0.5, restartChance: 0.1, clockSteps_ms: [1, 50, 200] },
    });
    const send = <N extends OperationName>(operation: N, argument: ArgumentOf<N>) => {
      const request = { declared: declarationOf(operation), session: workload.pickSession(), name: 'a', argument };
      const outcome = workload.clients.send(request, true);
      return outcome?.form === 'result' ? (decode(outcome.bytes) as ResultOf<N>) : undefined;
    };
    workload.proposeHousekeeping('found');
    workload.proposeHousekeeping('date');
    send('queue.configure', [
      [
        ['backoff', 'fixed'],
        ['backoff_ms', 30],
        ['jitter_percent', 33],
      ],
    ]);
    const states = new Set<string | undefined>();
    for (let round = 0; round < 20; round++) {
      const options = Object.entries({
        max_deliver: 2,
        backoff: 'exponential',
        backoff_ms: random.pick([0, 70]),
        backoff_max_ms: 100,
        jitter_percent: 7,
      });
      send('queue.add', [[[encode(0), random.subset(options, 0.6) as never]]]);
      pair.restartRebuiltReplica(true);
      for (const [id, , delivery] of send('queue.consume', [5, 0, 500, false]) ?? [])
        states.add(send('queue.fail', [id, delivery, null, `error ${round}`, 'stack'])?.[0]);
      for (let step = 0; step < 3; step++) workload.step();
      pair.compare();
    }
    expect([...states]).to.include.members(['ready', 'delayed', 'dead']);
  });
});

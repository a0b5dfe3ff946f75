/** Random sequences rarely store large values for a job, or end its delivery with an update, so this test does. */
import { expect } from 'chai';
import { decode, encode } from '../../../protocol/encoding/codec.js';
import type { ArgumentOf, OperationName } from '../../../protocol/schema/operations.js';
import type { JobUpdateField } from '../../../protocol/schema/services/queues/job-updates.js';
import { declarationOf } from '../clients.js';
import { RandomChoices } from '../random-choices.js';
import { ReplicaPair } from '../replica-pair.js';
import { ALL_OPERATIONS } from '../run.js';
import { areRelated, DifferentialWorkload } from '../workload.js';

const ENDINGS: readonly JobUpdateField[][] = [
  [],
  [['reject', ['reason', 'stack']]],
  [
    ['release_ms', 50],
    ['sleeps', ['wait']],
  ],
];

describe('a replica that is rebuilt while jobs have saved state and logs', () => {
  it('matches a replica that only replays the log', () => {
    const random = new RandomChoices(1);
    const pair = new ReplicaPair('s0', {});
    const workload = new DifferentialWorkload(random, pair, {
      operations: ALL_OPERATIONS.filter(
        (declared) =>
          areRelated(declared, declarationOf('queue.update')) &&
          !/\.(set|configure|schedule|pause|throttle)/.test(declared.name),
      ),
      ...{ names: ['a'], sessionCount: 3, boundaryChance: 0, unusualChance: 0.05, fenceChance: 0 },
      ...{ contentionChance: 0.05, sessionEndChance: 0.05, clockStepChance: 0.5, restartChance: 0.1 },
      clockSteps_ms: [1, 50, 400],
    });
    const succeeded = new Set<string>();
    const send = <N extends OperationName>(operation: N, argument: ArgumentOf<N>) => {
      const request = { declared: declarationOf(operation), session: workload.pickSession(), name: 'a', argument };
      const outcome = workload.clients.send(request, true);
      if (outcome?.form !== 'result') return [];
      const result = decode(outcome.bytes);
      for (const pairs of [argument, result])
        if (/update|state|logs/.test(operation))
          for (const [name] of pairs as [string][]) succeeded.add(`${operation} ${name}`);
      return result;
    };
    workload.proposeHousekeeping('found');
    workload.proposeHousekeeping('date');
    for (let round = 0; round < 30; round++) {
      for (let i = 0; i < 2; i++) send('queue.enqueue', [encode(round)]);
      for (const [id = 0, , delivery = 0] of send('queue.work', [[], 3, 0, 500, false]) as number[][]) {
        const text = 'x'.repeat(random.pick([1, 5000]));
        const changes: JobUpdateField[] = [
          ['body', encode(text)],
          ['priority', random.below(10)],
          [
            'state',
            [
              ['a', random.pick([encode(text), null])],
              ['stacktrace', encode('["stack"]')],
            ],
          ],
          ['steps', [['a', encode(text)]]],
          ['log', [text]],
          ['keep_lines', random.below(3)],
        ];
        send('queue.update', [
          ['id', id],
          ['delivery', delivery],
          ...random.subset(changes, 0.6),
          ...random.pick(ENDINGS),
        ]);
        send('queue.state', [['id', id]]);
        send('queue.stacks', [[id]]);
        send('queue.logs', [['id', id]]);
        if (random.chance(0.3)) send('queue.discard', [id]);
      }
      pair.restartRebuiltReplica(true);
      for (let step = 0; step < 5; step++) workload.step();
      pair.compare();
    }
    expect([...succeeded]).to.include.members([
      ...['body', 'priority', 'keep_lines', 'log_lines', 'reject', 'release_ms'].map((name) => `queue.update ${name}`),
      ...['state', 'steps', 'sleeps'].map((name) => `queue.state ${name}`),
      'queue.logs lines',
    ]);
  });
});

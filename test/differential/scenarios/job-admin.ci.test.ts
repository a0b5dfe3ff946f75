/** Random sequences rarely complete a job in a queue that retains it, so this test completes jobs between steps. */
import { expect } from 'chai';
import { QUEUE_LIMITS } from '../../../node/services/queues/core/limits.js';
import { decode, encode } from '../../../protocol/encoding/codec.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../../protocol/schema/operations.js';
import { JOB_ADMIN_SERVICE } from '../../../protocol/schema/services/queues/job-admin.js';
import { declarationOf } from '../clients.js';
import { RandomChoices } from '../random-choices.js';
import { ReplicaPair } from '../replica-pair.js';
import { ALL_OPERATIONS } from '../run.js';
import { DifferentialWorkload } from '../workload.js';

describe('a replica that is rebuilt while jobs are promoted, retried and retained', () => {
  it('matches a replica that only replays the log', () => {
    const random = new RandomChoices(1);
    const pair = new ReplicaPair('s0', {
      queue: { ...QUEUE_LIMITS, completed_bodies_bytes_max: 2000, job_events_max: 20 },
    });
    const workload = new DifferentialWorkload(random, pair, {
      operations: ALL_OPERATIONS.filter(({ service }) => service === JOB_ADMIN_SERVICE),
      ...{ names: ['a'], sessionCount: 3, boundaryChance: 0.1, unusualChance: 0.05, fenceChance: 0.2 },
      ...{ contentionChance: 0, sessionEndChance: 0, clockStepChance: 0.5, restartChance: 0.2, clockSteps_ms: [1, 50] },
    });
    const send = <N extends OperationName>(operation: N, argument: ArgumentOf<N>) => {
      const request = { declared: declarationOf(operation), session: workload.pickSession(), name: 'a', argument };
      const outcome = workload.clients.send(request, true);
      return outcome?.form === 'result' ? (decode(outcome.bytes) as ResultOf<N>) : undefined;
    };
    workload.proposeHousekeeping('found');
    workload.proposeHousekeeping('date');
    send('queue.configure', [[['keep_ms', 3_600_000]]]);
    let completed = 0;
    for (let round = 0; round < 20; round++) {
      // A random step can return a completed job to the queue, which would be delivered in place of the new one.
      send('queue.clear', ['ready', 0]);
      const body = encode('x'.repeat(random.pick([1, 600])));
      const [[id = 0] = []] = send('queue.produce', [[[body, 1e9, 4, '', 0]], 0]) ?? [];
      send('queue.reschedule', [id, 0]);
      send('queue.consume', [1, 0, 0, false]);
      send('queue.reject', [id, 1, 'no']);
      pair.restartRebuiltReplica(true);
      const state = send('queue.retry', [id]);
      send('queue.consume', [1, 0, 0, false]);
      send('queue.progress', [id, 2, encode(5)]);
      send('queue.finish', [id, 2, encode(round)]);
      if (state === 'ready' && send('queue.get', [id])?.[1] === 'completed') completed++;
      for (let step = 0; step < 5; step++) workload.step();
      pair.compare();
    }
    expect(completed).to.be.above(10);
  });
});

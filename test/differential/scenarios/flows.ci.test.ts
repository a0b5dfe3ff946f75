/** Random arguments rarely describe a valid flow, so this test adds flows and settles their jobs between steps. */
import { expect } from 'chai';
import { RULES_V4 } from '../../../node/engine/rules.js';
import { NEWEST_ENTRY_VERSION } from '../../../node/raft/entry-batch.js';
import { QUEUE_LIMITS } from '../../../node/services/queues/core/limits.js';
import { decode, encode } from '../../../protocol/encoding/codec.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../../protocol/schema/operations.js';
import { DEAD_CHILD_POLICIES } from '../../../protocol/schema/services/queues/flows.js';
import type { AddressedJob } from '../../../protocol/schema/services/queues/jobs.js';
import { QUEUE_NAMING } from '../../../protocol/schema/services/queues/queue-model.js';
import { declarationOf } from '../clients.js';
import { RandomChoices } from '../random-choices.js';
import { ReplicaPair } from '../replica-pair.js';
import { ALL_OPERATIONS } from '../run.js';
import { DifferentialWorkload } from '../workload.js';

const QUEUES = ['a{t}', 'b{t}'];

function runFlows(seed: number, observed: Set<string>, rulesVersion: number): void {
  const random = new RandomChoices(seed);
  const pair = new ReplicaPair('s0', { queue: { ...QUEUE_LIMITS, flow_result_bytes_max: 200 } });
  const workload = new DifferentialWorkload(random, pair, {
    operations: ALL_OPERATIONS.filter(
      ({ operation, name }) =>
        operation.nameRule === QUEUE_NAMING && !/\.(set|rate|configure|.*schedule.*)$/.test(name),
    ),
    ...{ names: QUEUES, sessionCount: 3, boundaryChance: 0, unusualChance: 0.05, fenceChance: 0 },
    ...{ contentionChance: 0.1, sessionEndChance: 0.05, clockStepChance: 0.5, restartChance: 0.1 },
    clockSteps_ms: [1, 50, 200],
  });
  const send = <N extends OperationName>(operation: N, name: string, argument: ArgumentOf<N>) => {
    const request = { declared: declarationOf(operation), session: workload.pickSession(), name, argument };
    const outcome = workload.clients.send(request, true);
    if (operation === 'queue.finish' && outcome?.form === 'rejection') observed.add(outcome.code);
    return outcome?.form === 'result' ? (decode(outcome.bytes) as ResultOf<N>) : undefined;
  };
  pair.rulesVersion = rulesVersion;
  workload.proposeHousekeeping('found');
  workload.proposeHousekeeping('date');
  send('queue.configure', 'a{t}', [[['keep_ms', 1000]]]);
  const added: (readonly [queue: string, id: number])[] = [];
  for (let round = 0; round < 25; round++) {
    const jobs = Array.from({ length: 2 + random.below(5) }, (_, i): AddressedJob => {
      const parent = [random.below(Math.max(i, 1)), random.pick(DEAD_CHILD_POLICIES)] as const;
      return [random.pick(QUEUES), encode(i), i === 0 ? [] : [['parent', [...parent]]]];
    });
    const [, results = []] = send('queue.commit', 'a{t}', [[], jobs]) ?? [];
    added.push(...results.map(([id], i) => [jobs[i]?.[0] ?? '', id] as const));
    for (const queue of QUEUES)
      for (const [id, , delivery] of send('queue.consume', queue, [2, 0, 500, random.chance(0.1)]) ?? [])
        if (random.chance(0.6)) send('queue.finish', queue, [id, delivery, Buffer.alloc(random.below(80))]);
        else if (random.chance(0.7)) send('queue.reject', queue, [id, delivery, 'no']);
        else send('queue.discard', queue, [id]);
    if (random.chance(0.3)) pair.restartRebuiltReplica(true);
    for (const [queue, id] of added.slice(-15))
      for (const [, , state, , error] of send('queue.children', queue, [id, 0, 10])?.[1] ?? [])
        observed.add(state === 'completed' && error !== '' ? 'omitted result' : state);
    for (let step = 0; step < 4; step++) workload.step();
  }
  pair.restartRebuiltReplica(true);
  pair.compare();
  pair.compareDigests();
}

describe('a replica that is rebuilt while it has flows', () => {
  for (const [rulesVersion, atLimit] of [
    [RULES_V4, 'omitted result'],
    [NEWEST_ENTRY_VERSION, 'QUEUE_FULL'],
  ] as const)
    it(`matches a replica that only replays the log under rules ${rulesVersion}`, () => {
      const observed = new Set<string>();
      for (let seed = 0; seed < 3; seed++) runFlows(seed, observed, rulesVersion);
      expect([...observed]).to.include.members(['ready', 'blocked', 'completed', atLimit, 'dead', 'removed']);
    });
});

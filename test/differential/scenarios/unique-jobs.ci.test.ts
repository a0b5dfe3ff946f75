/** Random arguments rarely repeat a unique key while its job runs, so this test adds such duplicates between steps. */
import { expect } from 'chai';
import { RULES_V4, RULES_V5 } from '../../../node/engine/rules.js';
import { NEWEST_ENTRY_VERSION } from '../../../node/raft/entry-batch.js';
import { decode, encode } from '../../../protocol/encoding/codec.js';
import type { ArgumentOf, OperationName } from '../../../protocol/schema/operations.js';
import { DUPLICATE_POLICIES, type JobOptionEntry } from '../../../protocol/schema/services/queues/job-options.js';
import type { AddResult } from '../../../protocol/schema/services/queues/jobs.js';
import { declarationOf } from '../clients.js';
import { RandomChoices } from '../random-choices.js';
import { ReplicaPair } from '../replica-pair.js';
import { ALL_OPERATIONS } from '../run.js';
import { areRelated, DifferentialWorkload } from '../workload.js';

describe('a replica that is rebuilt while unique jobs are ignored, replaced, blocked and redriven', () => {
  const OUTCOMES = ['added', 'duplicate', 'replaced', 'blocked', 'removed taken', 'redriven'];

  it('matches a replica that only replays the log under rules 4', () => {
    expect(compareReplicas(RULES_V4)).to.include.members(OUTCOMES);
  });

  it('matches a replica that only replays the log if jobs give up their keys', () => {
    expect(compareReplicas(NEWEST_ENTRY_VERSION)).to.include.members([
      ...OUTCOMES,
      'freed a successor',
      'freed a job in flight',
    ]);
  });

  /** Returns the outcomes that have occurred. */
  function compareReplicas(rulesVersion: number): string[] {
    const random = new RandomChoices(1);
    const pair = new ReplicaPair('s0', {});
    const workload = new DifferentialWorkload(random, pair, {
      operations: ALL_OPERATIONS.filter(
        (declared) =>
          areRelated(declared, declarationOf('queue.add')) &&
          /\.(add|commit|consume|take|ack|nack|extend|redrive|discard|clear)$/.test(declared.name),
      ),
      ...{ names: ['a'], sessionCount: 3, boundaryChance: 0, unusualChance: 0.05, fenceChance: 0, contentionChance: 0 },
      ...{ sessionEndChance: 0.05, clockStepChance: 0.5, restartChance: 0.2, clockSteps_ms: [1, 50, 200] },
    });
    const send = <N extends OperationName>(operation: N, argument: ArgumentOf<N>) => {
      const request = { declared: declarationOf(operation), session: workload.pickSession(), name: 'a', argument };
      const outcome = workload.clients.send(request, true);
      return outcome?.form === 'result' ? decode(outcome.bytes) : undefined;
    };
    const randomJob = (): [Buffer, JobOptionEntry[]] => {
      const policy = random.pick(DUPLICATE_POLICIES);
      const extra = random.pick<JobOptionEntry>([
        ['group', 'g'],
        ['priority', 9],
        ['expire_ms', 300],
      ]);
      const key = random.pick(['x', 'y']);
      return [encode(0), [['unique', key], ['on_duplicate', policy], policy === 'debounce' ? ['delay_ms', 50] : extra]];
    };
    const canFree = rulesVersion >= RULES_V5;
    const free = (id: number) =>
      send('queue.update', [
        ['id', id],
        ['free_unique', true],
      ]) !== undefined;
    pair.rulesVersion = rulesVersion;
    workload.proposeHousekeeping('found');
    workload.proposeHousekeeping('date');
    send('queue.configure', [[['keep_ms', 1000]]]);
    const seen = new Set<string>();
    for (let round = 0; round < 40; round++) {
      const results = (send('queue.add', [[randomJob(), randomJob(), randomJob()]]) ?? []) as AddResult[];
      for (const [, status, replaced, blockedBy] of results)
        seen.add(replaced ? 'replaced' : blockedBy ? 'blocked' : status);
      const [[id = 0, , delivery = 0] = []] = (send('queue.consume', [2, 0, 500, false]) ?? []) as number[][];
      const [successorId = 0] = results.find(([, , , blockedBy]) => blockedBy) ?? [];
      if (canFree && successorId !== 0 && free(successorId)) seen.add('freed a successor');
      if (canFree && round % 3 === 2 && free(id)) seen.add('freed a job in flight');
      if (random.chance(0.3)) seen.add(`rejected ${send('queue.reject', [id, delivery, ''])}`);
      else if (random.chance(0.4)) seen.add(`removed ${send('queue.discard', [id])}`);
      const redrive = () =>
        rulesVersion < RULES_V5 ? send('queue.redrive', [0]) : send('queue.redrive_page', [0, null]);
      if (random.chance(0.2) && (redrive() as number[] | undefined)?.[0]) seen.add('redriven');
      pair.restartRebuiltReplica(true);
      for (let step = 0; step < 3; step++) workload.step();
      pair.compare();
    }
    return [...seen];
  }
});

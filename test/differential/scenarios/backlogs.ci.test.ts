/** Random sequences keep queues short, so this test exceeds the sizes at which work is split or indexes overflow. */
import { expect } from 'chai';
import { RULES_V3, RULES_V4 } from '../../../node/engine/rules.js';
import { NEWEST_ENTRY_VERSION } from '../../../node/raft/entry-batch.js';
import { decode, encode } from '../../../protocol/encoding/codec.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../../protocol/schema/operations.js';
import type { JobOptionEntry } from '../../../protocol/schema/services/queues/job-options.js';
import type { AddressedJob } from '../../../protocol/schema/services/queues/jobs.js';
import { declarationOf } from '../clients.js';
import { RandomChoices } from '../random-choices.js';
import { ReplicaPair } from '../replica-pair.js';
import { DifferentialWorkload } from '../workload.js';

const [QUEUE, PARENT_QUEUE] = ['a{t}', 'b{t}'];

function createShard(rulesVersion: number) {
  const pair = new ReplicaPair('s0', {});
  const workload = new DifferentialWorkload(new RandomChoices(1), pair, {
    ...{ operations: [], names: [QUEUE], sessionCount: 1, boundaryChance: 0, unusualChance: 0, fenceChance: 0 },
    ...{ contentionChance: 0, sessionEndChance: 0, clockStepChance: 0, restartChance: 0, clockSteps_ms: [] },
  });
  const send = <N extends OperationName>(operation: N, argument: ArgumentOf<N>, name = QUEUE) => {
    const request = { declared: declarationOf(operation), session: workload.pickSession(), name, argument };
    const outcome = workload.clients.send(request, true);
    return outcome?.form === 'result' ? (decode(outcome.bytes) as ResultOf<N>) : undefined;
  };
  /** Advances the clock, and applies entries until no work is due. Restarts before each. Returns their number. */
  const finishDueWork = (after_ms: number) => {
    pair.time += after_ms;
    let entries = 0;
    for (; pair.machine.deadline(pair.time) <= pair.time; entries++) {
      pair.restartRebuiltReplica(true);
      workload.proposeHousekeeping('tick');
      for (const queue of [QUEUE, PARENT_QUEUE]) send('queue.find', [], queue);
    }
    pair.compare();
    return entries;
  };
  pair.rulesVersion = rulesVersion;
  workload.proposeHousekeeping('date');
  return { send, finishDueWork };
}

function times<T>(length: number, create: (position: number) => T): T[] {
  return Array.from({ length }, (_, i) => create(i));
}

describe('a replica that is rebuilt while it has large backlogs', () => {
  for (const rules of [RULES_V3, RULES_V4, NEWEST_ENTRY_VERSION]) {
    it(`delivers a long message group in order, under rules ${rules}`, () => {
      const { send, finishDueWork } = createShard(rules);
      send('queue.line', ['g', times(80, (i) => [encode(i), 0, 4, `d${i}`, 0] as const)]);
      const deliveredIds: number[] = [];
      for (let round = 0; round < 80; round++) {
        for (const [id, , delivery] of send('queue.consume', [5, 0, 0, false]) ?? []) {
          deliveredIds.push(id);
          if (round < 2) send('queue.reject', [id, delivery, 'no']);
          else send('queue.ack', [[[id, delivery]], []]);
        }
        if (round === 3) for (const id of [10, 70]) send('queue.remove', [id]);
        if (round === 5) send('queue.redrive', [0]);
        if (round % 20 === 0) finishDueWork(200_000);
      }
      expect(deliveredIds).to.have.lengthOf(80);
      expect(deliveredIds.slice(-10)).to.deep.equal(times(10, (i) => 71 + i));
    });

    it(`spreads delays, timeouts and the removal of events over several entries, under rules ${rules}`, () => {
      const { send, finishDueWork } = createShard(rules);
      send('queue.keep', [10_000]);
      send('queue.set', [null, 1, null, null, null]);
      for (const delay_ms of [60, 50])
        send('queue.produce', [times(550, (i) => [encode(i), delay_ms, i % 2, '', 0] as const), 0]);
      expect(finishDueWork(100), 'entries for delays').to.be.above(1);
      // The third command confirms the deliveries of the second, so that their timeouts count as failures.
      for (let i = 0; i < 3; i++) send('queue.consume', [550, 0, 500, false]);
      expect(finishDueWork(1000), 'entries for timeouts').to.be.above(1);
      send('queue.listen', [1000, 200, 0]);
      expect(finishDueWork(20_000), 'entries for events').to.be.above(1);
      send('queue.purge', ['dead']);
    });
  }

  it('lifts the rate limit of many message groups over several entries', () => {
    const { send, finishDueWork } = createShard(NEWEST_ENTRY_VERSION);
    send('queue.configure', [
      [
        ['group_rate', 1],
        ['group_rate_period_ms', 60_000],
      ],
    ]);
    for (const prefix of ['g', 'h']) {
      send('queue.add', [times<[Buffer, JobOptionEntry[]]>(550, (i) => [encode(0), [['group', prefix + i]]])]);
      send('queue.consume', [550, 0, 0, true]);
    }
    send('queue.add', [[[encode(1), [['group', 'h99']]]]]);
    send('queue.configure', [[['group_rate', 0]]]);
    expect(finishDueWork(1)).to.be.above(0);
    expect(send('queue.consume', [5, 0, 0, true])).to.have.lengthOf(1);
  });

  it("deletes the records of removed parents' children over several entries", () => {
    const { send, finishDueWork } = createShard(NEWEST_ENTRY_VERSION);
    const children = times<AddressedJob>(750, () => [QUEUE, encode(0), [['parent', [0, 'fail']]]]);
    for (let i = 0; i < 3; i++) send('queue.commit', [[], [[PARENT_QUEUE, encode(i), []], ...children]]);
    send('queue.clear', ['', 0], PARENT_QUEUE);
    expect(finishDueWork(1)).to.be.above(0);
  });
});

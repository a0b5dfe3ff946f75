/** Tests that crowds of waits and holds end within a small work budget, equally on a replica that keeps restarting. */
import { expect } from 'chai';
import { ENDINGS, SCENARIOS } from '../../support/services/crowd-scenarios.js';
import { RestartingGroup } from '../restarting-group.js';

const WORK_ROWS_MAX = 20;
/** The rows that one wait or hold can cost in total, for each of its keys. */
const ROWS_PER_ITEM_MAX = 16;

describe('a crowd of waits or holds', () => {
  for (const [name, { group: groupName, gather, endings, keyCount = 1, valueBytes = 0 }] of Object.entries(SCENARIOS))
    for (const ending of endings)
      it(`ends within the work budget and in linear work: ${name}, ${ending}`, () => {
        const size = keyCount > 1 || valueBytes > 100_000 ? 16 : 120;
        const group = new RestartingGroup(groupName, WORK_ROWS_MAX, 32);
        const crowd = gather(group, size);
        expect(crowd.countHolds?.() ?? size).to.equal(size);
        group.workByEntry.length = 0;
        ENDINGS[ending](group, crowd);
        group.pass(0);
        const valueRows = valueBytes / 4096;
        const stepRows = 50 + 10 * keyCount + valueRows;
        expect(Math.max(...group.workByEntry)).to.be.at.most(2 * WORK_ROWS_MAX + stepRows);
        expect(group.workByEntry.reduce((a, b) => a + b)).to.be.at.most(
          size * (ROWS_PER_ITEM_MAX * keyCount + valueRows),
        );
        const { lock_waiters, semaphore_waiters, cache_waiting_bytes } = group.machine.resourceUsage();
        const remaining =
          crowd.countHolds?.() ?? (lock_waiters?.held || semaphore_waiters?.held || cache_waiting_bytes?.held);
        // Only one of these requests can have the exclusive lock.
        const waitingCount = name === 'two locks' && ending === 'release' ? size - 1 : 0;
        expect(remaining ?? 0).to.equal(waitingCount);
        const isAnswered = crowd.countHolds === undefined && ending !== 'cancel' && ending !== 'session end';
        if (isAnswered) expect(group.responses).to.have.length(size - waitingCount);
        group.compare();
      });
});

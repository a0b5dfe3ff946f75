import { expect } from 'chai';
import { checkCapacity } from '../../../../tui/bullmq-move/concord-capacity.js';
import { checkJob } from '../../../../tui/bullmq-move/concord-jobs.js';
import { readContents } from '../../../../tui/bullmq-move/contents.js';
import { batchByBytes, omitLargeValues } from '../../../../tui/bullmq-move/job-values.js';
import { createFindings } from '../../../../tui/bullmq-move/plan.js';
import { createJob, MemoryMove, MemoryQueue } from '../../../moves/memory-move.js';

const MAX = 16 << 20;
const [OLD, NEW] = ['1'.repeat(70_000), '2'.repeat(70_000)];
const toPlanned = (...job: Parameters<typeof createJob>) =>
  omitLargeValues(
    createJob(...job),
    new MemoryQueue().open('Redis', () => {}),
  );

describe('large values in a move', () => {
  for (const [data, result, verdict] of [
    [MAX, MAX, 'accepted'],
    [MAX + 1, 1, 'its data has 16777217 bytes'],
    [1, MAX + 1, 'its return value has 16777217 bytes'],
  ] as const)
    it(`checks ${data} bytes of data and a result of ${result}: ${verdict}`, () => {
      const job = toPlanned('x', 'completed', { data: '1'.repeat(data), returnvalue: '1'.repeat(result) });
      expect(checkJob(job, 'bull') ?? 'accepted').to.contain(verdict);
    });

  it("counts omitted data against the queue's limit", () => {
    const jobs = [toPlanned('x', 'waiting', { data: OLD })];
    expect(checkCapacity('a', { queue_bytes: [0, OLD.length] }, jobs, [], false)).to.have.length(1);
  });

  it('limits a batch by bytes, and keeps the order', () => {
    expect(batchByBytes([1, MAX - 1, 1, 2 * MAX, 0, 3], (bytes) => bytes)).to.deep.equal([
      [1, MAX - 1],
      [1],
      [2 * MAX],
      [0, 3],
    ]);
  });

  it('plans without the large values', async () => {
    const queue = new MemoryQueue();
    const children = [{ key: 'bull:a:y', standing: 'processed', result: OLD }] as const;
    queue.jobs.set('x', { ...createJob('x', 'completed', { data: OLD, returnvalue: OLD }), children });
    const { items } = await readContents({ ...queue.open('Redis', () => {}) }, createFindings(), () => {});
    expect(JSON.stringify([...items]).length).to.be.within(100, 2000);
  });

  for (const [change, act, copied] of [
    ['updated', (queue: MemoryQueue) => queue.put('x', 'waiting', { data: NEW }), NEW],
    ['removed', (queue: MemoryQueue) => queue.jobs.delete('x'), undefined],
  ] as const)
    it(`postpones a job that is ${change} between the plan and the copy`, async () => {
      const move = new MemoryMove([]);
      move.redis.put('x', 'waiting', { data: OLD });
      const { report } = await move.step(
        { prepare: true },
        (event) => event === 'Concord ledger' && move.concord.isPaused && act(move.redis),
      );
      expect([report?.prepared, move.concord.jobs.size]).to.deep.equal([true, 0]);
      await move.step();
      expect([move.running, move.concord.jobs.get('x')?.hash['data']]).to.deep.equal([['concord'], copied]);
    });
});

import { expect } from 'chai';
import type { CopiedState, Hash } from '../../../../tui/bullmq-move/queue-ends.js';
import { createJob, killAt, MemoryMove, type MemoryQueue } from '../../../moves/memory-move.js';

function putParent(queue: MemoryQueue, state: CopiedState, ids: string[] = []): void {
  const children = ids.map((id) => ({ key: createJob(id).key, standing: 'unprocessed' as const }));
  queue.jobs.set('p', { ...createJob('p', state), children });
}

const putChild = (queue: MemoryQueue, id: string, state?: CopiedState, fields?: Hash) =>
  queue.put(id, state, { parentKey: createJob('p').key, ...fields });

function describeParent({ jobs }: MemoryQueue): string {
  const { state, children = [] } = jobs.get('p') ?? {};
  return [state, ...children.map(({ key }) => key.at(-1)).sort()].join(' ');
}

async function moveFlow(): Promise<MemoryMove> {
  const move = new MemoryMove([]);
  putChild(move.redis, 'x');
  putParent(move.redis, 'waiting-children', ['x']);
  await move.finish();
  return move;
}

describe('a repeated copy of a flow', () => {
  const WAITS = 'waiting-children x';
  const cases: [condition: string, change: (move: MemoryMove) => unknown, parent: string][] = [
    ['the child waits on the target', () => {}, WAITS],
    ['the child is active on the target', ({ concord }) => concord.activeIds.add('x'), WAITS],
    ['the child has failed on the target', ({ concord }) => putChild(concord, 'x', 'failed'), WAITS],
    ['the parent is delayed on the source', ({ redis }) => putParent(redis, 'delayed'), WAITS],
    ['a copy was killed', (move) => move.step({ prepare: true, keep: true }, killAt('Concord add p')), WAITS],
    [
      'the source has a new child',
      ({ redis }) => [putChild(redis, 'y'), putParent(redis, 'waiting-children', ['y'])],
      'waiting-children x y',
    ],
    ['the parent has completed on the source', ({ redis }) => putParent(redis, 'completed'), 'completed'],
    ['the target has lost the child too', ({ concord }) => concord.jobs.delete('x'), 'waiting'],
    [
      'the parent ignores the failure of the child',
      ({ concord }) => putChild(concord, 'x', 'failed', { parent: '{"idof":true}' }),
      'waiting x',
    ],
  ];
  for (const [condition, change, parent] of cases)
    it(`leaves the parent as "${parent}" if the source has lost the child and ${condition}`, async () => {
      const move = await moveFlow();
      move.redis.jobs.delete('x');
      putParent(move.redis, 'waiting');
      await change(move);
      for (const prepare of [true, false]) {
        expect((await move.step({ prepare, keep: true })).error).to.equal(undefined);
        expect(describeParent(move.concord)).to.equal(parent);
      }
    });

  it('does not replace the child of a parent that only the target has', async () => {
    const move = await moveFlow();
    move.redis.jobs.delete('p');
    move.redis.isPaused = false;
    expect((await move.step({ prepare: true, keep: true }, killAt('Concord remove x'))).error).to.equal(undefined);
  });
});

/** Tests the commands with which an import links the jobs of a flow. */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import type { ArgumentOf } from '../../../../protocol/schema/operations.js';
import { fromPairs } from '../../../../protocol/schema/primitives/named-values.js';
import { ConcordTarget } from '../../../../tui/bullmq-move/concord-target.js';
import type { Job } from '../../../../tui/bullmq-move/queue-ends.js';
import { patch, stub } from '../../../support/stub.js';

const toJob = (id: string): Job => ({
  id,
  key: `bull:q:${id}`,
  state: 'waiting',
  hash: {},
  opts: {},
  log: [],
  children: [],
});

describe('Concord as the target of an import', () => {
  it('adopts the refused children of a parent in one command, and marks only the last', async () => {
    const marks: boolean[][] = [];
    const command = async (_: string, [_now, items]: ArgumentOf<'bullmq.add'>): Promise<unknown> => {
      marks.push(items.map((item) => fromPairs(item[3]).expected === true));
      return items;
    };
    const cluster = stub<Cluster>({ queue: () => stub<never>(), cache: () => stub<never>() });
    const target = new ConcordTarget({ cluster, tag: '{bull}' }, 'bull', 'q');
    Object.assign(patch(target, { readChildren: async () => [], isUnfinished: async () => true }), { command });
    const jobs = new Map(['a', 'b', 'c'].map(toJob).map((job) => [job.key, job]));
    const children = Array.from(jobs.keys(), (key) => ({ key, standing: 'unprocessed' as const }));
    await target.attachChildren([{ ...toJob('parent'), children }], jobs, new Map());
    expect(marks.slice(1)).to.eql([[false, false, true]]);
  });
});

/** Tests how many jobs a search of a queue reads. */
import { expect } from 'chai';
import { type JobRow, QueueInspector } from '../../../../../protocol/client/queues/queue-inspector.js';
import type { ClusterConnection } from '../../../../../protocol/client/session/connection.js';
import type { ArgumentOf } from '../../../../../protocol/schema/operations.js';
import { fromPairs } from '../../../../../protocol/schema/primitives/named-values.js';
import { stub } from '../../../../support/stub.js';

const JOB_COUNT = 2000;
const LISTED_JOBS = 100;

/** Returns the number of jobs that the search has found, and the size of each page that it has requested. */
async function search(isMatch: (id: number) => boolean, offset = 0) {
  const pageSizes: number[] = [];
  async function request(_target: unknown, _name: unknown, argument: ArgumentOf<'queue.jobs'>) {
    const { most = 0, cursor: [, after = 0] = [] } = fromPairs(argument);
    pageSizes.push(most);
    const last = Math.min(after + most, JOB_COUNT);
    const jobs = Array.from({ length: last - after }, (_, i) => [after + i + 1, 'ready', Buffer.alloc(1)]);
    return Object.entries({ jobs, ...(last < JOB_COUNT && { cursor: [0, last] }) });
  }
  const connection = stub<ClusterConnection>({ request: request as ClusterConnection['request'] });
  const accepts = async ([id]: JobRow) => isMatch(id);
  const inspector = new QueueInspector(connection, { group: 's0', name: 'jobs' });
  return { found: (await inspector.jobs({ n: LISTED_JOBS, offset, accepts }, undefined)).length, pageSizes };
}

describe('a search of a queue', () => {
  it('reads no more jobs than it skips and lists if all jobs match', async () => {
    expect(await search(() => true, 30)).to.deep.equal({ found: 100, pageSizes: [130] });
  });

  it('reads as many further jobs as the share of matches requires', async () => {
    expect(await search((id) => id % 4 === 0)).to.deep.equal({ found: 100, pageSizes: [100, 300] });
  });

  it('reads full pages after a page without a match', async () => {
    expect(await search((id) => id < 100)).to.deep.equal({ found: 99, pageSizes: [100, 2, 500, 500, 500, 500] });
  });
});

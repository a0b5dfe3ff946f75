import { expect } from 'chai';
import { OPERATIONS, type OperationName } from '../../../../protocol/schema/operations.js';
import { BATCHABLE_NAMES } from '../../../../protocol/schema/services/queues/queue-batches.js';
import type { Operation } from '../../../../protocol/schema/services/service.js';

const namesWhere = (matches: (operation: Operation<unknown, unknown>) => unknown) =>
  (Object.keys(OPERATIONS) as OperationName[]).filter((name) => matches(OPERATIONS[name]));

describe('operation traits', () => {
  it('counts every command that returns a job as job handling', () => {
    expect(namesWhere(({ returnsJob, handlesJobs }) => returnsJob && !handlesJobs)).to.deep.equal([]);
  });

  it('classifies every batchable command as either adding or handling jobs', () => {
    expect(namesWhere(({ addsJobs, handlesJobs }) => addsJobs !== handlesJobs)).to.include.members([
      ...BATCHABLE_NAMES,
    ]);
  });

  it('keeps the session alive for every command that reserves messages', () => {
    expect(namesWhere(({ reservesMessages, needsKeepalive }) => reservesMessages && !needsKeepalive)).to.deep.equal([]);
  });

  it('audits every command that purges a queue', () => {
    const purges = ['queue.purge', 'queue.clear', 'queue.empty'];
    expect(namesWhere(({ audit }) => audit !== undefined)).to.include.members(purges);
  });
});

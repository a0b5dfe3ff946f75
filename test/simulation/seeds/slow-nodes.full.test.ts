import { omitStackTraces } from '../../support/stack-traces.js';
import { runUntilReached } from './seed-search.js';

describe('seeds of the slow-nodes workload', () => {
  omitStackTraces();

  it('hold all invariants if a fast node dies while another node is avoided', async () => {
    await runUntilReached('slow-nodes', {
      accepts: ({ nodeIds, olderNodes }) => nodeIds.length === 3 && olderNodes?.length === 0,
      events: ['death beside an avoided node', 'leadership transfer'],
    });
  });
});

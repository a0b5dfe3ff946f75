import { omitStackTraces } from '../../support/stack-traces.js';
import { SLOW_NODE_FAULTS } from '../faults/slow-node-faults.js';
import { runUntilReached } from './seed-search.js';

describe('seeds of the slow-nodes workload', () => {
  omitStackTraces();

  it('hold all invariants under each of their faults, and if a fast node dies while another node is avoided', async () => {
    await runUntilReached('slow-nodes', {
      accepts: ({ nodeIds, olderNodes }) => nodeIds.length === 3 && olderNodes?.length === 0,
      events: [...Object.keys(SLOW_NODE_FAULTS), 'death beside an avoided node', 'leadership transfer'],
    });
  });
});

/** Tests the parts of a restricted status that only a failure fills. */
import { expect } from 'chai';
import { restrictStatus } from '../../../../../node/process/monitoring/restricted-status.js';
import type { NodeState } from '../../../../../protocol/schema/node-state.js';
import { leaderState, statusEvent } from '../../../../support/tui/fake-cluster.js';

describe('the status for a user without `read all`', () => {
  it('reports failures without the keys and error messages that they involve', () => {
    const stopped = { cause: 'entry', index: 7, term: 1, operation: 'line.write', error: 'bad value MARK' } as const;
    const event = statusEvent(
      'n1',
      { c: { ...leaderState('n1'), stopped } },
      {
        cache_losses: [{ group: 's0', at: 1, count: 4, keys: ['MARK'], since_start: true }],
        erasure_delay: { since_ms: 5, error: 'cannot erase MARK' },
        deadlocks: [
          {
            count: 1,
            index: 1,
            length: 1,
            cycle: [{ session: 1, client: 'MARK', mode: 'x', owner: 1, lock: 'MARK', held: true }],
          },
        ],
      },
    );
    const state = restrictStatus((event as { state: NodeState }).state);
    expect(JSON.stringify(state)).not.to.include('MARK');
    expect(state).to.nested.include({
      'groups.c.stopped.index': 7,
      'cache_losses[0].count': 4,
      'erasure_delay.since_ms': 5,
    });
  });
});

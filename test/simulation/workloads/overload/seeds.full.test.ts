/** Runs seeds of the `overload` workload until they have covered both bottlenecks and a snapshot. */
import { omitStackTraces } from '../../../support/stack-traces.js';
import { runUntilReached } from '../../seeds/seed-search.js';

const EVENT_NAMES = ['overloaded disks', 'overloaded links', 'snapshot sent under load'];

describe('seeds whose producers offer more than the cluster can store', () => {
  omitStackTraces();

  it('keep completing jobs, send each byte about once, and recover when the load falls', async () => {
    await runUntilReached('overload', { events: EVENT_NAMES });
  });
});

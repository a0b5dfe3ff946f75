import { omitStackTraces } from '../../../support/stack-traces.js';
import { isCheap, runUntilReached } from '../../seeds/seed-search.js';

const CHECKS = ['stored load', 'loader that throws', 'loader that hangs', 'loader that dies'];

describe('full-length seeds of the web-cache workload', () => {
  omitStackTraces();

  it('hold all invariants through a rolling upgrade, and with loaders that fail', async () => {
    await runUntilReached('web-cache', {
      accepts: (config) => isCheap(config) && config.olderNodes?.length === 3,
      events: ['node upgraded', ...CHECKS.map((check) => `checked: ${check}`)],
    });
  });
});

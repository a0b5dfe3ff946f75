import { omitStackTraces } from '../../../support/stack-traces.js';
import { isCheap, runUntilReached } from '../../seeds/seed-search.js';

const CHECKS = [
  'lookup of an absent key',
  'lookup of an existing key',
  'refused lookup',
  'change of home',
  'read of a released client',
  'release',
  'run with evictions',
  'lease verdict granted',
  'lease verdict retry',
  'stored load',
  'voided load',
];

describe('short seeds of the web-cache workload', () => {
  omitStackTraces();

  it('hold all invariants, and exercise lookups, homes, releases, evictions and loads', async () => {
    await runUntilReached('web-cache', {
      accepts: (config) => isCheap(config) && config.olderNodes?.length === 0,
      length: 'short',
      events: CHECKS.map((check) => `checked: ${check}`),
    });
  });
});

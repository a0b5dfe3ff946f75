import { omitStackTraces } from '../../../support/stack-traces.js';
import { runUntilReached } from '../../seeds/seed-search.js';

const EVENTS_BY_SITUATION = {
  uploads: ['file of several chunks uploaded', 'file overwritten', 'file moved', 'file reverted', 'file removed'],
  'joins and restores': ['join to one node', 'join to several nodes', 'restored backup'],
  'forced removals': ['forced removal', 'forced removal with last copies', 'lost files reported'],
  'full disks': ['node lacks files (obstacle: space)'],
  'purges and expiry': [
    'purged file shares chunks',
    'purged file appended',
    'upload with the chunks of a file that is purged',
    'download of a file that is purged',
    'node down during a purge',
    'expiry after a restore',
    'erased by compact --purge',
    'erased after the grace period',
  ],
  'changes of zones and replicas': ['zone changed', 'zone verdict above 0 checked', 'replication factor changed'],
};

describe('seeds of the file-safety workload', () => {
  omitStackTraces();

  it(`report a true failure tolerance during ${Object.keys(EVENTS_BY_SITUATION).join(', ')}`, async () => {
    await runUntilReached('file-safety', { accepts: () => true, events: Object.values(EVENTS_BY_SITUATION).flat() });
  });
});

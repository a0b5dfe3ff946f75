import { expect } from 'chai';
import { runRestoreMix } from './restore-mix.js';

const RECORD_KINDS = 'job state log result failure successor dead unique open child parent pause turn schedule';
const EVENTS = ['upload', 'killed', 'merged', 'produced', 'refused', 'old receipt', 'partial backup', 'flow'];

describe('random queues that are restored or merged', function () {
  this.timeout(1_800_000);

  it('list and drain like their originals, and lose no job to kills, producers, backups or old receipts, in 100 seeds', async () => {
    const observed = new Set<string>();
    for (let seed = 0; seed < 100; seed++)
      for (const kind of await runRestoreMix(seed).catch((error: Error) => {
        throw Object.assign(error, { message: `seed ${seed}: ${error.message}` });
      }))
        observed.add(kind);
    expect([...observed]).to.include.members([...RECORD_KINDS.split(' '), ...EVENTS]);
  });
});

import { expect } from 'chai';
import { runRestoreMix } from './restore-mix.js';

const RECORD_KINDS = 'job state log result failure successor dead unique open child parent pause turn schedule';

describe('random queues that are restored into another shard', function () {
  this.timeout(900_000);

  it('list and drain like their originals, also if the restore is killed midway, in 100 seeds', async () => {
    const observed = new Set<string>();
    for (let seed = 0; seed < 100; seed++)
      for (const kind of await runRestoreMix(seed).catch((error: Error) => {
        throw Object.assign(error, { message: `seed ${seed}: ${error.message}` });
      }))
        observed.add(kind);
    expect([...observed]).to.have.members([...RECORD_KINDS.split(' '), 'upload', 'killed']);
  });
});

import { expect } from 'chai';
import { withTrace } from '../run.js';
import { runChunkMix } from './chunk-mix.js';

const SEEDS = { min: 3, max: 30 };

describe('a replica that is rebuilt while jobs have chunked bodies and results', function () {
  this.timeout(300_000);

  it('matches a replica that only replays the log, and neither loses nor leaks a chunk', () => {
    const unseen = new Set(['queue.add', 'queue.finish', 'bullmq.add', 'bullmq.stage', 'bullmq.work', 'bullmq.change']);
    for (let seed = 0; seed < SEEDS.min || (unseen.size > 0 && seed < SEEDS.max); seed++)
      for (const operation of withTrace(() => runChunkMix(seed))) unseen.delete(operation);
    expect([...unseen], 'operations that never stored a reference').to.eql([]);
  });
});

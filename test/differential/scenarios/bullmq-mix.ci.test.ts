/** Random arguments rarely name an existing job, so this test runs BullMQ and native clients on the same jobs. */
import { expect } from 'chai';
import { runBullMQMix } from '../bullmq-mix.js';
import { withTrace } from '../run.js';

/** A change of the service changes what a seed does, so further seeds run until each listed call has occurred. */
const SEEDS = { min: 3, max: 30 };

describe('a replica that is rebuilt while BullMQ and native clients share jobs', function () {
  this.timeout(300_000);

  it('matches a replica that only replays the log, keeps positions and open flows consistent, and leaks no rows', () => {
    const unseen = new Set([
      ...['settle complete', 'settle fail', 'settle await', 'change retry', 'change remove', 'change promote'],
      ...[
        'manage clean',
        'manage obliterate',
        'manage open',
        'manage record_events',
        'manage throttle',
        'schedule advance',
        'bullmq.stage result',
        'bullmq.reserve result',
        'queue.spawn result',
      ],
      ...['bullmq.add pending', 'bullmq.schedule pending', 'bullmq.close result', 'kept lock'],
    ]);
    for (let seed = 0; seed < SEEDS.min || (unseen.size > 0 && seed < SEEDS.max); seed++)
      for (const call of withTrace(() => runBullMQMix(seed))) unseen.delete(call);
    expect([...unseen], 'calls that never occurred').to.eql([]);
  });
});

import * as library from 'bullmq';
import { expect } from 'chai';
import { toBullMQError } from '../../../../../protocol/client/adapters/bullmq/failures.js';
import { Pipelines } from '../../../../../protocol/client/adapters/bullmq/pipeline.js';
import { rethrowWithCount } from '../../../../../protocol/client/queues/queue-admin.js';
import { callError, copyError } from '../../../../../protocol/client/session/calls/call-errors.js';

describe('an error that quotes the error of another call', () => {
  it('states only the effect of a BullMQ call that waited for a call in doubt', async () => {
    const timeout = copyError(callError('TIMEOUT', { subject: 'queue mail', isDefinite: false }, 'no response'));
    const pipeline = new Pipelines({ cluster: undefined }).of({}, 'bull');
    const run = () =>
      pipeline
        .run('exclusive', () => Promise.reject(timeout))
        .catch((error) => (toBullMQError(library, error) as Error).message);
    expect(await Promise.all([run(), run()])).to.deep.equal([
      'the Concord cluster is unavailable, and the call may have taken effect: queue mail: no response',
      'the Concord cluster is unavailable, and the call had no effect: it waited for an earlier call, which failed (queue mail: no response)',
    ]);
  });

  it('does not deny the effect of the earlier pages of a call', () => {
    const error = callError('NO_LEADER', { isDefinite: true }, 's0 has no leader');
    expect(() => rethrowWithCount(error, 5)).to.throw(/changed 5 of the jobs: s0 has no leader$/);
  });
});

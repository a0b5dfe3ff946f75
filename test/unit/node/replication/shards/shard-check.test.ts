/** Tests that a shard serves only its own queues, because clients would never find messages in the wrong shard. */
import { expect } from 'chai';
import { checkShard } from '../../../../../node/replication/shards/shard-check.js';
import { OPERATIONS, type OperationName } from '../../../../../protocol/schema/operations.js';
import { encodeArgument } from '../../../../support/services/test-replica.js';

describe('shard ownership check for a request', () => {
  /** Returns the shard (of 32) to which the request is redirected, or undefined if `group` serves it. */
  function redirectTarget(group: string, operation: OperationName, name: string, held = 0): unknown {
    const request = { group, operation: OPERATIONS[operation].number, name };
    return checkShard(request, 32, () => held)?.details['group'];
  }

  it('serves a queue whose name, hash tag or default name maps to this shard', () => {
    expect(redirectTarget('s5', 'queue.enqueue', 'jobs')).to.equal(undefined);
    expect(redirectTarget('s3', 'queue.enqueue', 'jobs{a}')).to.equal(undefined);
    expect(redirectTarget('s31', 'queue.enqueue', ''), 'default').to.equal(undefined);
  });

  it('rejects a queue of another shard, and names the correct shard', () => {
    for (const operation of ['queue.enqueue', 'queue.produce', 'queue.dequeue', 'queue.ack', 'queue.size'] as const)
      expect(redirectTarget('s0', operation, 'jobs'), operation).to.equal('s5');
    expect(redirectTarget('s0', 'queue.enqueue', '')).to.equal('s31');
  });

  it('allows a misplaced queue to be drained, but rejects new messages for it', () => {
    expect(redirectTarget('s0', 'queue.dequeue', 'jobs', 2)).to.equal(undefined);
    expect(redirectTarget('s0', 'queue.size', 'jobs', 2)).to.equal(undefined);
    expect(redirectTarget('s0', 'queue.enqueue', 'jobs', 2)).to.equal('s5');
  });

  it('serves its own cache keys, and operations on the whole shard', () => {
    expect(redirectTarget('s5', 'line.take', 'jobs')).to.equal(undefined);
    expect(redirectTarget('s0', 'line.take', 'jobs')).to.equal('s5');
    expect(redirectTarget('s0', 'line.watch', '')).to.equal(undefined);
    expect(redirectTarget('s0', 'queue.list', '')).to.equal(undefined);
  });

  it('rejects an ack whose follow-up message belongs to another shard', () => {
    const { number: operation } = OPERATIONS['queue.ack'];
    const ackError = (...to: string[]) => {
      const body = encodeArgument('queue.ack', [[[1, 1]], to.map((name) => [name, Buffer.alloc(0), 0, 4] as const)]);
      return checkShard({ group: 's3', operation, name: 'jobs{a}', body }, 32, () => 0)?.message;
    };
    expect([ackError(), ackError('done{a}', 'jobs{a}')]).to.deep.equal([undefined, undefined]);
    expect(ackError('done{a}', 'jobs')).to.equal(
      'queue jobs is in shard s5, but jobs{a} is in s3: put the same {tag} in both names to keep them in one shard',
    );
  });

  it('does not check operations that do not refer to a queue', () => {
    expect(redirectTarget('s0', 'lane.confirm', 'jobs')).to.equal(undefined);
  });
});

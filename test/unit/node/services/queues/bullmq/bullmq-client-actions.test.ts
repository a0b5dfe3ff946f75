/** Tests the actions of `bullmq.manage` with which a client without `write` sets up or slows down its queue. */
import { expect } from 'chai';
import { BullMQService } from '../../../../../../node/services/queues/bullmq/bullmq-service.js';
import { decode, encode } from '../../../../../../protocol/encoding/codec.js';
import { fromPairs } from '../../../../../../protocol/schema/primitives/named-values.js';
import { bullMQKeyOf } from '../../../../../../protocol/schema/services/queues/bullmq-format.js';
import { bullMQJob } from '../../../../../support/services/bullmq-jobs.js';
import { BullMQShard, NOW, QUEUE } from '../../../../../support/services/bullmq-shard.js';

const META_KEY = bullMQKeyOf(QUEUE, 'meta');
const LIMIT = { max: '2', duration: '60000' };

describe("the actions of a BullMQ client that keep an operator's limits", () => {
  let shard: BullMQShard;
  beforeEach(() => {
    shard = new BullMQShard();
    shard.add(bullMQJob('a'), bullMQJob('b'), bullMQJob('c'));
  });

  const writeMeta = (value: unknown) => shard.send('line.write', [encode(value), 0, null], META_KEY);
  const readMeta = () =>
    decode(shard.pair.machine.service(BullMQService)?.jobs.keys.encodedValueOf(META_KEY) as Buffer);
  const open = () => shard.send('bullmq.manage', ['open', [['library', ['bullmq:6', '10']]]]);
  const throttle = (ms: number) => shard.send('bullmq.manage', ['throttle', [['value', ms]]]);
  const windowOf = () => fromPairs(shard.send('bullmq.status', [])).window?.slice(0, 2);

  it('adds the version to the metadata, and keeps its other fields', () => {
    writeMeta({ fields: { ...LIMIT, version: 'bullmq:5' } });
    open();
    expect(readMeta()).to.deep.equal({ fields: { ...LIMIT, version: 'bullmq:6', 'opts.maxLenEvents': '10' } });
  });

  it('does not grow the metadata beyond the size at which its rate limit applies', () => {
    const meta = { fields: { ...LIMIT, padding: 'x'.repeat((16 << 10) - 60) } };
    writeMeta(meta);
    expect(open()).to.equal('TOO_BIG');
    expect(readMeta()).to.deep.equal(meta);
  });

  it('retains events for an hour, unless the queue has its own retention period', () => {
    const recordEvents = () => {
      shard.send('bullmq.manage', ['record_events', []]);
      return Object.fromEntries(shard.send('queue.settings', []));
    };
    expect(recordEvents()).to.include({ keep_ms: 3_600_000, lifecycle_events: true });
    shard.send('queue.configure', [
      [
        ['keep_ms', 5],
        ['lifecycle_events', false],
      ],
    ]);
    expect(recordEvents()).to.include({ keep_ms: 5, lifecycle_events: true });
  });

  it("replaces the window of the worker's own limiter", () => {
    shard.send('bullmq.work', [
      NOW,
      [],
      [
        ['most', 1],
        ['limiter', [2, 60_000]],
      ],
    ]);
    throttle(100);
    expect(windowOf()).to.deep.equal([Number.MAX_SAFE_INTEGER, 100]);
  });

  it('pauses the queue instead of ending the window of a global rate limit', () => {
    writeMeta({ fields: LIMIT });
    shard.fetch();
    throttle(100);
    expect(windowOf()).to.deep.equal([1, 60_000]);
    expect(shard.fetch()).to.deep.equal([]);
    expect(shard.pass(100).fetch(2)).to.have.lengthOf(1);
  });

  it('does not shorten an earlier call of rateLimit()', () => {
    shard.send('bullmq.manage', ['limit', [['value', 60_000]]]);
    throttle(100);
    expect(windowOf()).to.deep.equal([Number.MAX_SAFE_INTEGER, 60_000]);
  });
});

import { expect } from 'chai';
import { encodePressureEntry, encodeTickEntry } from '../../../node/engine/log-entries.js';
import { RULES_V7, RULES_V8, RULES_V9 } from '../../../node/engine/rules.js';
import { NEWEST_ENTRY_VERSION } from '../../../node/raft/entry-batch.js';
import { screenResult } from '../../../node/requests/chunk-screening.js';
import { spaceUseOf } from '../../../node/requests/space-use.js';
import { QUEUE_LIMITS } from '../../../node/services/queues/core/limits.js';
import { decode, encode } from '../../../protocol/encoding/codec.js';
import { encodeReference } from '../../../protocol/schema/chunked-values.js';
import { type ArgumentOf, OPERATIONS, type OperationName, type ResultOf } from '../../../protocol/schema/operations.js';
import { fromPairs } from '../../../protocol/schema/primitives/named-values.js';
import type { BullMQJob, BullMQJobFields } from '../../../protocol/schema/services/queues/bullmq.js';
import { JOB_CHUNK_BYTES } from '../../../protocol/schema/services/queues/job-chunks.js';
import { bullMQJob, settlement } from '../../support/services/bullmq-jobs.js';
import {
  ChunkShard,
  CLIENT,
  idOf,
  NOW,
  OTHER_CLIENT,
  OTHER_QUEUE,
  QUEUE,
  RELEASED_CLIENT,
  SIZE,
} from './chunk-shard.js';

const { value_lease_ms_max, event_value_ms_max } = QUEUE_LIMITS;
const SMALL = encode('small');
const FORGED = encodeReference({ id: 'f'.repeat(32), size: SIZE });
const MISSING_UPLOAD = /^INVALID .*"upload"/;

function chunkedJob(reference: Buffer, jobId: string, fields?: BullMQJobFields): BullMQJob {
  const [inline, ...rest] = bullMQJob(jobId, fields, '');
  return [Buffer.concat([reference, inline]), ...rest];
}

describe('an upload of a chunked value', () => {
  it('survives a restore, and is deleted with its job over several log entries', () => {
    const shard = new ChunkShard();
    const body = shard.upload({ size: 2 * JOB_CHUNK_BYTES + 3 });
    const id = shard.send('queue.enqueue', [body]);
    shard.pair.restoreBackup();
    expect(shard.send('queue.download', [idOf(body), 2])).to.eql(Buffer.of(2, 2, 2));
    shard.send('queue.discard', [id], { session: OTHER_CLIENT });
    shard.propose(encodeTickEntry());
    expect([shard.canDownload(body), shard.pair.tableNames.includes('queues.chunks')]).to.eql([false, true]);
    expect([shard.storedAfter(), shard.pair.tableNames.includes('queues.chunks')]).to.eql([0, false]);
  });

  it('ends with its release, its lease or its session', () => {
    const shard = new ChunkShard();
    const [first] = [shard.upload(), shard.upload()];
    shard.send('queue.release_value', [idOf(first)], { session: OTHER_CLIENT });
    expect(shard.storedAfter()).to.equal(2 * SIZE);
    shard.send('queue.release_value', [idOf(first)]);
    expect([shard.storedAfter(value_lease_ms_max - 1), shard.storedAfter(1)]).to.eql([SIZE, 0]);
    for (let i = 0; i < 9; i++) shard.upload();
    shard.endSession(CLIENT);
    expect(shard.storedAfter()).to.equal(0);
  });

  it('rejects a chunk that is out of order, has the wrong size or comes from another session', () => {
    const shard = new ChunkShard();
    const size = 2 * JOB_CHUNK_BYTES + 1;
    const id = idOf(shard.upload({ size, chunkCount: 1 }));
    const send =
      (index: number, length: number, session = CLIENT) =>
      () =>
        shard.send('queue.upload', [id, size, index, Buffer.alloc(length), 0], { session });
    for (const invalid of [send(2, 1), send(1, 1), send(1, JOB_CHUNK_BYTES, OTHER_CLIENT)])
      expect(invalid).to.throw('INVALID');
  });
});

describe('a reference to a chunked value', () => {
  it('is rejected by every storing command if it is forged, incomplete or of another queue', () => {
    const shard = new ChunkShard();
    shard.send('queue.enqueue', [SMALL]);
    const receipt = shard.consume();
    const [id] = receipt;
    const invalid = [
      FORGED,
      shard.upload({ name: OTHER_QUEUE }),
      shard.upload({ size: JOB_CHUNK_BYTES + 1, chunkCount: 1 }),
      encodeReference({ id: idOf(shard.upload()), size: 1 }),
    ];
    const rejects = <N extends OperationName>(operation: N, argument: ArgumentOf<N>) =>
      expect(() => shard.send(operation, argument), operation).to.throw(MISSING_UPLOAD);
    for (const value of invalid) {
      rejects('queue.enqueue', [value]);
      rejects('queue.enqueue_many', [[value]]);
      rejects('queue.produce', [[[value, 0, 4, '', 0]], 0]);
      rejects('queue.add', [[[value, []]]]);
      rejects('queue.ack', [[receipt], [[QUEUE, value, 0, 4]]]);
      rejects('queue.finish', [...receipt, value]);
      rejects('queue.work', [[[...receipt, value]], 0, 0, 0, false]);
      rejects('transaction.commit', [[], [], [[QUEUE, ...receipt, value]], []]);
      rejects('bullmq.add', [NOW, [chunkedJob(value, 'a')], []]);
      rejects('bullmq.stage', [1, [bullMQJob('a', { result: value })]]);
      rejects('bullmq.work', [NOW, [settlement(id, 'complete', { result: value })], []]);
      rejects('bullmq.change', [id, 'data', [['reference', value]]]);
    }
    expect(() => shard.send('queue.schedule', ['s', shard.upload(), 4, '', '', 1000, false])).to.throw('TOO_BIG');
  });

  it('is an ordinary body before rules 8', () => {
    const shard = new ChunkShard({}, RULES_V7);
    const id = shard.send('queue.enqueue', [FORGED]);
    expect(shard.send('queue.dequeue', [0], { session: RELEASED_CLIENT })).to.eql([id, FORGED]);
  });
});

describe('the chunks of a job', () => {
  it('are not delivered without acknowledgement', () => {
    const shard = new ChunkShard();
    const [, id] = shard.send('queue.enqueue_many', [[SMALL, shard.upload()]]);
    const takeAll = () => shard.send('queue.consume', [9, 0, 0, true]);
    expect(takeAll()).to.have.length(1);
    for (const take of [takeAll, () => shard.send('queue.dequeue', [0]), () => shard.send('queue.take', [0])])
      expect(take).to.throw(/^WRONG_STATE .*"chunked"/);
    expect(shard.consume()).to.eql([id, 1]);
  });

  it('stay for the listeners of a result whose job is not retained', () => {
    const shard = new ChunkShard();
    shard.send('queue.configure', [[['keep_ms', 3_600_000]]]);
    shard.send('queue.add', [[[shard.upload(), [['keep_completed', 0]]]]]);
    shard.send('queue.finish', [...shard.consume(), shard.upload()]);
    expect([shard.storedAfter(event_value_ms_max - 1), shard.storedAfter(1)]).to.eql([SIZE, 0]);
  });

  it("can be read through the parent's queue only if they are the result of a child", () => {
    const shard = new ChunkShard();
    const [body, result] = [shard.upload(), shard.upload()];
    shard.send('queue.commit', [
      [],
      [
        [OTHER_QUEUE, SMALL, []],
        [QUEUE, body, [['parent', [0, 'fail']]]],
      ],
    ]);
    expect(shard.canDownload(body, OTHER_QUEUE)).to.equal(false);
    shard.send('queue.finish', [...shard.consume(), result]);
    expect([shard.storedAfter(), shard.canDownload(result, OTHER_QUEUE)]).to.eql([SIZE, true]);
    shard.send('queue.finish', [...shard.consume(OTHER_QUEUE), null], { name: OTHER_QUEUE });
    expect(shard.storedAfter()).to.equal(0);
  });

  it('are replaced by an update, which keeps the options of a BullMQ job', () => {
    const shard = new ChunkShard();
    const [first, second] = [shard.upload(), shard.upload()];
    const body = () => fromPairs(shard.send('bullmq.job', ['a', ['body']])).parts?.[0];
    shard.send('bullmq.add', [NOW, [chunkedJob(first, 'a')], []]);
    shard.send('bullmq.change', ['a', 'data', [['reference', second]]]);
    expect([shard.canDownload(first), body()]).to.eql([false, chunkedJob(second, 'a')[0]]);
    shard.send('bullmq.change', ['a', 'data', [['text', '{}']]]);
    expect([shard.storedAfter(), body()]).to.eql([0, bullMQJob('a')[0]]);
  });

  it('outlive the session of the producer in a committed flow and in a successor', () => {
    const shard = new ChunkShard();
    const dedup = { dedup: 'x', keep_last: true };
    shard.send('bullmq.add', [NOW, [bullMQJob('holder', dedup)], []]);
    const [id] = shard.send('queue.consume', [1, 0, 0, false], { session: OTHER_CLIENT })[0] ?? [0];
    for (const jobId of ['replaced', 'last'])
      shard.send('bullmq.add', [NOW, [chunkedJob(shard.upload(), jobId, dedup)], []]);
    shard.send('bullmq.stage', [1, [...'abcdefgh'].map((jobId) => chunkedJob(shard.upload(), jobId)).reverse()]);
    shard.send('bullmq.add', [NOW, [], [['staged', [1, 8]]]]);
    shard.endSession(CLIENT);
    expect(shard.storedAfter()).to.equal(9 * SIZE);
    shard.send('bullmq.work', [NOW, [settlement(id, 'complete')], []], { session: OTHER_CLIENT });
    expect(shard.queues.lifecycle.chunks.usage.total.unfinished).to.equal(9 * SIZE);
  });
});

describe('the limits on chunked values', () => {
  it('count an upload and a body towards the size of the queue, and a dead letter as such', () => {
    const shard = new ChunkShard({ bytes_max: 1.5 * SIZE });
    const body = shard.upload();
    expect(() => shard.upload()).to.throw('QUEUE_FULL');
    const id = shard.send('queue.enqueue', [body]);
    expect(() => shard.send('queue.enqueue', [Buffer.alloc(SIZE)])).to.throw('QUEUE_FULL');
    shard.send('queue.reject', [...shard.consume(), 'failed']);
    shard.send('queue.enqueue', [shard.upload()]);
    expect(() => shard.send('queue.retry', [id])).to.throw('QUEUE_FULL');
  });

  it('accept the result of a running job in a full queue and shard, and on a full disk', () => {
    const shard = new ChunkShard({ bytes_max: 1, job_chunk_bytes_max: SIZE - 1 });
    const id = shard.send('queue.enqueue', [encode(1)]);
    const body = encode([idOf(FORGED), 1, 0, Buffer.of(1), String(id)]);
    const command = { operation: OPERATIONS['queue.upload'].number, name: QUEUE, body };
    const spaceUse = () => spaceUseOf(command, { machine: shard.pair.machine, suspended: false });
    expect(() => shard.upload({ job: id })).to.throw('QUEUE_FULL');
    expect(spaceUse()).to.equal('new');
    shard.consume();
    shard.upload({ job: id });
    expect(spaceUse()).to.equal('finishing');
    expect(() => shard.upload({ job: id })).to.throw('QUEUE_FULL');
  });

  it('bound what the leases of running jobs keep', () => {
    const shard = new ChunkShard({ bytes_max: 1.5 * SIZE, chunked_value_bytes_max: SIZE });
    const job = shard.send('queue.enqueue', [SMALL]);
    shard.upload();
    expect(() => shard.upload()).to.throw('QUEUE_FULL');
    shard.consume();
    for (let i = 0; i < 2; i++) shard.upload({ job });
    expect(() => shard.upload({ job })).to.throw('QUEUE_FULL');
  });

  it('drop completed jobs by their chunked size, at the limit and under disk pressure', () => {
    const shard = new ChunkShard({ completed_bytes_max: 7 * SIZE });
    for (let i = 0; i < 4; i++) {
      shard.send('queue.add', [[[shard.upload(), [['keep_completed', 9]]]]]);
      shard.send('queue.finish', [...shard.consume(), shard.upload()]);
    }
    expect(shard.storedAfter()).to.equal(6 * SIZE);
    shard.propose(encodePressureEntry({ jobs_max: 8, dropTarget: SIZE }));
    expect(shard.storedAfter()).to.equal(4 * SIZE);
  });
});

describe('the chunked result of a removed job', () => {
  const EVENT_AGE_MS = 2000;

  function createShard(limits = {}, rules = NEWEST_ENTRY_VERSION): ChunkShard {
    const shard = new ChunkShard(limits, rules);
    shard.send('queue.configure', [[['keep_ms', 3_600_000]]]);
    return shard;
  }

  function complete(shard: ChunkShard, keep_completed = 0, name = QUEUE): Buffer {
    shard.send('queue.add', [[[SMALL, [['keep_completed', keep_completed]]]]], { name });
    const result = shard.upload({ name });
    shard.send('queue.finish', [...shard.consume(name), result], { name });
    return result;
  }

  it('stays for its listeners while space suffices, also in a backup', () => {
    const shard = createShard();
    complete(shard);
    shard.pair.restoreBackup();
    expect([shard.storedAfter(event_value_ms_max - 1), shard.storedAfter(1)]).to.eql([SIZE, 0]);
  });

  for (const rules of [RULES_V8, NEWEST_ENTRY_VERSION])
    it(`${rules < RULES_V9 ? 'stays' : 'gives way'} while new data is refused, under the rules ${rules}`, () => {
      const shard = createShard({}, rules);
      complete(shard);
      shard.propose(encodePressureEntry({ jobs_max: 8, dropTarget: 0 }));
      expect([shard.storedAfter(EVENT_AGE_MS - 1), shard.storedAfter(1)]).to.eql([SIZE, rules < RULES_V9 ? SIZE : 0]);
    });

  it("gives way at the shard's limit of chunks, oldest first", () => {
    const shard = createShard({ job_chunk_bytes_max: 3 * SIZE, chunked_value_bytes_max: SIZE });
    const results = [0, 1, 2].map(() => complete(shard));
    shard.storedAfter(EVENT_AGE_MS);
    expect(results.map((result) => shard.canDownload(result))).to.eql([false, true, true]);
  });

  it('is dropped in place of retained jobs, even if that must wait for its listeners', () => {
    const shard = createShard();
    const results = [complete(shard, 1, OTHER_QUEUE), complete(shard), complete(shard)];
    expect(shard.queues.history.bytes).to.be.above(3 * SIZE);
    const dropAfter = (ms: number) => {
      shard.storedAfter(ms);
      shard.propose(encodePressureEntry({ jobs_max: null, dropTarget: SIZE }));
      shard.storedAfter();
      return results.map((result, i) => shard.canDownload(result, i === 0 ? OTHER_QUEUE : QUEUE));
    };
    expect(dropAfter(0)).to.eql([true, true, true]);
    expect(dropAfter(EVENT_AGE_MS)).to.eql([true, false, true]);
  });

  it('gives way if retention has removed the job, and stays if it has not', () => {
    const shard = createShard();
    const results = [complete(shard, 1), complete(shard, 1)];
    shard.propose(encodePressureEntry({ jobs_max: 8, dropTarget: 0 }));
    shard.storedAfter(EVENT_AGE_MS);
    expect(results.map((result) => shard.canDownload(result))).to.eql([false, true]);
  });
});

describe('a client that cannot download chunks', () => {
  const released = { session: RELEASED_CLIENT };
  function screen<N extends OperationName>(shard: ChunkShard, name: N, argument: ArgumentOf<N>) {
    const bytes = encode(shard.send(name, argument));
    const outcome = screenResult({ operation: OPERATIONS[name].number, name: QUEUE }, bytes, shard.pair);
    return outcome?.form === 'result' ? decode(outcome.bytes) : outcome?.code;
  }

  it('gets the jobs before a chunked one, and then an error that leaves the job undelivered', () => {
    const shard = new ChunkShard();
    const [, id] = shard.send('queue.enqueue_many', [[SMALL, shard.upload()]]);
    expect(shard.send('queue.consume', [9, 0, 0, false], released)).to.have.length(1);
    expect(() => shard.send('queue.dequeue', [0], released)).to.throw('WRONG_STATE');
    expect(shard.consume()).to.eql([id, 1]);
  });

  it('leaves a chunked job to the consumer that waits behind it', () => {
    const shard = new ChunkShard();
    for (const session of [RELEASED_CLIENT, OTHER_CLIENT])
      shard.send('queue.consume', [1, 1000, 0, false], { session });
    const id = shard.send('queue.enqueue', [shard.upload()]);
    shard.storedAfter();
    expect(shard.pair.machine.cachedResponse(RELEASED_CLIENT, 1)).to.include({ code: 'WRONG_STATE' });
    expect(shard.queues.isHeldBy(OTHER_CLIENT, QUEUE, id, 1)).to.equal(true);
  });

  it('does not get a reference through an update of its unconfirmed delivery', () => {
    const shard = new ChunkShard();
    const id = shard.send('queue.enqueue', [SMALL]);
    shard.send('queue.consume', [1, 0, 0, false], released);
    expect(() => shard.send('bullmq.change', [id, 'data', [['reference', shard.upload()]]])).to.throw('WRONG_STATE');
  });

  it('cannot read a chunked body, but reads a native result and a value that contains a reference', () => {
    const shard = new ChunkShard();
    shard.send('queue.configure', [[['keep_completed', 9]]]);
    const [small = 0, large = 0] = shard.send('queue.enqueue_many', [[encode(FORGED), shard.upload()]]);
    shard.send('queue.finish', [...shard.consume(), shard.upload()]);
    expect([screen(shard, 'queue.get', [small]), screen(shard, 'queue.get', [large])]).to.eql([undefined, 'TOO_BIG']);
    expect(screen(shard, 'queue.peek', ['', 9, 0, 9])).to.equal('TOO_BIG');
  });

  it('misses only the event with a chunked BullMQ result', () => {
    const shard = new ChunkShard();
    shard.send('queue.configure', [[['keep_ms', 60_000]]]);
    shard.send('bullmq.add', [NOW, [bullMQJob('a'), bullMQJob('b')], []]);
    for (const result of [shard.upload(), SMALL]) shard.send('queue.finish', [...shard.consume(), result]);
    const { missed, events } = fromPairs(screen(shard, 'queue.follow', [['after', 0]]) as ResultOf<'queue.follow'>);
    expect([missed, events?.map((event) => event.at(-1))]).to.eql([1, ['b']]);
    expect(screen(shard, 'bullmq.job', ['a', ['result']])).to.equal('TOO_BIG');
  });
});

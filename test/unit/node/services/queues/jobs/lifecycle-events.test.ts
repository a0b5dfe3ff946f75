/** Tests the opt-in events, and the read that selects and numbers events. */
import { expect } from 'chai';
import { encode } from '../../../../../../protocol/encoding/codec.js';
import { EVENT_ROW } from '../../../../../../protocol/schema/services/queues/queue-events.js';
import { createKeyedShard } from '../../../../../support/services/keyed-shard.js';
import { WORKER_A, WORKER_B } from '../../../../../support/services/queue-shard-fixture.js';

const SETTINGS = { keep_ms: 60_000, lifecycle_events: true };

function eventsOf(shard: ReturnType<typeof createKeyedShard>, job?: number): string[] {
  const { events = [] } = shard.follow({ after: 0, lifecycle: true, job });
  return events.map(([, id, kind]) => `${kind} ${id}`);
}

describe('lifecycle events', () => {
  it('report each state of a job that is delayed, fails and completes', () => {
    const shard = createKeyedShard(SETTINGS);
    shard.add({ delay_ms: 100 });
    shard.replica.advance(100);
    shard.nack(WORKER_A, ...shard.take(), 0);
    shard.ack(WORKER_A, ...shard.take());
    expect(eventsOf(shard).join(', ')).to.equal(
      'added 1, delayed 1, ready 1, taken 1, failed 1, ready 1, taken 1, completed 1, drained 0',
    );
  });

  it('report a job as ready before a waiting worker takes it in the same command', () => {
    const shard = createKeyedShard(SETTINGS);
    shard.run(WORKER_A, 'queue.work', [[], 1, 5000, 0, false]);
    shard.send('queue.enqueue', [encode(1)]);
    expect(eventsOf(shard)).to.deep.equal(['added 1', 'ready 1', 'taken 1']);
  });

  it('report a quarantined job as delayed until an idle worker takes it', () => {
    const shard = createKeyedShard(SETTINGS);
    shard.add();
    shard.add();
    shard.consume(WORKER_A, 2);
    shard.end(WORKER_A);
    shard.replica.advance(5000);
    shard.consume(WORKER_B);
    expect(eventsOf(shard, 1).join(', ')).to.equal('added 1, ready 1, taken 1, released 1, delayed 1, taken 1');
  });

  it('report a parent as ready only after its child has completed', () => {
    const shard = createKeyedShard(SETTINGS);
    shard.send('queue.commit', [
      [],
      [
        ['jobs', encode(0), []],
        ['jobs', encode(1), [['parent', [0, 'fail']]]],
      ],
    ]);
    shard.ack(WORKER_A, ...shard.take());
    expect(eventsOf(shard)).to.deep.equal(['added 1', 'added 2', 'ready 2', 'taken 2', 'completed 2', 'ready 1']);
  });

  it('report pauses and custom values for the whole queue', () => {
    const shard = createKeyedShard(SETTINGS);
    for (const paused of [true, true, false]) shard.configure({ paused });
    expect(shard.send('queue.emit', [['value', encode(7)]])).to.deep.equal([['number', 3]]);
    expect(eventsOf(shard)).to.deep.equal(['paused 0', 'resumed 0', 'custom 0']);
  });

  it('are hidden from the reads of 0.3.0, and are never the status of a job', () => {
    const shard = createKeyedShard(SETTINGS);
    const [id] = shard.add();
    shard.nack(WORKER_A, ...shard.take(), 0);
    expect(shard.read('queue.events', [0])[2].map(([, kind]) => kind)).to.deep.equal(['failed']);
    expect(shard.read('queue.report', [id])[1]?.[0]).to.equal('failed');
  });

  it('are neither recorded nor readable without the setting, which needs `keep_ms`', () => {
    const shard = createKeyedShard({ keep_ms: 60_000 });
    shard.complete();
    expect(shard.follow({ after: 0 }).last).to.equal(1);
    expect([shard.read('queue.follow', [['lifecycle', true]]), shard.send('queue.emit', [])]).to.deep.equal([
      'INVALID',
      'INVALID',
    ]);
    expect(shard.configure({ keep_ms: 0, lifecycle_events: true })).to.equal('INVALID');
  });
});

describe('a read of job events', () => {
  it("selects one job's events, also from a purge of many jobs", () => {
    const shard = createKeyedShard(SETTINGS);
    for (let i = 0; i < 3; i++) shard.add();
    shard.send('queue.clear', ['', 0]);
    expect(eventsOf(shard, 2)).to.deep.equal(['added 2', 'ready 2', 'purged 2']);
  });

  it("returns a completed job's result in the declared field", () => {
    const shard = createKeyedShard({ keep_ms: 60_000 });
    shard.complete({}, 'sent');
    const { events = [] } = shard.follow({ after: 0 });
    expect(events.map((row) => EVENT_ROW.toFields(row).value)).to.deep.equal([encode('sent')]);
  });

  it('returns the name and key of a job that is gone', () => {
    const shard = createKeyedShard({ keep_ms: 60_000 });
    shard.add({ name: 'n', key: 'k', unique: 'u' });
    shard.add({ unique: 'u', on_duplicate: 'replace' });
    expect(shard.follow({ after: 0 }).events).to.deep.equal([[1, 1, 'replaced', 0, encode(2), 'n', 'k']]);
  });

  it('counts the events that were discarded after the cursor', () => {
    const shard = createKeyedShard({ keep_ms: 60_000 }, { job_events_max: 2 });
    for (let i = 0; i < 5; i++) shard.complete();
    expect(shard.follow({ after: 1 })).to.include({ missed: 2, last: 5, more: false });
  });
});

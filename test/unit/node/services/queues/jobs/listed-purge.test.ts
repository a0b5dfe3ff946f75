/** Tests the commands of `purge --match`: the purge of listed jobs, and the erasure of their events. */
import { expect } from 'chai';
import { encode } from '../../../../../../protocol/encoding/codec.js';
import { createKeyedShard } from '../../../../../support/services/keyed-shard.js';
import { WORKER_A } from '../../../../../support/services/queue-shard-fixture.js';

const KEEP_MS = 60_000;

describe('a purge of listed jobs', () => {
  it('removes only the listed jobs that are in a purged state', () => {
    const shard = createKeyedShard({ keep_ms: KEEP_MS });
    const [completed, dead] = [shard.complete(), shard.kill()];
    shard.add();
    const [taken] = shard.take();
    const [[ready], [unlisted]] = [shard.add(), shard.add()];
    const ids = [completed, dead, taken, ready, ready, 99];
    expect(shard.clean({ ids })).to.deep.equal({ count: 2 });
    expect([completed, taken, unlisted].map(shard.stateOf)).to.deep.equal(['completed', 'taken', 'ready']);
    expect(shard.clean({ ids, state: 'completed' })).to.deep.equal({ count: 1 });
    expect(shard.list({})).to.deep.equal([taken, unlisted]);
  });

  it('keeps the listed jobs that are too young', () => {
    const shard = createKeyedShard({ keep_ms: KEEP_MS });
    const old = shard.complete();
    shard.replica.advance(5000);
    const young = shard.complete();
    expect(shard.clean({ ids: [young, old], state: 'completed', older_than_ms: 1000 })).to.deep.equal({ count: 1 });
    expect(shard.list({ state: 'completed' })).to.deep.equal([young]);
  });

  it('continues at its cursor after the work budget has ended', () => {
    const shard = createKeyedShard();
    const ids = Array.from({ length: 1000 }, () => shard.add()[0]);
    const counts: number[] = [];
    for (let cursor: number[] | undefined = []; cursor !== undefined;) {
      const page = shard.clean({ ids, cursor });
      counts.push(page.count ?? 0);
      ({ cursor } = page);
    }
    expect(counts).to.have.length.above(1);
    expect([counts.reduce((sum, count) => sum + count), shard.list({})]).to.deep.equal([1000, []]);
  });
});

describe('the erasure of job events', () => {
  function setUp() {
    const shard = createKeyedShard({ keep_ms: KEEP_MS, lifecycle_events: true });
    for (const key of ['ada', 'grace']) {
      shard.add({ key });
      const receipt = shard.take();
      shard.ask(WORKER_A, 'queue.progress', [...receipt, encode(50)]);
      shard.ask(WORKER_A, 'queue.finish', [...receipt, encode(key)]);
    }
    shard.clean({ ids: [1], state: 'completed' });
    const read = () => shard.follow({ after: 0, lifecycle: true });
    const before = read().events ?? [];
    shard.send('queue.erase_events', [before.map(([number]) => number)]);
    return { shard, before, after: read() };
  }

  it('leaves only a `purged` event of a job that is gone', () => {
    const { after } = setUp();
    const rows = after.events?.filter(([, id]) => id === 1).map(([, , ...rest]) => rest);
    expect(rows).to.deep.equal([['purged', 0, null, '', '']]);
    expect(after.missed).to.equal(0);
  });

  it('keeps the events of a job that the queue retains', () => {
    const { before, after } = setUp();
    const ofRetainedJob = (events = before) => events.filter(([, id]) => id === 2);
    expect(ofRetainedJob(after.events)).to.have.length(5).and.deep.equal(ofRetainedJob());
  });

  it('leaves no bytes counted after all events have expired', () => {
    const { shard } = setUp();
    shard.replica.advance(2 * KEEP_MS);
    expect(shard.replica.machine.resourceUsage()['queue_event_bytes']?.held).to.equal(0);
  });
});

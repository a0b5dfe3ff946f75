/** The judge of work queues: what it takes for explained, and what for a broken promise. */
import { expect } from 'chai';
import {
  checkJobHistory,
  type DeliveryRecord,
  type JobHistory,
  type ProduceRecord,
  type WorkerAction,
} from '../simulation/work-judge.js';

/** A message that was produced at 0, came to Ann at 10 for a second, and was acknowledged at 20. */
const product: ProduceRecord = {
  queue: 'jobs',
  body: 'a',
  priority: 4,
  delay_ms: 0,
  expire_ms: 0,
  dedup: '',
  asked: 0,
  told: 1,
  ending: 'ok',
  id: 1,
  duplicate: false,
};
const first: DeliveryRecord = {
  queue: 'jobs',
  id: 1,
  body: 'a',
  delivery: 1,
  failures: 0,
  worker: 'Ann',
  session: 11,
  asked: 9,
  told: 10,
  visibility_ms: 1000,
};
const second = (told: number): DeliveryRecord => ({
  ...first,
  delivery: 2,
  worker: 'Ben',
  session: 12,
  asked: told - 1,
  told,
});
const word = (
  what: WorkerAction['what'],
  of: DeliveryRecord,
  asked: number,
  more: Partial<WorkerAction> = {},
): WorkerAction => ({
  what,
  of,
  ms: null,
  effects: [],
  asked,
  told: asked + 1,
  ending: 'ok',
  late: false,
  ...more,
});

function judged(facts: Partial<JobHistory>) {
  return checkJobHistory({
    produces: [product],
    deliveries: [first],
    actions: [word('ack', first, 20)],
    redrives: [],
    limits: [],
    drainedAt: 100_000,
    hasEnded: () => false,
    hasWallTimeSince: () => 0,
    ...facts,
  });
}
const broken = (facts: Partial<JobHistory>) => judged(facts).violations.join();

describe('work queue checker of the simulator', () => {
  it('reports no violation if a message is delivered and acknowledged', () => {
    expect(judged({})).to.include({ lost: 0, unexpected: 0 }).and.have.property('violations').that.deep.equals([]);
  });

  it('reports a produced message that was never acknowledged as lost, unless it expired', () => {
    expect(broken({ actions: [] })).to.contain('is lost');
    expect(broken({ produces: [{ ...product, expire_ms: 50 }], actions: [] })).to.equal('');
    expect(broken({ produces: [{ ...product, expire_ms: 1e9 }], actions: [] })).to.contain('is lost');
    expect(broken({ produces: [{ ...product, ending: 'unknown' }], deliveries: [], actions: [] })).to.equal('');
  });

  it('reports a delivery that no produce request explains', () => {
    expect(judged({ produces: [] })).to.include({ unexpected: 1 });
    expect(broken({ produces: [{ ...product, ending: 'refused' }] })).to.contain('was never produced');
    expect(broken({ produces: [{ ...product, delay_ms: 5000 }] })).to.contain('with a delay');
    expect(broken({ deliveries: [first, { ...first, id: 2 }] })).to.contain('produced twice');
  });

  it('accepts a redelivery only if a timeout, nack, redrive or session end explains it', () => {
    const twice = (told: number, ...words: WorkerAction[]) => {
      const again = second(told);
      return judged({ deliveries: [first, again], actions: [...words, word('ack', again, told + 5)] });
    };
    expect(twice(500).violations.join()).to.contain('while Ann had it');
    expect(twice(1500).redeliveries).to.include({ timeout: 1 });
    expect(twice(500, word('nack', first, 20)).redeliveries).to.include({ nack: 1 });
    expect(twice(500, word('nack', first, 20, { ms: 5000 })).violations.join()).to.contain('while Ann had it');
    expect(twice(1500, word('extend', first, 20, { ms: 5000 })).violations.join()).to.contain('while Ann had it');
    expect(twice(500, word('ack', first, 20)).violations.join()).to.contain('after it had been acknowledged');
    const deadAndRedriven = {
      deliveries: [first, second(500)],
      actions: [word('nack', first, 20, { ms: 5000 }), word('ack', second(500), 505)],
      redrives: [{ queue: 'jobs', asked: 400 }],
    };
    expect(judged(deadAndRedriven).redeliveries, 'the message had become a dead letter').to.include({ redriven: 1 });
    expect(judged({ deliveries: [first, second(500)], hasEnded: (session) => session === 11 }).redeliveries).to.include(
      {
        session: 1,
      },
    );
  });

  it("accepts a failure count for a worker's death only if the worker had no other message in flight", () => {
    const hasEnded = (session: number) => session === 11;
    const ended = (failures: number, deliveries: DeliveryRecord[], more: Partial<JobHistory> = {}) => {
      const again = { ...second(500), failures };
      const facts = { deliveries: [...deliveries, again], actions: [word('ack', again, 505)], hasEnded, ...more };
      return broken({ ...facts, produces: [product, { ...product, body: 'b', ending: 'unknown', id: 2 }] });
    };
    const other = { ...first, id: 2, body: 'b' };
    expect(ended(1, [first])).to.equal('');
    expect(ended(1, []), 'no worker received delivery 1').to.contain('no worker received it');
    expect(ended(0, [first, other])).to.equal('');
    expect(ended(1, [first, other])).to.contain(
      'jobs 1 was blamed for the death of Ann, which had other messages in flight',
    );
    expect(ended(1, [first, { ...other, visibility_ms: 100 }]), 'the other message had timed out').to.equal('');
    expect(
      ended(1, [first, other], { hasWallTimeSince: () => 1000 }),
      'under the rules of an earlier release',
    ).to.equal('');
  });

  it('allows only one worker to acknowledge a message and produce its follow-up messages', () => {
    const again = second(1500);
    const words = (...more: WorkerAction[]) => broken({ deliveries: [first, again], actions: more });
    expect(words(word('ack', first, 1600))).to.contain('acknowledged by Ann while Ben had it');
    expect(words(word('ack', again, 1600), word('ack', first, 1700, { late: true }))).to.equal('');
    const slow = word('ack', first, 1550, { late: true, told: 1700 });
    expect(words(word('ack', again, 1600), slow), 'the ack was in flight for a long time').to.equal('');
    const [one, other] = [{ effects: ['b'] }, { effects: ['c'], late: true }];
    expect(words(word('ack', again, 1600, one), word('ack', first, 1700, other))).to.contain('both times');
  });

  it('reports a stale receipt error for a message that the worker still had', () => {
    const stale = word('ack', first, 20, { ending: 'refused', code: 'STALE_RECEIPT' });
    expect(broken({ actions: [stale] })).to.contain('Ann could not ack jobs 1, which it had');
  });

  it('checks delivery order, concurrency limits and deduplication', () => {
    const other = { ...product, body: 'b', id: 2 };
    const early = { ...first, id: 2, body: 'b', asked: 3, told: 4 };
    const actions = [word('ack', first, 20), word('ack', early, 21)];
    const both = { produces: [product, other], deliveries: [early, first], actions };
    expect(broken(both)).to.contain('was ahead of it');
    expect(broken({ ...both, produces: [{ ...product, priority: 0 }, other] })).to.equal('');
    expect(broken({ ...both, produces: [{ ...product, priority: 9 }, other] })).to.contain('was ahead of it');
    const limits = [{ queue: 'jobs', most: 1, since: 0 }];
    const late = { ...early, asked: 111, told: 112 };
    const taken = { ...both, deliveries: [first, late], limits };
    const acks = [word('ack', first, 500), word('ack', late, 501)];
    expect(broken({ ...taken, actions: acks })).to.contain('above the concurrency limit');
    expect(
      broken({ ...taken, actions: [word('extend', first, 20, { ms: 50 }), ...acks] }),
      'the extend shortened the visibility timeout',
    ).to.equal('');
    const named = [product, other].map((one) => ({ ...one, dedup: 'order-7' }));
    expect(broken({ ...both, produces: named })).to.contain('was not deduplicated');
  });
});

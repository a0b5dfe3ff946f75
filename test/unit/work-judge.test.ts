/** The judge of work queues: what it takes for explained, and what for a broken promise. */
import { expect } from 'chai';
import { type Delivery, type Facts, judgeWork, type Product, type Word } from '../simulation/work-judge.js';

/** A message that was produced at 0, came to Ann at 10 for a second, and was acknowledged at 20. */
const product: Product = {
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
const first: Delivery = {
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
const second = (told: number): Delivery => ({
  ...first,
  delivery: 2,
  worker: 'Ben',
  session: 12,
  asked: told - 1,
  told,
});
const word = (what: Word['what'], of: Delivery, asked: number, more: Partial<Word> = {}): Word => ({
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

function judged(facts: Partial<Facts>) {
  return judgeWork({
    products: [product],
    deliveries: [first],
    words: [word('ack', first, 20)],
    redrives: [],
    limits: [],
    emptied: 100_000,
    hasEnded: () => false,
    datedSince: () => 0,
    ...facts,
  });
}
const broken = (facts: Partial<Facts>) => judged(facts).broken.join();

describe('work queue checker of the simulator', () => {
  it('reports no violation if a message is delivered and acknowledged', () => {
    expect(judged({})).to.include({ lost: 0, unexpected: 0 }).and.have.property('broken').that.deep.equals([]);
  });

  it('reports a produced message that was never acknowledged as lost, unless it expired', () => {
    expect(broken({ words: [] })).to.contain('is lost');
    expect(broken({ products: [{ ...product, expire_ms: 50 }], words: [] })).to.equal('');
    expect(broken({ products: [{ ...product, expire_ms: 1e9 }], words: [] })).to.contain('is lost');
    expect(broken({ products: [{ ...product, ending: 'unknown' }], deliveries: [], words: [] })).to.equal('');
  });

  it('reports a delivery that no produce request explains', () => {
    expect(judged({ products: [] })).to.include({ unexpected: 1 });
    expect(broken({ products: [{ ...product, ending: 'refused' }] })).to.contain('was never produced');
    expect(broken({ products: [{ ...product, delay_ms: 5000 }] })).to.contain('with a delay');
    expect(broken({ deliveries: [first, { ...first, id: 2 }] })).to.contain('produced twice');
  });

  it('accepts a redelivery only if a timeout, nack, redrive or session end explains it', () => {
    const twice = (told: number, ...words: Word[]) => {
      const again = second(told);
      return judged({ deliveries: [first, again], words: [...words, word('ack', again, told + 5)] });
    };
    expect(twice(500).broken.join()).to.contain('while Ann had it');
    expect(twice(1500).again).to.include({ timeout: 1 });
    expect(twice(500, word('nack', first, 20)).again).to.include({ nack: 1 });
    expect(twice(500, word('nack', first, 20, { ms: 5000 })).broken.join()).to.contain('while Ann had it');
    expect(twice(1500, word('extend', first, 20, { ms: 5000 })).broken.join()).to.contain('while Ann had it');
    expect(twice(500, word('ack', first, 20)).broken.join()).to.contain('after it had been acknowledged');
    const deadAndRedriven = {
      deliveries: [first, second(500)],
      words: [word('nack', first, 20, { ms: 5000 }), word('ack', second(500), 505)],
      redrives: [{ queue: 'jobs', asked: 400 }],
    };
    expect(judged(deadAndRedriven).again, 'the message had become a dead letter').to.include({ redriven: 1 });
    expect(judged({ deliveries: [first, second(500)], hasEnded: (session) => session === 11 }).again).to.include({
      session: 1,
    });
  });

  it("accepts a failure count for a worker's death only if the worker had no other message in flight", () => {
    const hasEnded = (session: number) => session === 11;
    const ended = (failures: number, deliveries: Delivery[], more: Partial<Facts> = {}) => {
      const again = { ...second(500), failures };
      const facts = { deliveries: [...deliveries, again], words: [word('ack', again, 505)], hasEnded, ...more };
      return broken({ ...facts, products: [product, { ...product, body: 'b', ending: 'unknown', id: 2 }] });
    };
    const other = { ...first, id: 2, body: 'b' };
    expect(ended(1, [first])).to.equal('');
    expect(ended(1, []), 'no worker received delivery 1').to.contain('no worker received it');
    expect(ended(0, [first, other])).to.equal('');
    expect(ended(1, [first, other])).to.contain(
      'jobs 1 was blamed for the death of Ann, which had other messages in flight',
    );
    expect(ended(1, [first, { ...other, visibility_ms: 100 }]), 'the other message had timed out').to.equal('');
    expect(ended(1, [first, other], { datedSince: () => 1000 }), 'under the rules of an earlier release').to.equal('');
  });

  it('allows only one worker to acknowledge a message and produce its follow-up messages', () => {
    const again = second(1500);
    const words = (...more: Word[]) => broken({ deliveries: [first, again], words: more });
    expect(words(word('ack', first, 1600))).to.contain('acknowledged by Ann while Ben had it');
    expect(words(word('ack', again, 1600), word('ack', first, 1700, { late: true }))).to.equal('');
    const slow = word('ack', first, 1550, { late: true, told: 1700 });
    expect(words(word('ack', again, 1600), slow), 'the ack was in flight for a long time').to.equal('');
    const [one, other] = [{ effects: ['b'] }, { effects: ['c'], late: true }];
    expect(words(word('ack', again, 1600, one), word('ack', first, 1700, other))).to.contain('both times');
  });

  it('reports a stale receipt error for a message that the worker still had', () => {
    const stale = word('ack', first, 20, { ending: 'refused', code: 'STALE_RECEIPT' });
    expect(broken({ words: [stale] })).to.contain('Ann could not ack jobs 1, which it had');
  });

  it('checks delivery order, concurrency limits and deduplication', () => {
    const other = { ...product, body: 'b', id: 2 };
    const early = { ...first, id: 2, body: 'b', asked: 3, told: 4 };
    const words = [word('ack', first, 20), word('ack', early, 21)];
    const both = { products: [product, other], deliveries: [early, first], words };
    expect(broken(both)).to.contain('was ahead of it');
    expect(broken({ ...both, products: [{ ...product, priority: 0 }, other] })).to.equal('');
    expect(broken({ ...both, products: [{ ...product, priority: 9 }, other] })).to.contain('was ahead of it');
    const limits = [{ queue: 'jobs', most: 1, since: 0 }];
    const late = { ...early, asked: 111, told: 112 };
    const taken = { ...both, deliveries: [first, late], limits };
    const acks = [word('ack', first, 500), word('ack', late, 501)];
    expect(broken({ ...taken, words: acks })).to.contain('above the concurrency limit');
    expect(
      broken({ ...taken, words: [word('extend', first, 20, { ms: 50 }), ...acks] }),
      'the extend shortened the visibility timeout',
    ).to.equal('');
    const named = [product, other].map((one) => ({ ...one, dedup: 'order-7' }));
    expect(broken({ ...both, products: named })).to.contain('was not deduplicated');
  });
});

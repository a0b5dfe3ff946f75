/** Tests the simulator's work queue checker: which histories it accepts, and which violate a guarantee. */
import { expect } from 'chai';
import {
  checkJobHistory,
  type DeliveryRecord,
  type JobHistory,
  type ProduceRecord,
  type WorkerAction,
} from '../../simulation/checkers/job-checker.js';

/**
 * A message that is produced at 0 ms. By default, the worker Ann receives it at 10 ms with a 1 s visibility timeout,
 * and acks it at 20 ms.
 */
const produceRecord: ProduceRecord = {
  queue: 'jobs',
  body: 'a',
  priority: 4,
  delay_ms: 0,
  expire_ms: 0,
  dedup: '',
  requestedAt: 0,
  respondedAt: 1,
  ending: 'ok',
  id: 1,
  duplicate: false,
};
const firstDelivery: DeliveryRecord = {
  queue: 'jobs',
  id: 1,
  body: 'a',
  delivery: 1,
  failures: 0,
  worker: 'Ann',
  session: 11,
  requestedAt: 9,
  respondedAt: 10,
  visibility_ms: 1000,
};
const secondDelivery = (respondedAt: number): DeliveryRecord => ({
  ...firstDelivery,
  delivery: 2,
  worker: 'Ben',
  session: 12,
  requestedAt: respondedAt - 1,
  respondedAt,
});
const workerAction = (
  kind: WorkerAction['kind'],
  target: DeliveryRecord,
  requestedAt: number,
  overrides: Partial<WorkerAction> = {},
): WorkerAction => ({
  kind,
  target,
  ms: null,
  effects: [],
  requestedAt,
  respondedAt: requestedAt + 1,
  ending: 'ok',
  late: false,
  ...overrides,
});

function checkHistory(overrides: Partial<JobHistory>) {
  return checkJobHistory({
    produces: [produceRecord],
    deliveries: [firstDelivery],
    actions: [workerAction('ack', firstDelivery, 20)],
    redrives: [],
    limits: [],
    drainedAt: 100_000,
    hasEnded: () => false,
    wallTimeSince: () => 0,
    ...overrides,
  });
}
const violationsOf = (facts: Partial<JobHistory>) => checkHistory(facts).violations.join();

describe('work queue checker of the simulator', () => {
  it('reports no violation if a message is delivered and acknowledged', () => {
    expect(checkHistory({}))
      .to.include({ lost: 0, unexpectedDeliveries: 0 })
      .and.have.property('violations')
      .that.deep.equals([]);
  });

  it('reports a produced message that was never acknowledged as lost, unless it expired', () => {
    expect(violationsOf({ actions: [] })).to.contain('is lost');
    expect(violationsOf({ produces: [{ ...produceRecord, expire_ms: 50 }], actions: [] })).to.equal('');
    expect(violationsOf({ produces: [{ ...produceRecord, expire_ms: 1e9 }], actions: [] })).to.contain('is lost');
    expect(violationsOf({ produces: [{ ...produceRecord, ending: 'unknown' }], deliveries: [], actions: [] })).to.equal(
      '',
    );
  });

  it('reports a delivery that no produce request explains', () => {
    expect(checkHistory({ produces: [] })).to.include({ unexpectedDeliveries: 1 });
    expect(violationsOf({ produces: [{ ...produceRecord, ending: 'refused' }] })).to.contain('was never produced');
    expect(violationsOf({ produces: [{ ...produceRecord, delay_ms: 5000 }] })).to.contain('with a delay');
    expect(violationsOf({ deliveries: [firstDelivery, { ...firstDelivery, id: 2 }] })).to.contain('produced twice');
  });

  it('accepts a redelivery only if a timeout, nack, redrive or session end explains it', () => {
    const deliverTwice = (respondedAt: number, ...actions: WorkerAction[]) => {
      const redelivery = secondDelivery(respondedAt);
      return checkHistory({
        deliveries: [firstDelivery, redelivery],
        actions: [...actions, workerAction('ack', redelivery, respondedAt + 5)],
      });
    };
    expect(deliverTwice(500).violations.join()).to.contain('while Ann had it');
    expect(deliverTwice(1500).redeliveries).to.include({ timeout: 1 });
    expect(deliverTwice(500, workerAction('nack', firstDelivery, 20)).redeliveries).to.include({ nack: 1 });
    expect(deliverTwice(500, workerAction('nack', firstDelivery, 20, { ms: 5000 })).violations.join()).to.contain(
      'while Ann had it',
    );
    expect(deliverTwice(1500, workerAction('extend', firstDelivery, 20, { ms: 5000 })).violations.join()).to.contain(
      'while Ann had it',
    );
    expect(deliverTwice(500, workerAction('ack', firstDelivery, 20)).violations.join()).to.contain(
      'after it had been acknowledged',
    );
    const deadAndRedriven = {
      deliveries: [firstDelivery, secondDelivery(500)],
      actions: [workerAction('nack', firstDelivery, 20, { ms: 5000 }), workerAction('ack', secondDelivery(500), 505)],
      redrives: [{ queue: 'jobs', requestedAt: 400 }],
    };
    expect(checkHistory(deadAndRedriven).redeliveries, 'the message had become a dead letter').to.include({
      redriven: 1,
    });
    expect(
      checkHistory({ deliveries: [firstDelivery, secondDelivery(500)], hasEnded: (session) => session === 11 })
        .redeliveries,
    ).to.include({
      session: 1,
    });
  });

  it("allows a worker's death to count as a message's failure only if the worker had no other message in flight", () => {
    const hasEnded = (session: number) => session === 11;
    const afterSessionEnd = (failures: number, deliveries: DeliveryRecord[], overrides: Partial<JobHistory> = {}) => {
      const redelivery = { ...secondDelivery(500), failures };
      const facts = {
        deliveries: [...deliveries, redelivery],
        actions: [workerAction('ack', redelivery, 505)],
        hasEnded,
        ...overrides,
      };
      return violationsOf({
        ...facts,
        produces: [produceRecord, { ...produceRecord, body: 'b', ending: 'unknown', id: 2 }],
      });
    };
    const other = { ...firstDelivery, id: 2, body: 'b' };
    expect(afterSessionEnd(1, [firstDelivery])).to.equal('');
    expect(afterSessionEnd(1, []), 'no worker received delivery 1').to.contain('no worker received it');
    expect(afterSessionEnd(0, [firstDelivery, other])).to.equal('');
    expect(afterSessionEnd(1, [firstDelivery, other])).to.contain(
      'jobs 1 was blamed for the death of Ann, which had other messages in flight',
    );
    expect(
      afterSessionEnd(1, [firstDelivery, { ...other, visibility_ms: 100 }]),
      'the other message had timed out',
    ).to.equal('');
    expect(
      afterSessionEnd(1, [firstDelivery, other], { wallTimeSince: () => 1000 }),
      'under the rules of an earlier release',
    ).to.equal('');
  });

  it('allows only one worker to acknowledge a message and produce its follow-up messages', () => {
    const redelivery = secondDelivery(1500);
    const words = (...overrides: WorkerAction[]) =>
      violationsOf({ deliveries: [firstDelivery, redelivery], actions: overrides });
    expect(words(workerAction('ack', firstDelivery, 1600))).to.contain('acknowledged by Ann while Ben had it');
    expect(
      words(workerAction('ack', redelivery, 1600), workerAction('ack', firstDelivery, 1700, { late: true })),
    ).to.equal('');
    const slow = workerAction('ack', firstDelivery, 1550, { late: true, respondedAt: 1700 });
    expect(words(workerAction('ack', redelivery, 1600), slow), 'the ack was in flight for a long time').to.equal('');
    const [one, other] = [{ effects: ['b'] }, { effects: ['c'], late: true }];
    expect(
      words(workerAction('ack', redelivery, 1600, one), workerAction('ack', firstDelivery, 1700, other)),
    ).to.contain('both times');
  });

  it('reports a violation if a worker gets a stale receipt error for a message that it still holds', () => {
    const stale = workerAction('ack', firstDelivery, 20, { ending: 'refused', code: 'STALE_RECEIPT' });
    expect(violationsOf({ actions: [stale] })).to.contain('Ann could not ack jobs 1, which it had');
  });

  it('checks delivery order, concurrency limits and deduplication', () => {
    const other = { ...produceRecord, body: 'b', id: 2 };
    const early = { ...firstDelivery, id: 2, body: 'b', requestedAt: 3, respondedAt: 4 };
    const actions = [workerAction('ack', firstDelivery, 20), workerAction('ack', early, 21)];
    const both = { produces: [produceRecord, other], deliveries: [early, firstDelivery], actions };
    expect(violationsOf(both)).to.contain('was ahead of it');
    expect(violationsOf({ ...both, produces: [{ ...produceRecord, priority: 0 }, other] })).to.equal('');
    expect(violationsOf({ ...both, produces: [{ ...produceRecord, priority: 9 }, other] })).to.contain(
      'was ahead of it',
    );
    const limits = [{ queue: 'jobs', concurrency: 1, since: 0 }];
    const late = { ...early, requestedAt: 111, respondedAt: 112 };
    const taken = { ...both, deliveries: [firstDelivery, late], limits };
    const acks = [workerAction('ack', firstDelivery, 500), workerAction('ack', late, 501)];
    expect(violationsOf({ ...taken, actions: acks })).to.contain('above the concurrency limit');
    expect(
      violationsOf({ ...taken, actions: [workerAction('extend', firstDelivery, 20, { ms: 50 }), ...acks] }),
      'the extend shortened the visibility timeout',
    ).to.equal('');
    const withDedupId = [produceRecord, other].map((one) => ({ ...one, dedup: 'order-7' }));
    expect(violationsOf({ ...both, produces: withDedupId })).to.contain('was not deduplicated');
  });
});

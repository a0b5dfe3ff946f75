/**
 * Tests lanes: each sequence number runs once and in order, and its response is cached, within limits, until confirmed.
 */
import { serialize } from 'node:v8';
import { expect } from 'chai';
import * as fc from 'fast-check';
import { CANCELLED, LANE_LIMITS, type LaneLimits, type LaneState, Lanes } from '../../../../node/engine/lanes.js';
import { ResponseCache } from '../../../../node/engine/response-cache.js';
import { RULES_V3 } from '../../../../node/engine/rules.js';
import { type Outcome, PENDING, rejection, result } from '../../../../node/engine/service.js';
import { Tables } from '../../../../node/engine/tables/tables.js';
import { NEWEST_ENTRY_VERSION } from '../../../../node/raft/entry-batch.js';
import { decode, encode } from '../../../../protocol/encoding/codec.js';
import { FieldError } from '../../../../protocol/encoding/fields.js';
import { CODES } from '../../../../protocol/errors.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { loadRows, rowsOf } from '../../../support/services/strict-tables.js';
import { encodedValue, responseOf } from '../../../support/services/test-replica.js';

const SESSION_ID = 7;

/** Creates lanes with helpers for one session. The test supplies the outcome of each command. */
function setUpLanes(limits: Partial<LaneLimits> = {}) {
  const tables = new Tables();
  const lanes = new Lanes(tables, { ...LANE_LIMITS, ...limits }, () => NEWEST_ENTRY_VERSION);
  const laneOf = (session: number): LaneState => lanes.find(session) ?? lanes.create(session);
  return {
    tables,
    lanes,
    /** Submits sequence number `n`. If the command runs, `outcome` is its result. */
    send(n: number, outcome: Outcome, { confirmed = 0, frees = false, session = SESSION_ID } = {}): unknown {
      const lane = laneOf(session);
      const cached = lanes.admit(lane, n, confirmed, frees);
      if (cached !== undefined) return responseOf(cached);
      lanes.cacheResponse(lane, outcome);
      return responseOf(outcome);
    },
    confirm: (...numbers: number[]) => lanes.confirm(laneOf(SESSION_ID), numbers),
  };
}

const resultOf = (payload: unknown): Outcome => result(encodedValue(payload));

describe('lanes (command sequencing and deduplication)', () => {
  it('runs a sequence number only after its predecessor', () => {
    const { send } = setUpLanes();
    expect(send(2, resultOf('second'))).to.equal('LANE_GAP');
    expect(send(1, resultOf('first'))).to.equal('first');
    expect(send(3, resultOf('third'))).to.equal('LANE_GAP');
    expect(send(2, resultOf('second'))).to.equal('second');
  });

  it('leaves the state unchanged if a command arrives after a gap', () => {
    const { send, tables } = setUpLanes();
    send(1, resultOf('first'));
    const before = tables.fingerprint();
    send(3, resultOf('third'));
    expect(tables.fingerprint()).to.equal(before);
  });

  it('includes the expected sequence number in LANE_GAP', () => {
    const { lanes } = setUpLanes();
    expect(lanes.admit(lanes.create(SESSION_ID), 5, 0, false)).to.deep.include({
      code: 'LANE_GAP',
      details: { expected: 1 },
    });
  });

  it('returns the cached response for a duplicate sequence number, even if the payload differs', () => {
    const { send, lanes } = setUpLanes();
    send(1, resultOf([1, { two: Buffer.from('three') }]));
    send(2, rejection('QUEUE_FULL', 'no more of that', { queue: 'default' }));
    expect(send(1, resultOf('another'))).to.deep.equal([1, { two: Buffer.from('three') }]);
    expect(lanes.cachedResponse(SESSION_ID, 2)).to.deep.equal(
      rejection('QUEUE_FULL', 'no more of that', { queue: 'default' }),
    );
  });

  it('returns an outcome only for a sequence number that has run', () => {
    const { send, lanes } = setUpLanes();
    expect(lanes.cachedResponse(SESSION_ID, 1)).to.equal(undefined);
    send(1, resultOf('first'));
    expect(responseOf(lanes.cachedResponse(SESSION_ID, 1))).to.equal('first');
    expect(lanes.cachedResponse(SESSION_ID, 2)).to.equal(undefined);
  });

  it('drops confirmed responses, and rejects their duplicates with an indefinite error', () => {
    const { send } = setUpLanes();
    send(1, resultOf('first'));
    send(2, resultOf('second'));
    send(3, resultOf('third'), { confirmed: 1 });
    expect(send(1, resultOf('again'))).to.equal('LANE_FORGOTTEN');
    expect(send(2, resultOf('again'))).to.equal('second');
    expect(CODES.LANE_FORGOTTEN.definite).to.equal(false);
  });

  it("treats a client's confirmation of future sequence numbers as confirming only the commands that have run", () => {
    const { send } = setUpLanes();
    send(1, resultOf('first'));
    expect(send(2, resultOf('second'), { confirmed: 1_000_000 })).to.equal('second');
    expect(send(3, resultOf('third'))).to.equal('third');
    expect(send(2, resultOf('again'))).to.equal('second');
  });

  it('rejects with WINDOW_FULL if a session confirms no responses, and resumes once it confirms some', () => {
    const { send, tables } = setUpLanes();
    for (let n = 1; n <= LIMITS.window_max; n++) expect(send(n, resultOf(n))).to.equal(n);
    const before = tables.fingerprint();
    const next = LIMITS.window_max + 1;
    expect(send(next, resultOf(next))).to.equal('WINDOW_FULL');
    expect(send(next + 1, resultOf(next + 1)), 'the command after it').to.equal('LANE_GAP');
    expect(tables.fingerprint(), 'the state is unchanged').to.equal(before);
    expect(send(1, resultOf('again')), 'responses are still cached').to.equal(1);
    expect(send(next, resultOf(next), { confirmed: 1 })).to.equal(next);
    expect(send(next + 1, resultOf(next + 1), { confirmed: 2 })).to.equal(next + 1);
  });

  it("rejects with WINDOW_FULL at the session's byte limit, without consuming the sequence number", () => {
    const { send } = setUpLanes({ session_bytes_max: 1000 });
    const large = resultOf(Buffer.alloc(600));
    send(1, large);
    send(2, large);
    expect(send(3, large)).to.equal('WINDOW_FULL');
    expect(send(4, large)).to.equal('LANE_GAP');
    expect(send(3, resultOf('third'), { confirmed: 1 })).to.equal('third');
    expect(send(4, resultOf('fourth'))).to.equal('fourth');
  });

  it('counts deferred outcomes towards the byte limit, but always admits a command that frees space', () => {
    const { send, lanes, confirm } = setUpLanes({ session_bytes_max: 1000 });
    send(1, PENDING);
    send(2, resultOf('second'), { confirmed: 1 });
    expect(lanes.hasCapacity(SESSION_ID)).to.equal(true);
    lanes.settle(SESSION_ID, 1, resultOf(Buffer.alloc(2000)));
    expect(lanes.hasCapacity(SESSION_ID)).to.equal(false);
    expect(send(3, resultOf('third'))).to.equal('WINDOW_FULL');
    expect(send(3, resultOf('third'), { frees: true })).to.equal('third');
    confirm(1);
    expect(lanes.hasCapacity(SESSION_ID)).to.equal(true);
    expect(send(4, resultOf('fourth'))).to.equal('fourth');
  });

  it("rejects all sessions at the Raft group's byte limit, until cached responses are freed", () => {
    const { send, lanes } = setUpLanes({ lane_bytes_max: 1000 });
    send(1, resultOf(Buffer.alloc(2000)), { session: 1 });
    expect(send(1, resultOf('mine'), { session: 2 })).to.equal('WINDOW_FULL');
    lanes.drop(1);
    expect(send(1, resultOf('mine'), { session: 2 })).to.equal('mine');
  });

  it('returns PENDING and later the outcome for a duplicate of a waiting command, even after a cumulative confirmation', () => {
    const { send, lanes, confirm } = setUpLanes();
    expect(send(1, PENDING)).to.equal('PENDING');
    expect(send(1, PENDING)).to.equal('PENDING');
    send(2, resultOf('second'), { confirmed: 1 });
    expect(send(1, PENDING), 'confirmed by the watermark').to.equal('PENDING');
    expect(lanes.settle(SESSION_ID, 1, resultOf('at last'))).to.equal(true);
    expect(send(1, PENDING)).to.equal('at last');
    expect(send(1, PENDING), 'again').to.equal('at last');
    confirm(1);
    expect(send(1, PENDING)).to.equal('LANE_FORGOTTEN');
  });

  it('drops the outcome of a waiting command that is confirmed individually, ahead of the cumulative confirmation', () => {
    const { send, lanes, confirm } = setUpLanes();
    send(1, PENDING);
    lanes.settle(SESSION_ID, 1, resultOf('at last'));
    confirm(1);
    expect(send(1, PENDING)).to.equal('LANE_FORGOTTEN');
  });

  it('settles a pending command only once', () => {
    const { send, lanes } = setUpLanes();
    send(1, PENDING);
    expect(lanes.settle(SESSION_ID, 1, resultOf('one'))).to.equal(true);
    expect(lanes.settle(SESSION_ID, 1, resultOf('two'))).to.equal(false);
    expect(responseOf(lanes.cachedResponse(SESSION_ID, 1))).to.equal('one');
    expect(lanes.settle(SESSION_ID, 2, resultOf('never sent'))).to.equal(false);
    expect(lanes.settle(SESSION_ID + 1, 1, resultOf('of another'))).to.equal(false);
  });

  it('ignores the confirmation of a pending command that has no outcome yet', () => {
    const { send, lanes, confirm } = setUpLanes();
    send(1, PENDING);
    confirm(1, 1, 2, 99);
    lanes.settle(SESSION_ID, 1, resultOf('at last'));
    expect(responseOf(lanes.cachedResponse(SESSION_ID, 1))).to.equal('at last');
  });

  it('limits the number of pending commands per session', () => {
    const { send, lanes, confirm } = setUpLanes();
    for (let n = 1; n <= 8192; n++) {
      expect(lanes.canWait(SESSION_ID)).to.equal(true);
      send(n, PENDING, { confirmed: n - 1 });
    }
    expect(lanes.canWait(SESSION_ID)).to.equal(false);
    lanes.settle(SESSION_ID, 5, resultOf(null));
    expect(lanes.canWait(SESSION_ID), 'an unconfirmed outcome still counts').to.equal(false);
    confirm(5);
    expect(lanes.canWait(SESSION_ID)).to.equal(true);
  });

  it('removes all state of a dropped session', () => {
    const { send, lanes, tables } = setUpLanes();
    const empty = tables.fingerprint();
    send(1, resultOf('first'));
    send(2, PENDING);
    send(3, PENDING);
    lanes.settle(SESSION_ID, 3, resultOf('third'));
    send(1, resultOf('of another'), { session: SESSION_ID + 1 });
    expect([...lanes.sessions()]).to.deep.equal([SESSION_ID, SESSION_ID + 1]);
    expect(lanes.drop(SESSION_ID)).to.equal(true);
    expect(lanes.drop(SESSION_ID)).to.equal(false);
    expect(lanes.find(SESSION_ID)).to.equal(undefined);
    expect(responseOf(lanes.cachedResponse(SESSION_ID + 1, 1))).to.equal('of another');
    lanes.drop(SESSION_ID + 1);
    lanes.dropOutcomes([SESSION_ID, SESSION_ID + 1], Number.POSITIVE_INFINITY);
    expect(tables.fingerprint()).to.equal(empty);
  });

  it('reports `full` at the maximum number of lanes', () => {
    const { send, lanes } = setUpLanes({ lanes_max: 2 });
    send(1, resultOf(1), { session: 1 });
    expect(lanes.isFull).to.equal(false);
    send(1, resultOf(1), { session: 2 });
    expect(lanes.isFull).to.equal(true);
  });

  it('computes the same byte usage after a restore from rows', () => {
    const { send, lanes, tables } = setUpLanes({ lane_bytes_max: 1000 });
    send(1, PENDING);
    send(2, resultOf(Buffer.alloc(500)));
    lanes.settle(SESSION_ID, 1, resultOf(Buffer.alloc(600)));
    const copy = new Tables();
    const restoredLanes = new Lanes(copy, { ...LANE_LIMITS, lane_bytes_max: 1000 }, () => NEWEST_ENTRY_VERSION);
    loadRows(rowsOf(tables), copy);
    restoredLanes.onRestored();
    expect(restoredLanes.hasCapacity(SESSION_ID)).to.equal(false);
    restoredLanes.confirm(restoredLanes.find(SESSION_ID) as LaneState, [1]);
    expect(restoredLanes.hasCapacity(SESSION_ID)).to.equal(true);
  });
});

describe('accounted size of cached errors', () => {
  /** One error message for each MessagePack string format that an error response can use. */
  const MESSAGES = ['', 'short', 'é'.repeat(100), 'x'.repeat(400)];
  const sizeOf = (lanes: Lanes) => lanes.resourceUsage().lane_bytes?.held;

  function withError(message: string, rules: () => number, limits: Partial<LaneLimits> = {}) {
    const tables = new Tables();
    const lanes = new Lanes(tables, { ...LANE_LIMITS, ...limits }, rules);
    const lane = lanes.create(SESSION_ID);
    lanes.cacheResponse(lane, resultOf('first'));
    lanes.cacheResponse(lane, rejection('INVALID', message, { name: 'a' }));
    return { tables, lanes, lane };
  }

  it('does not depend on the error message', () => {
    const sizes = MESSAGES.map((message) => sizeOf(withError(message, () => NEWEST_ENTRY_VERSION).lanes));
    expect(new Set(sizes).size).to.equal(1);
    const size = sizes[0] ?? 0;
    for (const message of MESSAGES)
      for (const limit of ['session_bytes_max', 'lane_bytes_max']) {
        const hasRoom = (max: number) =>
          withError(message, () => NEWEST_ENTRY_VERSION, { [limit]: max }).lanes.hasCapacity(SESSION_ID);
        expect([hasRoom(size), hasRoom(size + 1)], limit).to.deep.equal([false, true]);
      }
  });

  it('includes the error message under the rules of 0.2.0', () => {
    let rules = RULES_V3;
    const { lanes, lane } = withError('x'.repeat(400), () => rules);
    expect(sizeOf(lanes)).to.equal(lane.responses.bytes);
    rules = NEWEST_ENTRY_VERSION;
    expect(sizeOf(lanes)).to.equal(sizeOf(withError('', () => NEWEST_ENTRY_VERSION).lanes));
  });

  it('is the same after a restore, and 0 after a confirmation or the end of the session', () => {
    for (const message of MESSAGES) {
      const { tables, lanes, lane } = withError(message, () => NEWEST_ENTRY_VERSION);
      const copy = new Tables();
      const restored = new Lanes(copy, LANE_LIMITS, () => NEWEST_ENTRY_VERSION);
      loadRows(rowsOf(tables), copy);
      restored.onRestored();
      expect(sizeOf(restored)).to.equal(sizeOf(lanes));
      lanes.admit(lane, 3, 2, false);
      restored.drop(SESSION_ID);
      expect([sizeOf(lanes), sizeOf(restored)]).to.deep.equal([0, 0]);
    }
  });

  it('keeps the VOIDED response message at the same byte length as in release 0.2.0', () => {
    expect(Buffer.byteLength(CANCELLED.message)).to.equal(37);
  });
});

describe('ring buffer of cached responses', () => {
  type Step = { append: number } | { forget: number } | { restart: true };
  const size = fc.oneof({ weight: 8, arbitrary: fc.nat(40) }, { weight: 1, arbitrary: fc.nat(6000) });
  const steps = fc.array(
    fc.oneof(
      { weight: 3, arbitrary: size.map((append): Step => ({ append })) },
      { weight: 1, arbitrary: fc.oneof(fc.nat(4), fc.nat(100)).map((forget): Step => ({ forget })) },
      { weight: 1, arbitrary: fc.constant<Step>({ restart: true }) },
    ),
    { maxLength: 300, size: 'max' },
  );
  /** Starting sequence numbers, including values near the 32-bit boundaries. */
  const startSequence = fc.constantFrom(0, 5, 2 ** 31 - 3, 2 ** 32 - 3, 2 ** 40);

  it('matches a plain list of records under random appends, drops and serialization round trips', async () => {
    await fc.assert(
      fc.property(startSequence, steps, (base, list) => {
        let replies = new ResponseCache();
        replies.last = base;
        replies.confirmed = base;
        const records: { kind: number; bytes: Buffer }[] = [];
        let forgotten = 0;
        for (const step of list) {
          if ('append' in step) {
            const record = { kind: records.length % 3, bytes: Buffer.alloc(step.append, records.length % 251) };
            records.push(record);
            replies.append(record.kind, record.bytes);
          } else if ('restart' in step) {
            replies = ResponseCache.unpack(decode(encode(replies.pack())));
          } else {
            forgotten = Math.min(records.length, forgotten + step.forget);
            replies.dropUpTo(base + forgotten);
          }
        }
        expect(replies.last).to.equal(base + records.length);
        expect(replies.confirmed).to.equal(base + forgotten);
        expect(replies.bytes).to.equal(records.slice(forgotten).reduce((sum, { bytes }) => sum + 1 + bytes.length, 0));
        records.forEach(({ kind, bytes }, i) => {
          const n = base + i + 1;
          expect(replies.has(n)).to.equal(i >= forgotten);
          if (i < forgotten) return;
          expect(replies.kindOf(n)).to.equal(kind);
          expect(replies.bytesOf(n).equals(bytes)).to.equal(true);
        });
      }),
    );
  });

  it('rejects malformed packed data', () => {
    const bytes = Buffer.from([1, 2, 3]);
    expect(ResponseCache.unpack([7, 5, [1, 2], bytes]).size).to.equal(2);
    for (const malformed of [
      null,
      [7, 5, [1, 2]],
      [7, 5, [3], bytes],
      [7, 5, [1, 1], bytes],
      [7, 5, [0, 3], bytes],
      [5, 7, [], bytes],
    ])
      expect(() => ResponseCache.unpack(malformed)).to.throw(FieldError);
  });

  it('clamps `dropUpTo` to the range of stored records', () => {
    const replies = new ResponseCache();
    replies.append(1, Buffer.from('one'));
    replies.append(1, Buffer.from('two'));
    replies.dropUpTo(1);
    replies.dropUpTo(0);
    expect(replies.has(2)).to.equal(true);
    replies.dropUpTo(1000);
    expect(replies.confirmed).to.equal(2);
    replies.append(1, Buffer.from('three'));
    expect(replies.bytesOf(3).toString()).to.equal('three');
  });

  it('returns bytes that later records do not overwrite', () => {
    const replies = new ResponseCache();
    replies.append(0, Buffer.from('first'));
    const bytes = replies.bytesOf(1);
    replies.dropUpTo(1);
    for (let i = 0; i < 100; i++) replies.append(0, Buffer.from('later'));
    expect(bytes.toString()).to.equal('first');
  });

  it('shrinks its buffer after records are dropped', () => {
    const replies = new ResponseCache();
    for (let i = 0; i < 1024; i++) replies.append(0, Buffer.alloc(1000));
    replies.dropUpTo(1024);
    expect(serialize(replies).length).to.be.below(2000);
  });
});

/** Tests the soak test's checker: what clients can assume about locks, and which histories violate a guarantee. */
import { expect } from 'chai';
import type { JournalRecord, ObservationRecord, RequestRecord, ResponseRecord } from '../../soak/journal.js';
import { checkLockHistory, formatExcerpt } from '../../soak/locks/lock-checker.js';
import { mergeJournals } from '../../soak/locks/lock-history.js';

/** Builds a journal line for a lock request, with defaults for the fields that do not matter here. */
const requestRecord = (
  op: number,
  at: number,
  owner: string,
  verb: RequestRecord['verb'],
  mode: ObservationRecord['mode'] = 'x',
  hold_ms = 0,
): JournalRecord => {
  return { kind: 'asked', op, at, client: owner, owner, verb, locks: [['k', mode]], hold_ms };
};
const responseRecord = (op: number, at: number, tokens: readonly number[] = [], code = ''): ResponseRecord => {
  return { kind: 'told', op, at, code, definite: true, tokens };
};
const observationRecord = (
  at: number,
  owner: string,
  mode: ObservationRecord['mode'] = 'x',
  token = 1,
): JournalRecord => {
  return { kind: 'saw', at, owner, lock: 'k', mode, token };
};
const violatedGuarantees = (...lines: readonly JournalRecord[]) =>
  checkLockHistory(mergeJournals([lines])).map(({ guarantee }) => guarantee);

/** Client `a` holds the lock exclusively from 2 to 10 ms. */
const CLIENT_A_HOLD_RECORDS = [
  requestRecord(1, 1, 'a', 'acquire'),
  responseRecord(1, 2, [5]),
  observationRecord(3, 'a'),
  observationRecord(10, 'a'),
];

describe('lock checker of the soak test', () => {
  it('accepts two clients that hold a lock one after the other', () => {
    const handover = [
      requestRecord(2, 11, 'a', 'release'),
      responseRecord(2, 13),
      requestRecord(3, 4, 'b', 'acquire'),
      responseRecord(3, 12, [7]),
    ];
    expect(
      violatedGuarantees(...CLIENT_A_HOLD_RECORDS, ...handover, observationRecord(14, 'b'), observationRecord(20, 'b')),
    ).to.deep.equal([]);
  });

  it("reports a mutual exclusion violation only if the intervals between two holders' observations of the lock overlap", () => {
    const next = [requestRecord(2, 4, 'b', 'acquire'), responseRecord(2, 9, [7])];
    expect(
      violatedGuarantees(...CLIENT_A_HOLD_RECORDS, ...next, observationRecord(10.5, 'b'), observationRecord(20, 'b')),
    ).to.deep.equal(['linearizability']);
    expect(
      violatedGuarantees(...CLIENT_A_HOLD_RECORDS, ...next, observationRecord(9.5, 'b'), observationRecord(20, 'b')),
    ).to.deep.equal(['exclusion', 'linearizability']);
  });

  it('accepts concurrent shared holders if at most one is in update mode', () => {
    const sharer = (op: number, owner: string, mode: ObservationRecord['mode']) => [
      requestRecord(op, op, owner, 'acquire', mode),
      responseRecord(op, op + 10, [5]),
      observationRecord(20, owner, mode),
      observationRecord(30, owner, mode),
    ];
    expect(violatedGuarantees(...sharer(1, 'a', 's'), ...sharer(2, 'b', 'u'))).to.deep.equal([]);
    expect(violatedGuarantees(...sharer(1, 'a', 'u'), ...sharer(2, 'b', 'u'))).to.include('exclusion');
  });

  it('accepts a new holder after a time-limited hold ends, even if the old holder still reports the lock', () => {
    const bounded = [
      requestRecord(1, 1, 'a', 'acquire', 'x', 100),
      responseRecord(1, 2, [5]),
      observationRecord(3, 'a'),
      observationRecord(200, 'a'),
    ];
    const next = (at: number) => [
      requestRecord(2, 4, 'b', 'acquire'),
      responseRecord(2, at, [7]),
      observationRecord(at, 'b'),
      observationRecord(300, 'b'),
    ];
    expect(violatedGuarantees(...bounded, ...next(120))).to.deep.equal([]);
  });

  it('detects a fencing token that decreases or is granted twice', () => {
    const released = [requestRecord(2, 11, 'a', 'release'), responseRecord(2, 12)];
    const next = (token: number) => [requestRecord(3, 13, 'b', 'acquire'), responseRecord(3, 14, [token])];
    expect(violatedGuarantees(...CLIENT_A_HOLD_RECORDS, ...released, ...next(6))).to.deep.equal([]);
    expect(violatedGuarantees(...CLIENT_A_HOLD_RECORDS, ...released, ...next(4))).to.include('fencing');
    expect(violatedGuarantees(...CLIENT_A_HOLD_RECORDS, ...released, ...next(5))).to.include('fencing');
  });

  it('accepts a new holder after the previous holder was killed or its acquire was cancelled', () => {
    const next = [
      requestRecord(3, 20, 'b', 'acquire'),
      responseRecord(3, 5000, [9]),
      observationRecord(5001, 'b'),
      observationRecord(5002, 'b'),
    ];
    expect(violatedGuarantees(...CLIENT_A_HOLD_RECORDS, ...next)).to.deep.equal([]);
    const cancelled = [requestRecord(1, 1, 'a', 'acquire'), responseRecord(1, 2, [], 'CANCELLED')];
    expect(violatedGuarantees(...cancelled, ...next)).to.deep.equal([]);
    expect(violatedGuarantees(requestRecord(1, 1, 'a', 'acquire'), ...next)).to.deep.equal([]);
  });

  it('prints only the part of the history around a violation', () => {
    const released = [requestRecord(2, 11, 'a', 'release'), responseRecord(2, 12)];
    const late = [requestRecord(3, 9000, 'b', 'acquire'), responseRecord(3, 9001, [4])];
    const history = mergeJournals([[...CLIENT_A_HOLD_RECORDS, ...released, ...late]]);
    const [first] = checkLockHistory(history);
    const text = first === undefined ? '' : formatExcerpt(history, first);
    expect(text).to.match(/^fencing: b was granted k with token 4 after a had token 5\n/);
    expect(text).to.contain('b acquire k:x -> ok 4').and.to.not.contain('a release');
  });
});

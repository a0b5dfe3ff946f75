/**
 * Tests assembling a call's critical path from durations, with skewed clocks, redirects, lock waits and cache requests.
 */
import { expect } from 'chai';
import { buildPath, type PathSegment, type TracedEntry } from '../../../../../protocol/client/trace/critical-path.js';
import type { EntryTimings, RequestTimings, TraceHop } from '../../../../../protocol/schema/trace-data.js';

/** Builds a request to the leader n1, with defaults for the fields that are not given. */
function createHop(overrides: Partial<TraceHop>): TraceHop {
  const defaults = {
    node: 'n1',
    group: 's0',
    refused: '',
    index: 0,
    isWaiting: false,
    ended: null,
    endedBy: 0,
    heldBy: '',
    told: null,
  };
  return { ...defaults, sent: 0, answered: null, ...overrides };
}

const serverTimings = (arrived: number, answered: number, overrides: Partial<RequestTimings> = {}): RequestTimings => {
  return { arrived, answered, by: '', stored: false, hops: [], ...overrides };
};

/** Builds the timings of a log entry, measured on the clock of its leader n1. */
const entryTimings = (
  times: Partial<EntryTimings>,
  memberDurations: Record<string, number> = {},
  sender = '',
): TracedEntry => ({
  leader: 'n1',
  times: { appended: null, saved: null, committed: null, members: [], ...times },
  diskTimeOf: (member) => memberDurations[member],
  sender,
});

/** Formats the spans that the call waited for as `what where-who from-to`. */
function formatWaitSpans(spans: readonly PathSegment[]): string[] {
  return spans
    .filter(({ isConcurrent }) => isConcurrent !== true)
    .map(({ what, where, who, from, to }) => `${what} ${[where, who].filter(Boolean).join('-')} ${from}-${to}`);
}

function buildCallPath(
  hops: readonly TraceHop[],
  ended_ms: number,
  entries: Record<string, TracedEntry> = {},
  leaderlessGroup = '',
): PathSegment[] {
  return buildPath(hops, { started_ms: 0, ended_ms, leaderlessGroup }, (group, index) => entries[`${group} ${index}`]);
}

describe('critical path of a traced call', () => {
  const HOUR_MS = 3_600_000;

  it('leads through the leader to the disk that completed the quorum, regardless of clock skew', () => {
    const request = createHop({ sent: 1, answered: 21, index: 5, told: serverTimings(HOUR_MS, HOUR_MS + 18) });
    const at = (ms: number) => HOUR_MS + ms;
    const members = [['n2', at(2), at(16)] as const, ['n3', at(2), at(17)] as const];
    const committedEntry = entryTimings(
      { appended: at(1), saved: at(15), committed: at(16), members },
      { n2: 12, n3: 5 },
    );
    const spans = buildCallPath([request], 22, { 's0 5': committedEntry });
    expect(formatWaitSpans(spans)).to.deep.equal([
      'work client 0-1',
      'way client-n1 1-2',
      'work n1 2-4',
      'way n1-n2 4-5',
      'disk n2 5-17',
      'way n1-n2 17-18',
      'work n1 18-20',
      'way client-n1 20-21',
      'work client 21-22',
    ]);
    expect(spans.filter(({ isConcurrent }) => isConcurrent).map(({ what, where }) => `${what} ${where}`)).to.deep.equal(
      ['disk n1', 'way n1', 'disk n3', 'way n1'],
    );
  });

  it("attributes the wait to the leader's disk if the leader's own sync completed the quorum", () => {
    const committedEntry = entryTimings({ appended: 1, saved: 9, committed: 9, members: [['n2', 1, 3]] }, { n2: 1 });
    const spans = buildCallPath([createHop({ sent: 0, answered: 10, index: 5, told: serverTimings(0, 10) })], 10, {
      's0 5': committedEntry,
    });
    expect(formatWaitSpans(spans)).to.deep.equal(['work n1 0-1', 'disk n1 1-9', 'work n1 9-10']);
  });

  it('includes rejected attempts and the wait for a leader', () => {
    const spans = buildCallPath(
      [
        createHop({ node: 'n2', sent: 0, answered: 4, refused: 'NO_LEADER' }),
        createHop({ sent: 50, answered: 60, told: serverTimings(0, 10) }),
      ],
      60,
    );
    expect(formatWaitSpans(spans)).to.deep.equal(['refused n2-NO_LEADER 0-4', 'leader s0 4-50', 'work n1 50-60']);
    const late = buildCallPath([createHop({ sent: 30, answered: 40, told: serverTimings(0, 10) })], 40, {}, 's0');
    expect(formatWaitSpans(late)[0], 'the client knew no leader').to.equal('leader s0 0-30');
  });

  it("names the lock holder, and includes the commit of the holder's release", () => {
    const request = createHop({
      group: 'c',
      sent: 0,
      answered: 2,
      index: 5,
      ended: 310,
      endedBy: 9,
      told: serverTimings(100, 102),
    });
    const releaseEntry = entryTimings(
      { appended: 400, saved: 404, committed: 408, members: [['n2', 400, 408]] },
      { n2: 8 },
      'ada',
    );
    const spans = buildCallPath([request], 310, { 'c 9': releaseEntry, 'c 5': entryTimings({}) });
    expect(formatWaitSpans(spans)).to.deep.equal([
      'work n1 0-2',
      'line c-ada 2-300',
      'disk n2 300-308',
      'way client-n1 308-310',
    ]);
  });

  it('names the lock holder if the command timed out without the lock', () => {
    const request = createHop({ group: 'c', sent: 0, answered: 2, index: 5, ended: 100, endedBy: 9, heldBy: 'ada' });
    expect(formatWaitSpans(buildCallPath([request], 100))).to.deep.equal(['member n1 0-2', 'line c-ada 2-100']);
  });

  it('extends the wait in the queue to the end of the call if the command is still waiting', () => {
    const request = createHop({
      group: 'c',
      sent: 0,
      answered: 2,
      index: 5,
      isWaiting: true,
      told: serverTimings(100, 102),
    });
    expect(formatWaitSpans(buildCallPath([request], 200))).to.deep.equal(['work n1 0-2', 'line c 2-200']);
  });

  it("includes the requests that a node's cache sends on the call's behalf", () => {
    const take = createHop({ node: 'n1', group: 's3', sent: 1004, answered: 1014, index: 7 });
    const request = createHop({
      node: 'n2',
      group: '',
      sent: 0,
      answered: 20,
      told: serverTimings(1000, 1020, { hops: [take] }),
    });
    const committedEntry = entryTimings(
      { appended: 51, saved: 57, committed: 57, members: [['n2', 51, 59]] },
      { n2: 2 },
    );
    const spans = buildCallPath([request], 20, { 's3 7': committedEntry });
    expect(formatWaitSpans(spans)).to.deep.equal([
      'work n2 0-4',
      'way n2-n1 4-6',
      'disk n1 6-12',
      'way n2-n1 12-14',
      'work n2 14-20',
    ]);
    const concurrentSpans = spans.filter((span) => span.isConcurrent);
    expect(
      concurrentSpans.every(({ from, to }) => from >= 0 && to <= 20),
      "parallel spans are converted to the client's clock too",
    ).to.equal(true);
  });

  it('names the member that had to confirm a read', () => {
    const request = createHop({ group: '', sent: 0, answered: 12, told: serverTimings(0, 10, { by: 'n3' }) });
    expect(formatWaitSpans(buildCallPath([request], 12))).to.deep.equal([
      'way client-n1 0-1',
      'way n1-n3 1-11',
      'way client-n1 11-12',
    ]);
  });

  it('names the member that had to store a file chunk, without separating disk and network time', () => {
    const request = createHop({
      group: '',
      sent: 0,
      answered: 10,
      told: serverTimings(0, 10, { by: 'n3', stored: true }),
    });
    expect(formatWaitSpans(buildCallPath([request], 10))).to.deep.equal(['member n3 0-10']);
  });

  it('shows a single span if the node reports no timings', () => {
    expect(formatWaitSpans(buildCallPath([createHop({ sent: 1, answered: 9, index: 5 })], 10))).to.deep.equal([
      'work client 0-1',
      'member n1 1-9',
      'work client 9-10',
    ]);
  });

  it('includes only those concurrent requests that delayed the call', () => {
    const spans = buildCallPath(
      [
        createHop({ node: 'n1', sent: 0, answered: 3 }),
        createHop({ node: 'n2', sent: 0, answered: 8 }),
        createHop({ node: 'n3', sent: 8, answered: 10 }),
      ],
      10,
    );
    expect(formatWaitSpans(spans)).to.deep.equal(['member n2 0-8', 'member n3 8-10']);
  });

  it('has no gaps and sums to the total time for any reported timings', () => {
    const numbers = [0, 3, 7, 12, 13, 40, 200];
    for (const arrived of numbers)
      for (const serverTime_ms of numbers)
        for (const sent of [0, 5]) {
          const request = createHop({
            sent,
            answered: 100,
            index: 5,
            told: serverTimings(arrived, arrived + serverTime_ms),
          });
          const times = { appended: arrived + 1, saved: arrived + 2, committed: arrived + serverTime_ms / 2 };
          const spans = buildCallPath([request], 110, { 's0 5': entryTimings(times) }).filter(
            ({ isConcurrent }) => !isConcurrent,
          );
          const sum = spans.reduce((total, { from, to }) => total + to - from, 0);
          expect(sum, `${arrived} ${serverTime_ms} ${sent}`).to.be.closeTo(110, 0.001);
          expect(spans.every((span, i) => i === 0 || span.from === spans[i - 1]?.to)).to.equal(true);
        }
  });
});

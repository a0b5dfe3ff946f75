/** Registers the tests that replay a part of each release's fixture. */
import { expect } from 'chai';
import { findDifference } from './differences.js';
import { type Fixture, listRecordedReleases, type RecordedRun, readFixture } from './fixture.js';
import { DEFAULT_LIMITS } from './limits.js';
import { findMissingSuccesses, Replayer } from './replayer.js';

const REPORTED_RUNS_MAX = 3;

export interface ReplayResult {
  readonly fixture: Fixture;
  /** The union of the runs' `Replayer.successes`. */
  readonly successes: ReadonlySet<string>;
}

/** `addTests` can register further tests for each fixture, which get the result of the replay. */
export function describeReplay(
  title: string,
  fixtureNames: readonly string[],
  selectRuns: (fixture: Fixture) => readonly RecordedRun[],
  addTests: (getResult: () => ReplayResult) => void = () => {},
): void {
  if (fixtureNames.length === 0) throw new Error('test/golden/replay has no fixture');
  for (const name of fixtureNames)
    describe(`${title} ${name}`, () => {
      let fixture: Fixture;
      const differences: string[] = [];
      const successes = new Set<string>();

      before(function () {
        this.timeout(600_000);
        fixture = readFixture(name);
        // Rejected values throw thousands of errors, whose stacks are slow to collect and source-map.
        const { stackTraceLimit } = Error;
        Error.stackTraceLimit = 0;
        try {
          for (const run of selectRuns(fixture)) {
            const replayer = new Replayer(run, fixture.defaultLimits);
            const difference = findDifference(run, replayer);
            if (difference !== undefined) differences.push(difference);
            for (const success of replayer.successes) successes.add(success);
          }
        } finally {
          Error.stackTraceLimit = stackTraceLimit;
        }
      });

      it('returns the recorded responses and stores the recorded rows', () => {
        const { length } = selectRuns(fixture);
        expect(length, 'replayed runs').to.be.above(0);
        if (differences.length === 0) return;
        const summary = `${differences.length} of ${length} runs differ from the fixture ${name} (see test/golden/replay/README.md); the first ones are:`;
        expect.fail([summary, ...differences.slice(0, REPORTED_RUNS_MAX)].join('\n'));
      });

      addTests(() => ({ fixture, successes }));
    });
}

/** Replays the runs of a release that `replay.test.ts` leaves out. */
export function describeReleaseReplay(release: string): void {
  if (release === listRecordedReleases().at(-1))
    describeReplay('the rest of the golden replay of release', [release], ({ runs, quickRunCount }) =>
      runs.slice(quickRunCount),
    );
  else describeReplay('the golden replay of release', [release], ({ runs }) => runs, testCoverageAndLimits);
}

export function testCoverageAndLimits(getResult: () => ReplayResult): void {
  it('has a success of each operation of the release, under each recorded rules version in which the operation exists', () => {
    const { fixture, successes } = getResult();
    expect(fixture.operations).not.to.be.empty;
    expect(findMissingSuccesses(fixture.operations, fixture.rulesVersions, successes)).to.deep.equal([]);
  });

  // Runs replay with the recorded limits, and few of them reach a default limit, so only this test notices a change.
  it("keeps the release's default limits, on which the results of its log entries depend", () => {
    expect(DEFAULT_LIMITS).to.include(getResult().fixture.defaultLimits);
  });
}

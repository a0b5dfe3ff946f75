/** Replays the runs that `replay.test.ts` leaves out. */
import { listRecordedReleases } from './fixture.js';
import { describeReplay, testCoverageAndLimits } from './suite.js';

const releases = listRecordedReleases();
describeReplay('the golden replay', releases.slice(0, -1), ({ runs }) => runs, testCoverageAndLimits);
describeReplay('the rest of the golden replay', releases.slice(-1), ({ runs, quickRunCount }) =>
  runs.slice(quickRunCount),
);

/** Tests that this build applies the leading recorded runs of the latest release as that release did. */
import { listRecordedReleases } from './fixture.js';
import { describeReplay, testCoverageAndLimits } from './suite.js';

describeReplay(
  'the golden replay of release',
  listRecordedReleases().slice(-1),
  ({ runs, quickRunCount }) => runs.slice(0, quickRunCount),
  testCoverageAndLimits,
);

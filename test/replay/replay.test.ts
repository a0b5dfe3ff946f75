/** Tests that this build applies the recorded log entries of every release as that release did. */
import { expect } from 'chai';
import { DEFAULT_LIMITS } from './limits.js';
import { findMissingSuccesses } from './replayer.js';
import { describeReplay } from './suite.js';

describeReplay(
  'the golden replay',
  ({ runs, quickRunCount }) => runs.slice(0, quickRunCount),
  (getResult) => {
    it('has a success of each operation of the release, under each recorded rules version in which the operation exists', () => {
      const { fixture, successes } = getResult();
      expect(fixture.operations).not.to.be.empty;
      expect(findMissingSuccesses(fixture.operations, fixture.rulesVersions, successes)).to.deep.equal([]);
    });

    // Runs replay with the recorded limits, and few of them reach a default limit, so only this test notices a change.
    it("keeps the release's default limits, on which the results of its log entries depend", () => {
      expect(DEFAULT_LIMITS).to.include(getResult().fixture.defaultLimits);
    });
  },
);

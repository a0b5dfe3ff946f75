/** Tests that a leader of this build logs nothing that a member of a release would read differently. */
import { expect } from 'chai';
import { NEWEST_ENTRY_VERSION } from '../../node/raft/entry-batch.js';
import { describeLogSchema } from './log-schema.js';
import { findChanges, listReleasedSchemas, readSchema, unreleasedEntryVersion } from './released-schema.js';

const RECIPE = '"Choosing an entry version" in .github/CONTRIBUTING.md';
const REPORTED_LINES_MAX = 40;

describe('the operations that a leader can log', () => {
  const unreleased = unreleasedEntryVersion();

  for (const release of listReleasedSchemas())
    it(`are those of release ${release}, up to its entry version`, () => {
      const released = readSchema(release);
      const changes = findChanges(released, describeLogSchema());
      if (changes.length === 0) return;
      expect.fail(
        [
          `entry version ${released.version} is released, but its operations have changed: see ${RECIPE}`,
          `During a rolling upgrade, replicas of ${release} would apply the same log entry differently.`,
          `* Give a new operation, parameter, option or setting \`since: ${unreleased}\`.`,
          '* A new read that needs no fencing token can have `isUnlogged: true` instead.',
          '* Undo any other change, and add a parameter or an operation for the new behaviour.',
          `* Do not edit the record. It differs in ${changes.length} lines (- released, + this build):`,
          ...changes.slice(0, REPORTED_LINES_MAX),
        ].join('\n'),
      );
    });

  it('need no entry version above the one that this build supports', () => {
    const unsupported = describeLogSchema().filter(({ since }) => since > NEWEST_ENTRY_VERSION);
    expect(unsupported, `begin entry version ${unreleased}: see ${RECIPE}`).to.deep.equal([]);
  });
});

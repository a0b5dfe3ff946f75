import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { projectRoot } from '../mutations/project-files.js';
import { DIRECTED_RUNS } from './directed-runs.js';
import { directedFixtureOf, listDirectedFixtures, listRecordedReleases } from './fixture.js';

describe("the golden replay's fixtures", () => {
  // Mocha's workers share the work by files.
  it('have one test file per release in test/replay/releases', () => {
    const directory = join(projectRoot(), 'test/replay/releases');
    const releases = listRecordedReleases();
    expect(readdirSync(directory)).to.have.members(releases.map((release) => `${release}.ci.test.ts`));
    for (const release of releases)
      expect(readFileSync(join(directory, `${release}.ci.test.ts`), 'utf8')).to.include(
        `describeReleaseReplay('${release}');`,
      );
  });

  it('include a recording of each directed run, and no directed fixture without its source', () => {
    expect(listDirectedFixtures()).to.have.members(DIRECTED_RUNS.map(directedFixtureOf));
  });
});

/** `npm run record:directed`: records each directed run that has no fixture yet, on the code of its release. */
import { existsSync, mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describeResponses, describeStep } from './differences.js';
import { DIRECTED_RUNS } from './directed-runs.js';
import { directedFixtureOf, fixturePathOf, listRecordedReleases, readFixture, writeFixture } from './fixture.js';
import { loadReleasedReplica } from './released-replica.js';
import { hashRun, Replayer } from './replayer.js';
import { RunScript } from './run-script.js';

const PRINTED_LINE_LENGTH_MAX = 200;

const unrecorded = DIRECTED_RUNS.filter((run) => !existsSync(fixturePathOf(directedFixtureOf(run))));
if (unrecorded.length === 0) console.log('every run in test/replay/directed-runs.ts has a fixture');
for (const [release, directedRuns] of Map.groupBy(unrecorded, ({ release }) => release)) {
  using directory = mkdtempDisposableSync(join(tmpdir(), 'concord-release-'));
  const Replica = await loadReleasedReplica(release, directory.path);
  const defaultLimits = listRecordedReleases().includes(release) ? readFixture(release).defaultLimits : {};
  for (const directed of directedRuns) {
    const { name, rulesVersion, group = 's0', limits = {} } = directed;
    const unknown = Object.keys(limits).filter((limit) => !(limit in defaultLimits));
    if (unknown.length > 0) throw new Error(`run ${name}: release ${release} cannot change ${unknown.join(', ')}`);
    const script = new RunScript(group, rulesVersion);
    directed.write(script);
    const run = { name, group, limits, steps: script.steps };
    // The fixture has only hashes, so this output is where the author sees whether the run does what it should.
    const replayer = new Replayer(run, defaultLimits, Replica);
    for (const step of run.steps)
      for (const line of [describeStep(step), ...describeResponses(replayer.apply(step)).map((text) => `  ${text}`)])
        console.log(line.slice(0, PRINTED_LINE_LENGTH_MAX));
    const runs = [{ ...run, expected: hashRun(run, new Replayer(run, defaultLimits, Replica)) }];
    const fixture = directedFixtureOf(directed);
    writeFixture(fixture, { rulesVersions: [rulesVersion], operations: [], defaultLimits, runs, quickRunCount: 0 });
    console.log(`wrote ${fixturePathOf(fixture)}\n`);
  }
}

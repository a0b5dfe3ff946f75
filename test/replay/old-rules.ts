/**
 * `npm run replay:rules -- [--force] [filter...]`: finds, for each rules comparison, a recorded run that takes its
 * old side. With `--force`, the run must also differ from its recording if the comparison chooses the new side.
 */
import { parseArgs } from 'node:util';
import { listDirectedFixtures, listRecordedReleases, readFixture } from './fixture.js';
import { listComparisons, observeComparisons, type RulesComparison } from './rules-comparisons.js';

/** The comparisons that no log entry and no read evaluates. */
const UNREPLAYED = [
  // Only reports usage.
  { file: 'node/services/files/file-service.ts', text: 'this.#rules.version >= RULES_V9' },
  // Reads the state of a backup, outside any Raft group.
  { file: 'node/services/queues/restore/queue-exporter.ts', text: 'this.#takenAt.rulesVersion >= RULES_V5' },
];

const describe = ({ file, line, text }: RulesComparison) => `${file}:${line} ${text.replace(/\s+/g, ' ')}`;

const { values, positionals: filters } = parseArgs({ options: { force: { type: 'boolean' } }, allowPositionals: true });
const comparisons = listComparisons();
const unreplayed = UNREPLAYED.flatMap(({ file, text }) => {
  const matches = comparisons.filter((comparison) => comparison.file === file && comparison.text === text);
  if (matches.length !== 1) throw new Error(`UNREPLAYED matches \`${text}\` ${matches.length} times in ${file}`);
  return matches;
});
const selected = comparisons
  .filter((comparison) => !unreplayed.includes(comparison))
  .filter((comparison) => filters.length === 0 || filters.some((filter) => describe(comparison).includes(filter)));
if (selected.length === 0) throw new Error(`no rules comparison matches ${filters.join(' or ')}`);

const missing = new Set(selected);
const takenOld = new Set<RulesComparison>();
let forced: RulesComparison | undefined;
observeComparisons(comparisons, (comparison, isOld) => {
  if (isOld) takenOld.add(comparison);
  return isOld && comparison !== forced;
});
const { findDifference } = await import('./differences.js');
const { Replayer } = await import('./replayer.js');

// Rejected values throw thousands of errors, whose stacks are slow to collect.
Error.stackTraceLimit = 0;
for (const name of [...listDirectedFixtures(), ...listRecordedReleases().reverse()]) {
  if (missing.size === 0) break;
  const { runs, defaultLimits } = readFixture(name);
  for (const run of runs) {
    if (missing.size === 0) break;
    const differsIfForced = (comparison: RulesComparison | undefined) => {
      forced = comparison;
      const difference = findDifference(run, new Replayer(run, defaultLimits));
      forced = undefined;
      return difference !== undefined;
    };
    takenOld.clear();
    const replayer = new Replayer(run, defaultLimits);
    for (const step of run.steps) replayer.apply(step);
    for (const comparison of missing.intersection(takenOld)) {
      if (values.force && !differsIfForced(comparison)) continue;
      if (values.force && differsIfForced(undefined))
        throw new Error(`run "${run.name}" of ${name} also differs without --force: fix the replay first`);
      missing.delete(comparison);
      console.log(`${describe(comparison)}: run "${run.name}" of ${name}`);
    }
  }
}

const verb = values.force ? 'depends on' : 'takes';
console.log(
  `a recorded run ${verb} the old side of ${selected.length - missing.size} of ${selected.length} comparisons`,
);
if (missing.size > 0) {
  console.error(`no recorded run ${verb} the old side of these comparisons (see test/golden/replay/README.md):`);
  for (const comparison of missing) console.error(`  ${describe(comparison)}`);
  process.exitCode = 1;
}

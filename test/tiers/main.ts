/** `npm test`, `test:ci` and `test:full`: runs tiers, prints a summary, and exits with 1 unless every stage passed. */
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { Argument, Command } from 'commander';
import { projectRoot } from '../mutations/project-files.js';
import { createRunOptions } from '../suites/runner.js';
import { print } from '../support/report.js';
import { StageRunner } from './stage-runner.js';
import { listStages, TIER_SCRIPTS, type Tier } from './stages.js';
import { formatStageSummary } from './summary.js';

const program = new Command('node dist/test/tiers/main.js')
  .addArgument(new Argument('<tier...>', 'the tiers to run').choices(Object.keys(TIER_SCRIPTS)))
  .option('--failed', 'run only the files that failed or did not run last time', false)
  .option('--summary', 'print the summary of the last run, without running tests', false)
  .showHelpAfterError('To select tests, run: npm run test:source -- <paths in test> [--grep <pattern>]')
  .parse();
const { failed, summary } = program.opts<{ failed: boolean; summary: boolean }>();
const tiers = program.args as Tier[];

const stagesOf = (tier: Tier) => listStages(tier, availableParallelism());
const stages = tiers.flatMap(stagesOf);
const runner = new StageRunner(join(projectRoot(), '.build/test-results'), createRunOptions(true));
if (!summary) await (failed ? runner.runFailed(stages) : runner.run(stages));

print(`\n${formatStageSummary(stages.map((stage) => runner.resultOf(stage)))}`);
if (failed) print('\nThe files that had passed did not run again.');
for (const tier of tiers)
  if (stagesOf(tier).some((stage) => runner.resultOf(stage).outcome !== 'passed')) {
    print(`\nTo run only the files that have not passed: npm run ${TIER_SCRIPTS[tier]} -- --failed`);
    process.exitCode = 1;
  }

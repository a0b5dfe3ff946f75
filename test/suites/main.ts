/** `npm run test:release`: runs the deep suites, prints a summary, and exits with 1 if a suite failed. */
import { Command } from 'commander';
import { formatMarkdownTable, print } from '../support/report.js';
import { createRunOptions, formatCommand, formatSummary, runSuites, type Suite, selectSuites } from './runner.js';
import { SUITES } from './suites.js';

const separator = process.argv.includes('--') ? process.argv.indexOf('--') : process.argv.length;
const program: Command = new Command('npm run test:release --')
  .usage('[options] [suite...] [-- arguments for one suite]')
  .argument('[suite...]', 'run only these suites or groups of suites (default: all)')
  .option('--list', 'list the suites with their time limits and commands, without running them', false)
  .option('--strict', 'fail a suite that lacks a requirement, instead of omitting it', false)
  .parse(process.argv.slice(0, separator));
const { list, strict } = program.opts<{ list: boolean; strict: boolean }>();

let suites: Suite[];
try {
  suites = selectSuites(SUITES, program.args, process.argv.slice(separator + 1));
} catch (error) {
  program.error(`error: ${(error as Error).message}`);
}

if (list) {
  const rows = suites.map((suite) => [suite.name, `${suite.minutes}`, formatCommand(suite)]);
  print(formatMarkdownTable(['Suite', 'Limit in minutes', 'Command'], rows));
} else {
  const options = createRunOptions(strict);
  const results = await runSuites(suites, options);
  print(`\n${formatSummary(results)}`);
  if (options.signal.aborted || results.some(({ outcome }) => outcome === 'failed')) process.exitCode = 1;
}

/** Runs one soak scenario on real processes, prints its pass criteria, and exits with 1 if a criterion is not met. */
import { Command, Option } from 'commander';
import { formatMarkdownTable, print } from '../support/report.js';
import type { Scenario, SoakOption } from './scenario.js';
import { SOAK_SCENARIOS } from './scenarios.js';

function createFlag(name: string, { default: value, help, argument }: SoakOption<unknown>): Option {
  const flag = `--${name.replaceAll('_', '-')}`;
  if (argument === undefined) return new Option(flag, help).default(value);
  return new Option(`${flag} <${argument.name}>`, help).argParser(argument.parse).default(value, argument.defaultText);
}

async function runAndReport(scenario: Scenario, config: Record<string, unknown>): Promise<void> {
  const startedAt = performance.now();
  const report = (line: string) =>
    print(`${((performance.now() - startedAt) / 1000).toFixed(0).padStart(5)} s  ${line}`);
  const results = await scenario.run(config, report);
  const rows = results.map(({ criterion, observed, passed }) => [criterion, observed, passed ? 'yes' : '**NO**']);
  if (rows.length > 0) print(`\n${formatMarkdownTable(['Criterion', 'Observed', 'Passed'], rows)}`);
  if (results.some(({ passed }) => !passed)) process.exitCode = 1;
}

const program = new Command('soak').description('Run a long test on real processes.');
for (const [name, scenario] of Object.entries(SOAK_SCENARIOS)) {
  const command = program.command(name).description(scenario.description);
  const flags = Object.entries(scenario.options).map(([key, option]) => [key, createFlag(key, option)] as const);
  for (const [, flag] of flags) command.addOption(flag);
  command.action((values) =>
    runAndReport(scenario, Object.fromEntries(flags.map(([key, flag]) => [key, values[flag.attributeName()]]))),
  );
}

// Call `process.exit`, so that the exit handlers kill the child processes, including paused ones.
process.once('SIGINT', () => process.exit(130));
process.once('SIGTERM', () => process.exit(143));
await program.parseAsync();

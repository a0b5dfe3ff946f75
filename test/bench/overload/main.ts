/**
 * Overloads three real nodes whose slow disks set the capacity, through each interface in turn. Prints the pass
 * criteria, and exits with 1 if one is not met.
 */
import { Command, Option } from 'commander';
import { parsePositiveInteger } from '../../support/command-line.js';
import { formatMarkdownTable, print } from '../../support/report.js';
import { INTERFACES, type InterfaceName } from './interfaces.js';
import { measureOverload } from './measurement.js';

const names = Object.keys(INTERFACES) as InterfaceName[];
const { seconds, only } = new Command('timing:overload')
  .option('--seconds <n>', 'set the duration of the overload', parsePositiveInteger, 60)
  .addOption(new Option('--only <interface...>', 'use only these interfaces').choices(names).default(names, 'all'))
  .parse()
  .opts<{ seconds: number; only: InterfaceName[] }>();

for (const name of only) {
  const results = await measureOverload(INTERFACES[name], seconds, (line) => print(`${name}: ${line}`));
  const rows = results.map(({ criterion, observed, passed }) => [criterion, observed, passed ? 'yes' : '**NO**']);
  print(`\n${formatMarkdownTable([`Criterion (${name})`, 'Observed', 'Passed'], rows)}\n`);
  if (results.some(({ passed }) => !passed)) process.exitCode = 1;
}

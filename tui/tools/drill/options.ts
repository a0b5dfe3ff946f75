/** The subcommand `concord drill` and its options. */
import { Command } from 'commander';
import { addGlobalOptions } from '../../config/global-options.js';

export interface DrillOptions {
  /** Path of the file for the results as JUnit XML; null writes no such file. */
  readonly junit: string | null;
  readonly recordings: string;
  /** If true, the drill runs in the TUI. */
  readonly watch: boolean;
}

export const DRILL_DEFAULTS: DrillOptions = { junit: null, recordings: '.', watch: false };

export function createDrillCommand(): Command {
  const command = new Command('drill')
    .description('inject faults into a cluster under load, and check its guarantees')
    .argument('<file...>', 'batch files that describe the faults: YAML or JSON, or names of included drills')
    .option('--watch', 'show one drill in the TUI (default cluster: a temporary one); quitting returns its exit code')
    .option('--junit <file>', 'write the results to this file as JUnit XML')
    .option('--recordings <folder>', 'directory for the recordings of the drills (default: the current directory)')
    .addHelpText('after', `\n${DRILL_HELP}`);
  return addGlobalOptions(command);
}

const DRILL_HELP = [
  'While each batch file runs, two clients produce and consume messages, compete for',
  'a lock, write a key and read it from every node. The report shows the evidence',
  'of each fault, the longest outage, the failed and retried requests, and any',
  'violated guarantee. At its end, even after Ctrl-C, a drill undoes its faults.',
  '`concord replay` opens the recording of a drill at its first failure.',
  'Exit codes: 0 all drills passed, 1 a drill failed, 2 invalid file or a fault',
  'that the cluster cannot have, 3 cluster unreachable, 130 interrupted.',
  '`concord help drill` lists the included drills.',
].join('\n');

/** The subcommand `concord drill` and its options. */
import { Command } from 'commander';
import { addBatchFileOptions, type BatchFileOptions } from '../batch/options.js';

export interface DrillOptions extends BatchFileOptions {
  readonly recordings: string;
  /** If true, the drill runs in the TUI. */
  readonly watch: boolean;
}

export const DRILL_DEFAULTS: DrillOptions = { set: new Map(), junit: null, recordings: '.', watch: false };

export function createDrillCommand(): Command {
  const command = new Command('drill')
    .description('inject faults into a cluster under load, and check its guarantees')
    .argument('<file...>', 'batch files that describe the faults: YAML or JSON, or names of included drills')
    .option('--watch', 'show one drill in the TUI (default cluster: a temporary one); quitting returns its exit code')
    .option('--recordings <folder>', 'directory for the recordings of the drills (default: the current directory)')
    .addHelpText('after', `\n${DRILL_HELP}`);
  return addBatchFileOptions(command);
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

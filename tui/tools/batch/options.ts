/** The subcommand `concord run` and its options. */
import { Command, InvalidArgumentError } from 'commander';
import { STEP_HELP } from '../../commands/definitions/batches.js';
import { addGlobalOptions } from '../../config/global-options.js';
import { BATCH_LIMITS } from './limits.js';
import { parseTypedValue, VARIABLE_NAME_PATTERN } from './template.js';

/** The options that `run` and `drill` share. */
export interface BatchFileOptions {
  /** Variable values from `--set`, which override those in the batch file. */
  readonly set: ReadonlyMap<string, unknown>;
  /** Path of the file for the results as JUnit XML; null writes no such file. */
  readonly junit: string | null;
}

export interface BatchOptions extends BatchFileOptions {
  /** If true, the batch files are validated but not run. */
  readonly check: boolean;
  /** If true, the run waits for Enter before each step. */
  readonly step: boolean;
}

export const BATCH_DEFAULTS: BatchOptions = { set: new Map(), junit: null, check: false, step: false };

export function createRunCommand(): Command {
  const command = new Command('run')
    .description('run the commands in batch files and check their replies')
    .argument(
      '<file...>',
      'batch files (YAML, JSON, or plain text with one command per line), or names of included scenes',
    )
    .option('--check', 'validate the files without running them, and report the line and column of each error')
    .option('--step', STEP_HELP)
    .addHelpText('after', `\n${RUN_HELP}`);
  return addBatchFileOptions(command);
}

/** Adds the options of `BatchFileOptions`, and the global ones. */
export function addBatchFileOptions(command: Command): Command {
  command
    .option('--set <name=value>', 'override a variable of the batch file (repeatable)', parseSetOption)
    .option('--junit <file>', 'write the results to this file as JUnit XML');
  return addGlobalOptions(command);
}

const RUN_HELP = [
  'All files are validated first, and then run in order. Each file selects its',
  'cluster with `temp` or `connect` (default: CONCORD_CONNECT, CONCORD_NODES, the',
  'node deployed on this machine, or the local cluster if it is running); --temp',
  'and --connect override the file.',
  'After one Ctrl-C, the `finally` steps still run; a second Ctrl-C skips them.',
  'Exit codes: 0 all steps passed, 1 a step failed, 2 invalid file, 3 cluster',
  'unreachable, 4 the outcome of a command is unknown, 130 interrupted.',
  'configs/batches/tour.yaml demonstrates the features of the format.',
].join('\n');

function parseSetOption(
  text: string,
  previous: ReadonlyMap<string, unknown> | undefined,
): ReadonlyMap<string, unknown> {
  const separator = text.indexOf('=');
  const name = text.slice(0, Math.max(0, separator));
  if (!VARIABLE_NAME_PATTERN.test(name)) throw new InvalidArgumentError('Expected name=value.');
  if ((previous?.size ?? 0) >= BATCH_LIMITS.variables_max)
    throw new InvalidArgumentError(`A batch can have at most ${BATCH_LIMITS.variables_max} variables.`);
  return new Map(previous).set(name, parseValue(text.slice(separator + 1)));
}

function parseValue(text: string): unknown {
  try {
    return parseTypedValue(text);
  } catch (error) {
    throw new InvalidArgumentError(`${(error as Error).message}.`);
  }
}

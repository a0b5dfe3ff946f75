/** Parses a plain-text batch: one command per line and `#` comments. Commands run as in `concord < file`. */
import { basename, extname } from 'node:path';
import { ConcordError } from '../../../protocol/errors.js';
import { type CommandName, getCommandDefinition } from '../../commands/parser/command-lookup.js';
import { needsConfirmation } from '../../commands/parser/confirm.js';
import { joinLines } from '../../commands/parser/line-joiner.js';
import { parseCommand } from '../../commands/parser/parse.js';
import { isBlankLine } from '../../syntax/lexer.js';
import { type Batch, DEFAULT_DRILL_SETTINGS, type RunStep } from './batch.js';
import { BATCH_LIMITS } from './limits.js';
import type { BatchErrors } from './source.js';
import { createLiteralTemplate } from './template.js';

export const DEFAULT_CLIENT_NAME = 'main';

/** Ignores the lines after an `exit` command. */
export function parsePlainBatch(text: string, file: string, errors: BatchErrors): Batch {
  const steps: RunStep[] = [];
  for (const { index: i, line } of joinLines(text.split(/\r?\n/))) {
    if (isBlankLine(line)) continue;
    const location = { line: i + 1, column: line.search(/\S/) + 1 };
    const checked = checkCommand(line);
    if ('message' in checked)
      errors.add({ ...location, column: (checked.position ?? location.column - 1) + 1 }, checked.message);
    else if (checked.commandName === 'exit') break;
    const defaults = { expect: null, capture: [], within_ms: null, asClient: null, repeat: null };
    const command = createLiteralTemplate(line.trim());
    steps.push({ kind: 'run', number: steps.length + 1, location, command, ...defaults });
  }
  if (steps.length === 0) errors.add({ line: 1, column: 1 }, 'the file contains no commands');
  if (steps.length > BATCH_LIMITS.steps_max)
    errors.add(steps[BATCH_LIMITS.steps_max]?.location ?? { line: 1, column: 1 }, formatStepLimitError());
  const client = { name: DEFAULT_CLIENT_NAME, variables: new Map(), ttl_ms: null, steps, finally: [] };
  const rest = { drill: DEFAULT_DRILL_SETTINGS, clients: [client], continueOnFailure: true };
  return { file, name: basename(file, extname(file)), target: { kind: 'local' }, ...rest };
}

export function formatStepLimitError(): string {
  return `a batch can have at most ${BATCH_LIMITS.steps_max} steps: use \`repeat\` for repeated commands`;
}

/** Why a command line is invalid. `position` is the zero-based offset of the error, if it has one. */
export interface CommandProblem {
  readonly code: string;
  readonly message: string;
  readonly position: number | null;
}

export function checkCommand(line: string): { readonly commandName: CommandName } | CommandProblem {
  try {
    const command = parseCommand(line);
    if (getCommandDefinition(command.word).isScreenOnly)
      return { code: 'USAGE', message: `\`${command.word}\` cannot be used in a batch file`, position: null };
    if (!needsConfirmation(command)) return { commandName: command.word };
    return {
      code: 'CONFIRM',
      message: `this ${command.word} command is destructive: add --yes to confirm it`,
      position: null,
    };
  } catch (error) {
    if (!(error instanceof ConcordError)) throw error;
    const { position } = error.details;
    return { code: error.code, message: error.message, position: typeof position === 'number' ? position : null };
  }
}

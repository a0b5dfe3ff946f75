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
import type { BatchErrors, SourceLocation } from './source.js';
import { createLiteralTemplate } from './template.js';

export const DEFAULT_CLIENT_NAME = 'main';

/** Ignores the lines after an `exit` command. */
export function parsePlainBatch(text: string, file: string, errors: BatchErrors): Batch {
  const steps: RunStep[] = [];
  const lines = text.split(/\r?\n/);
  for (const { index: i, line } of joinLines(lines)) {
    if (isBlankLine(line)) continue;
    const location = { line: i + 1, column: line.search(/\S/) + 1 };
    const checked = checkCommand(line);
    if ('message' in checked)
      errors.add(
        checked.position === null ? location : locateInJoined(lines, i, line, checked.position),
        checked.message,
      );
    else if (checked.commandName === 'exit') break;
    const defaults = { expect: null, capture: [], within_ms: null, asClient: null, repeat: null };
    const command = createLiteralTemplate(line.trim());
    steps.push({ kind: 'run', number: steps.length + 1, location, command, ...defaults });
  }
  if (steps.length === 0) errors.add({ line: 1, column: 1 }, 'the file contains no commands');
  if (steps.length > BATCH_LIMITS.steps_max)
    errors.add(steps[BATCH_LIMITS.steps_max]?.location ?? { line: 1, column: 1 }, formatStepLimitError());
  const client = { name: DEFAULT_CLIENT_NAME, variables: new Map(), ttl_ms: null, steps, finally: [] };
  const rest = { drill: DEFAULT_DRILL_SETTINGS, clients: [client], apps: [], continueOnFailure: true };
  return { file, name: basename(file, extname(file)), target: { kind: 'local' }, ...rest };
}

/** Locates a character of a command that was joined from the `lines` that start at index `first`. */
function locateInJoined(lines: readonly string[], first: number, joined: string, position: number): SourceLocation {
  let location = { line: first + 1, column: position + 1 };
  let end = lines[first]?.length ?? 0;
  for (let i = first + 1; i < lines.length && end < joined.length; i++) {
    const line = lines[i] ?? '';
    if (isBlankLine(line)) continue;
    const start = joined.indexOf(line.trim(), end);
    if (start === -1 || start > position) break;
    location = { line: i + 1, column: line.search(/\S/) + position - start + 1 };
    end = start + line.trim().length;
  }
  return location;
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
  const [, step] = /^\s*(sleep|barrier|vanish) /.exec(line) ?? [];
  if (step !== undefined) {
    const message = `${step} is not a command, but a step of a YAML batch file: write \`- ${line.trim().replace(' ', ': ')}\` there`;
    return { code: 'UNKNOWN_WORD', message, position: null };
  }
  try {
    const command = parseCommand(line);
    if (command.client !== undefined) {
      const message = `\`${command.client}:\` works only at the prompt and in piped input: in a YAML batch file, use \`clients\` and \`as\``;
      return { code: 'USAGE', message, position: null };
    }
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

/** A batch of plain text: one command a line, comments behind `#`; each is run as `concord < file` would. */
import { basename, extname } from 'node:path';
import { ConcordError } from '../../protocol/errors.js';
import { needsYes } from '../grammar/confirm.js';
import { isBlank } from '../grammar/lex.js';
import { parse } from '../grammar/parse.js';
import type { WordName } from '../grammar/words.js';
import { type Batch, DRILL_TERMS, type RunStep } from './batch.js';
import { BATCH_LIMITS } from './limits.js';
import type { Mistakes } from './source.js';
import { literally } from './template.js';

/** The name of the only client of a batch that names none. */
export const ONLY_CLIENT = 'main';

/** The batch in `text`; up to an `exit` if there is one. */
export function linesBatch(text: string, file: string, mistakes: Mistakes): Batch {
  const steps: RunStep[] = [];
  for (const [i, line] of text.split(/\r?\n/).entries()) {
    if (isBlank(line)) continue;
    const place = { line: i + 1, column: line.search(/\S/) + 1 };
    const checked = checkCommand(line);
    if ('message' in checked)
      mistakes.add({ ...place, column: (checked.position ?? place.column - 1) + 1 }, checked.message);
    else if (checked.word === 'exit') break;
    const more = { expect: null, capture: [], within_ms: null, as: null, repeat: null };
    steps.push({ kind: 'run', number: steps.length + 1, place, command: literally(line.trim()), ...more });
  }
  if (steps.length === 0) mistakes.add({ line: 1, column: 1 }, 'the file contains no commands');
  if (steps.length > BATCH_LIMITS.steps_max)
    mistakes.add(steps[BATCH_LIMITS.steps_max]?.place ?? { line: 1, column: 1 }, tooManySteps());
  const client = { name: ONLY_CLIENT, variables: new Map(), ttl_ms: null, steps, finally: [] };
  const rest = { drill: DRILL_TERMS, clients: [client], goesOn: true };
  return { file, name: basename(file, extname(file)), target: { kind: 'local' }, ...rest };
}

/** Said of a batch with too many steps. */
export function tooManySteps(): string {
  return `a batch can have at most ${BATCH_LIMITS.steps_max} steps: use \`repeat\` for repeated commands`;
}

/** What is wrong with a line: the code it would fail with, and the character, counted from 0, if it is one. */
export interface CommandProblem {
  readonly code: string;
  readonly message: string;
  readonly position: number | null;
}

/** The word that a line runs, or what is wrong with it. */
export function checkCommand(line: string): { readonly word: WordName } | CommandProblem {
  try {
    const command = parse(line);
    if (!needsYes(command)) return { word: command.word };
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

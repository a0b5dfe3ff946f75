/** "Did you mean ...?": the word that another tool calls so, else the word with the most similar spelling. */
import type { ConcordError } from '../../protocol/errors.js';
import { HABITS } from './habits.js';
import { nearest } from './nearest.js';
import { isShellOnly } from './topics.js';
import { unknownWord } from './usage.js';
import { entries, spellings } from './words.js';

/** Words by the names that other tools have for them. Such a name counts before its spelling, by which `unlock` would mean `lock`. */
const BY_OTHER_NAME = new Map(
  entries().flatMap(([word, { otherNames = [] }]) => otherNames.map((name) => [name, word] as const)),
);

/** The UNKNOWN_WORD error for `typed`, with the command that was most likely meant. */
export function unknownCommand(typed: string, position: number): ConcordError {
  const name = typed.toLowerCase();
  const habit = HABITS.find(({ names }) => names.includes(name));
  if (habit !== undefined) return unknownWord(typed, position, habit.command, habit.advice);
  if (isShellOnly(name))
    return unknownWord(typed, position, undefined, `It is available only in a shell: see \`concord ${name} --help\``);
  return unknownWord(typed, position, BY_OTHER_NAME.get(name) ?? nearest(typed, spellings()));
}

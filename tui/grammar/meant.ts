/** "Did you mean ...?": the word that another tool calls so, else the word with the most similar spelling. */
import type { ConcordError } from '../../protocol/errors.js';
import { FOREIGN_COMMANDS } from './habits.js';
import { findClosestName } from './nearest.js';
import { isShellOnly } from './topics.js';
import { unknownCommandError } from './usage.js';
import { listCommands, listNamesAndAliases } from './words.js';

/** Words by the names that other tools have for them. Such a name counts before its spelling, by which `unlock` would mean `lock`. */
const COMMAND_BY_SYNONYM = new Map(
  listCommands().flatMap(([command, { synonyms = [] }]) => synonyms.map((name) => [name, command] as const)),
);

/** The UNKNOWN_WORD error for `typed`, with the command that was most likely meant. */
export function explainUnknownCommand(typed: string, position: number): ConcordError {
  const name = typed.toLowerCase();
  const foreign = FOREIGN_COMMANDS.find(({ names }) => names.includes(name));
  if (foreign !== undefined) return unknownCommandError(typed, position, foreign.command, foreign.advice);
  if (isShellOnly(name))
    return unknownCommandError(
      typed,
      position,
      undefined,
      `It is available only in a shell: see \`concord ${name} --help\``,
    );
  return unknownCommandError(
    typed,
    position,
    COMMAND_BY_SYNONYM.get(name) ?? findClosestName(typed, listNamesAndAliases()),
  );
}

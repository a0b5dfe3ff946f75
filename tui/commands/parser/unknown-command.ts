/** Suggests a command for an unknown name: the equivalent of another tool's command, or the closest spelling. */
import type { ConcordError } from '../../../protocol/errors.js';
import { findClosestName } from '../../syntax/closest-name.js';
import { unknownCommandError } from '../../syntax/usage-error.js';
import { listCommands, listNamesAndAliases } from './command-lookup.js';
import { FOREIGN_COMMANDS } from './foreign-commands.js';
import { isShellOnly } from './topics.js';

/** Checked before similar spellings, which would misleadingly suggest `lock` for `unlock`. */
const COMMAND_BY_SYNONYM = new Map(
  listCommands().flatMap(([command, { synonyms = [] }]) => synonyms.map((name) => [name, command] as const)),
);

export function explainUnknownCommand(typed: string, position: number): ConcordError {
  const name = typed.toLowerCase();
  const foreign = FOREIGN_COMMANDS.find(({ names }) => names.includes(name));
  if (foreign !== undefined) return unknownCommandError(typed, position, foreign.command, foreign.advice);
  if (isShellOnly(name)) {
    const advice = `It is available only in a shell: see \`concord ${name} --help\``;
    return unknownCommandError(typed, position, undefined, advice);
  }
  const suggestion = COMMAND_BY_SYNONYM.get(name) ?? findClosestName(typed, listNamesAndAliases());
  return unknownCommandError(typed, position, suggestion);
}

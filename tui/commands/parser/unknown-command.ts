/** Suggests a command for an unknown name: the equivalent of another tool's command, or the closest spelling. */
import type { ConcordError } from '../../../protocol/errors.js';
import { findClosestName } from '../../../protocol/util/closest-name.js';
import { quoteTruncated, unknownCommandError } from '../../syntax/usage-error.js';
import { listCommands, listNamesAndAliases, resolveCommandName } from './command-lookup.js';
import { FOREIGN_COMMANDS } from './foreign-commands.js';
import { isShellOnly } from './topics.js';

/** Checked before similar spellings, which would misleadingly suggest `lock` for `unlock`. */
const COMMAND_BY_SYNONYM = new Map(
  listCommands().flatMap(([command, { synonyms = [] }]) => synonyms.map((name) => [name, command] as const)),
);

/** What is copied along with a command from a manual or a terminal: a prompt, a bullet, the name of the program. */
const COPIED_PREFIX = /^\s*(?:(?:[$%>*-]|concord>|sudo|npx|concord)(?:\s+|$))+/i;
const SHOWN_LENGTH_MAX = 80;

/** `line` is the command line that has the name `typed` at `position`. */
export function explainUnknownCommand(typed: string, position: number, line = typed): ConcordError {
  const [prefix] = COPIED_PREFIX.exec(line) ?? [];
  const command = line.slice(prefix?.length).trim();
  const name = (prefix === undefined ? typed : (command.split(/\s/)[0] ?? '')).toLowerCase();
  if (prefix !== undefined && !isShellOnly(name)) {
    const isShown = resolveCommandName(name) !== undefined && command.length <= SHOWN_LENGTH_MAX;
    const advice = `Write the command without ${quoteTruncated(prefix.trim())}${isShown ? `: ${command}` : ''}`;
    return unknownCommandError(typed, position, undefined, advice);
  }
  if (name === 'y' || name === 'yes')
    return unknownCommandError(typed, position, undefined, 'To confirm a command in advance, add --yes to it');
  const foreign = FOREIGN_COMMANDS.find(({ names }) => names.includes(name));
  if (foreign !== undefined) return unknownCommandError(typed, position, foreign.command, foreign.advice);
  if (isShellOnly(name)) {
    const advice = `It is available only in a shell: see \`concord ${name} --help\``;
    return unknownCommandError(typed, position, undefined, advice);
  }
  const suggestion = COMMAND_BY_SYNONYM.get(name) ?? findClosestName(typed, listNamesAndAliases());
  return unknownCommandError(typed, position, suggestion);
}

/** The prefix that names the client of a line, as in `bob: acquire a`. Pure. */
import { lexName } from '../../syntax/lexer.js';
import { NAME_PATTERN, NAME_RULE_TEXT } from '../../syntax/names.js';
import { quoteTruncated, usageError } from '../../syntax/usage-error.js';
import { type CommandName, resolveCommandName } from './command-lookup.js';
import { isNodeWord } from './node-words.js';

const PREFIX = /^\s*([^\s:#("'{[]+):/;

/** The commands that accept the name of a client in place of a node. */
export const CLIENT_FAULT_COMMANDS: readonly CommandName[] = ['kill', 'partition', 'heal'];

/** The screen's name for the prompt's own session. */
export const OWN_CLIENT_LABEL = 'you';

/** Returns the name as typed, which can be invalid. Neither `user:1` nor `read: x` has one: they are typos. */
export function findClientPrefix(line: string): { readonly name: string; readonly end: number } | null {
  const [prefix, name] = PREFIX.exec(line) ?? [];
  if (prefix === undefined || name === undefined) return null;
  const rest = line.slice(prefix.length);
  const isPrefix =
    resolveCommandName(lexName(rest)?.text ?? '') !== undefined ||
    (/^(?:\s|$)/.test(rest) && NAME_PATTERN.test(name) && resolveCommandName(name) === undefined);
  return isPrefix ? { name, end: prefix.length } : null;
}

/** Returns the client of a line, even if its command is invalid. Undefined stands for the prompt's own session. */
export function clientOf(line: string): string | undefined {
  const name = findClientPrefix(line)?.name;
  return name !== undefined && NAME_PATTERN.test(name) ? name : undefined;
}

/** Replaces the prefix with spaces, so that the rest of the line keeps its positions. */
export function blankOutClient(line: string): string {
  const end = findClientPrefix(line)?.end;
  return end === undefined ? line : ' '.repeat(end) + line.slice(end);
}

/** @throws ConcordError USAGE */
export function checkClientName(name: string): void {
  if (!NAME_PATTERN.test(name))
    throw usageError(`invalid client name ${quoteTruncated(name)}: use ${NAME_RULE_TEXT}`, 0);
  if (name === OWN_CLIENT_LABEL)
    throw usageError(`\`${name}\` is the prompt's own session: omit \`${name}:\`, or choose another name`, 0);
  if (isNodeWord(name)) throw nodeAsClientError(name);
}

export function nodeAsClientError(name: string): Error {
  const remedy = name === 'all' ? '' : `, or add @${name} to send the command to that node`;
  return usageError(`\`${name}\` refers to a node, so it cannot name a client: choose another name${remedy}`, 0);
}

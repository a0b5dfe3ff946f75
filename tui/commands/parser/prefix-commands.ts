/** Supports prefix commands such as `trace`, which are followed by another command that is parsed separately. */

import type { CliCommandSpec } from '../../syntax/command-spec.js';
import { type LexedLine, lex, type Token } from '../../syntax/lexer.js';
import { getCommandDefinition, resolveCommandName } from './command-lookup.js';

export function isPrefixCommand(spec: CliCommandSpec): boolean {
  return spec.arguments[0]?.kind === 'command';
}

/** Replaces a leading prefix command with spaces, so that the rest of the line keeps its positions. */
export function blankOutPrefixCommand(line: string, lexed: LexedLine = lex(line)): string {
  const name = lexed.nameToken === null ? undefined : resolveCommandName(lexed.nameToken.text);
  return name !== undefined && lexed.nameToken !== null && isPrefixCommand(getCommandDefinition(name))
    ? blankOutTokens(line, lexed.nameToken)
    : line;
}

export function blankOutTokens(line: string, first: Token, last = first): string {
  return line.slice(0, first.start) + ' '.repeat(last.end - first.start) + line.slice(last.end);
}

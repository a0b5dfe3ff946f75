/** Supports prefix commands such as `trace`, which are followed by another command that is parsed separately. */

import type { CliCommandSpec } from '../../syntax/command-spec.js';
import { lexName, type Token } from '../../syntax/lexer.js';
import { blankOutClient } from './client-prefix.js';
import { getCommandDefinition, resolveCommandName } from './command-lookup.js';

export function isPrefixCommand(spec: CliCommandSpec): boolean {
  return spec.arguments[0]?.kind === 'command';
}

/** Replaces a leading client and prefix command with spaces, so that the rest of the line keeps its positions. */
export function blankOutPrefixCommand(typed: string): string {
  const line = blankOutClient(typed);
  const token = lexName(line);
  const name = token === null ? undefined : resolveCommandName(token.text);
  return name !== undefined && token !== null && isPrefixCommand(getCommandDefinition(name))
    ? blankOutTokens(line, token)
    : line;
}

export function blankOutTokens(line: string, first: Token, last = first): string {
  return line.slice(0, first.start) + ' '.repeat(last.end - first.start) + line.slice(last.end);
}

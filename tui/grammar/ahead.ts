/** Words that stand ahead of another command, as `trace` does: what is behind them is read as if it stood alone. */
import { type LexedLine, lex, type Token } from './lex.js';
import type { CommandSpec } from './word.js';
import { getCommandDefinition, resolveCommandName } from './words.js';

/** True for a word that takes another command. */
export function isPrefixCommand(spec: CommandSpec): boolean {
  return spec.arguments[0]?.kind === 'command';
}

/** The line with blanks in place of such a word, so that everything behind it stays where it is; the line itself without one. */
export function blankPrefixCommand(line: string, lexed: LexedLine = lex(line)): string {
  const name = lexed.nameToken === null ? undefined : resolveCommandName(lexed.nameToken.text);
  return name !== undefined && lexed.nameToken !== null && isPrefixCommand(getCommandDefinition(name))
    ? blankTokens(line, lexed.nameToken)
    : line;
}

/** The line with blanks in place of the characters from the first of these tokens to the last. */
export function blankTokens(line: string, first: Token, last = first): string {
  return line.slice(0, first.start) + ' '.repeat(last.end - first.start) + line.slice(last.end);
}

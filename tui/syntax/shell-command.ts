/** Writes a command of the prompt as a shell command. */
import { shellQuote } from '../../protocol/util/shell-quote.js';
import { lex } from './lexer.js';

/** A placeholder such as `<key>` stays unquoted, because the user replaces it. */
function quoteWord(word: string): string {
  return /^(?:[\w:,./=@%+-]+|(?:[a-z-]+=)?<[a-z]+>)$/.test(word) ? word : shellQuote(word);
}

export function joinShellWords(words: readonly string[]): string {
  return words.map(quoteWord).join(' ');
}

/** Keeps the double quotes of a name inside single quotes, so that neither the shell nor the CLI interprets it. */
export function toShellCommand(command: string, options: readonly string[] = []): string {
  const { nameToken, argumentTokens, isCall } = lex(command);
  if (isCall) return joinShellWords(['concord', ...options, command]);
  const args = argumentTokens.map(({ text, form, value }) =>
    form === 'bare' || !text.includes("'") ? text : JSON.stringify(value),
  );
  const words = [nameToken?.text ?? '', ...args];
  return joinShellWords(['concord', ...(args.includes('--') ? [...options, ...words] : [...words, ...options])]);
}

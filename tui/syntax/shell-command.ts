/** Writes a command of the prompt as a shell command for the cluster that this process uses. */
import { shellQuote } from '../../protocol/util/shell-quote.js';
import { lex } from './lexer.js';

/** Where the user will type a command that a message suggests. */
export interface CommandPlace {
  /** `prompt` is the TUI, line mode, or a script on standard input. */
  readonly kind: 'prompt' | 'shell';
  /** The options that select the cluster, such as `--connect prod`, as separate words. */
  readonly clusterOptions: readonly string[];
  /** True if the cluster is reached by its address, so that `concord` cannot start or stop its nodes. */
  readonly isRemote: boolean;
  readonly isReadonly: boolean;
}

export const DEFAULT_PLACE: CommandPlace = { kind: 'prompt', clusterOptions: [], isRemote: false, isReadonly: false };

let place = DEFAULT_PLACE;

/** The place is a property of the process, like its standard streams, so it is not passed to every message. */
export function commandPlace(): CommandPlace {
  return place;
}

export function setCommandPlace(changes: Partial<CommandPlace>): void {
  place = { ...place, ...changes };
}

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

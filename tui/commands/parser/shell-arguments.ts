/** Converts shell arguments to a command line. The shell has removed its own quotes, so the remaining ones are data. */
import { lexVerbatim, splitInlineFlag } from '../../syntax/lexer.js';
import { hasStrayPunctuation, INVISIBLE_CHARACTERS } from '../../syntax/misread-notes.js';
import { getCommandDefinition, resolveCommandName } from './command-lookup.js';

/** Joins shell arguments into one command line, quoting them as needed so that each remains one token. */
export function joinShellArguments(args: readonly string[]): string {
  const flagsEnd = args.includes('--') ? args.indexOf('--') : args.length;
  const words = args.map((arg, i) => {
    if (i === 0) return arg;
    const flag = splitInlineFlag(arg);
    if (flag === undefined) return quoteIfNeeded(arg);
    // An argument with spaces, such as "--max=5 --min=1", is data unless it starts with a flag of the command.
    if (i > flagsEnd || (/\s/.test(arg) && !hasFlag(args[0] ?? '', flag.name))) return quote(arg);
    const value = flag.value.startsWith('"') ? quote(flag.value) : flag.value && quoteIfNeeded(flag.value);
    return `--${flag.name}${/\s/.test(arg) ? ' ' : '='}${value}`;
  });
  return words.join(' ');
}

function hasFlag(command: string, flag: string): boolean {
  const name = resolveCommandName(command);
  return name !== undefined && getCommandDefinition(name).flags.some((item) => item.name === flag);
}

function quoteIfNeeded(arg: string): string {
  const token = lexVerbatim(arg);
  return token === undefined || (token.form === 'bare' && hasStrayPunctuation(arg)) ? quote(arg) : arg;
}

/** Escapes invisible characters, so that data that a script passes causes no note. */
function quote(arg: string): string {
  return JSON.stringify(arg).replace(
    INVISIBLE_CHARACTERS,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}

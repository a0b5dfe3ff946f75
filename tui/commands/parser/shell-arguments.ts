/** Converts shell arguments to a command line. The shell has removed its own quotes, so the remaining ones are data. */
import { lexVerbatim, splitInlineFlag } from '../../syntax/lexer.js';
import { canBeMisread, isAlwaysMisread } from '../../syntax/misread-arguments.js';
import { GLOBAL_FLAGS, getCommandDefinition, resolveCommandName } from './command-lookup.js';

/** Joins shell arguments into one command line, quoting them as needed so that each remains one token. */
export function joinShellArguments(args: readonly string[]): string {
  const flagsEnd = args.includes('--') ? args.indexOf('--') : args.length;
  const [command = ''] = args;
  const words = args.map((arg, i) => {
    if (i === 0) return arg;
    const flag = splitInlineFlag(arg);
    // The parser reports a mistyped flag only if it has no quotes.
    if (flag === undefined) return i < flagsEnd && isMistypedFlag(command, arg) ? arg : quoteIfNeeded(arg);
    // An argument with spaces, such as "--max=5 --min=1", is data unless it starts with a flag of the command.
    if (i > flagsEnd || (/\s/.test(arg) && !hasFlag(command, flag.name))) return JSON.stringify(arg);
    const value = flag.value.startsWith('"') ? JSON.stringify(flag.value) : flag.value && quoteIfNeeded(flag.value);
    return `--${flag.name}${/\s/.test(arg) ? ' ' : '='}${value}`;
  });
  return words.join(' ');
}

function hasFlag(command: string, flag: string): boolean {
  const name = resolveCommandName(command);
  return name !== undefined && getCommandDefinition(name).flags.some((item) => item.name === flag);
}

/** True for one letter, or the name of a flag, after a single or typographic dash. */
function isMistypedFlag(command: string, arg: string): boolean {
  const [, name] = /^[-–—]([a-z][a-z-]*)$/.exec(arg) ?? [];
  if (name === undefined) return false;
  return name.length === 1 || hasFlag(command, name) || GLOBAL_FLAGS.some((flag) => flag.name === name);
}

function quoteIfNeeded(arg: string): string {
  const token = lexVerbatim(arg);
  const isSyntax = arg.startsWith('--') || isCommaList(arg);
  const isData = token?.form === 'bare' && (isSyntax ? isAlwaysMisread(arg) : canBeMisread(arg));
  return token === undefined || isData ? JSON.stringify(arg) : arg;
}

/** Lock modes and the sides of a partition are such lists. As a lock, the parser refuses one. */
function isCommaList(arg: string): boolean {
  return /^[\w.-]+(?:,[\w.-]+)+$/.test(arg) && !arg.startsWith('-');
}

/** Explains a flag that a command does not accept, and suggests the flag that the user may have meant. */
import type { ConcordError } from '../../../protocol/errors.js';
import { findClosestName } from '../../../protocol/util/closest-name.js';
import { advice, suggest } from '../../syntax/advice.js';
import type { CliCommandSpec } from '../../syntax/command-spec.js';
import { type LexedLine, splitInlineFlag, type Token } from '../../syntax/lexer.js';
import { usageError } from '../../syntax/usage-error.js';
import { getSupportedFlags } from './command-lookup.js';

/** Names that other tools have for a lifetime, and the flags that set one here. A command has at most one of these. */
const LIFETIME_NAMES = ['ttl', 'ex', 'px', 'expiry', 'expires', 'expire', 'lease', 'hold'];
const LIFETIME_FLAGS = ['expire', 'hold', 'visibility'];

/** Throws if `flag` has the name of an argument, as in `dead jobs --n 2`. `index` counts the arguments before it. */
export function rejectArgumentAsFlag(
  flag: Token,
  { nameToken, argumentTokens, isCall }: LexedLine,
  index: number,
  spec: CliCommandSpec,
  usage: string,
): void {
  const inline = splitInlineFlag(flag.text);
  const name = inline?.name ?? flag.text.slice(2);
  const isNamed = (parameter: { readonly name: string }) => parameter.name === name;
  if (name === 'fence' || !spec.arguments.some(isNamed) || getSupportedFlags(spec).some(isNamed)) return;
  const problem = `unknown flag --${name}: ${name} is an argument`;
  const value = inline?.value ?? argumentTokens[argumentTokens.indexOf(flag) + 1]?.text;
  if (isCall || spec.arguments[index]?.name !== name || !value || value.startsWith('--'))
    throw usageError(`${problem}; usage: ${usage}`, flag.start, { usage });
  const words = argumentTokens.flatMap((token) => (token === flag ? (inline?.value ?? []) : token.text));
  throw usageError(advice`${problem}; did you mean ${suggest([nameToken?.text, ...words].join(' '))}?`, flag.start);
}

export function explainUnknownFlag(name: string, position: number, spec: CliCommandSpec): ConcordError {
  if (name === 'fence') return usageError('this command does not support --fence', position);
  if (spec.isScreenOnly && ['json', 'raw', 'timeout'].includes(name))
    return usageError(
      `this command does not support --${name}, because the TUI runs it and displays the result`,
      position,
    );
  if (name === 'raw')
    return usageError(
      'this command does not support --raw, because its result is not a plain value: use --json',
      position,
    );
  const names = getSupportedFlags(spec).map((flag) => flag.name);
  const lifetime = LIFETIME_NAMES.includes(name) ? LIFETIME_FLAGS.find((flag) => names.includes(flag)) : undefined;
  const suggestion = lifetime ?? findClosestName(name, names);
  return usageError(`unknown flag --${name}`, position, { suggestion: suggestion && `--${suggestion}` });
}

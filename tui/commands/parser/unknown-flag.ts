/** Explains a flag that a command does not accept, and suggests the flag that the user may have meant. */
import type { ConcordError } from '../../../protocol/errors.js';
import { findClosestName } from '../../syntax/closest-name.js';
import type { CliCommandSpec } from '../../syntax/command-spec.js';
import { usageError } from '../../syntax/usage-error.js';
import { getSupportedFlags } from './command-lookup.js';

/** Names that other tools have for a lifetime, and the flags that set one here. A command has at most one of these. */
const LIFETIME_NAMES = ['ttl', 'ex', 'px', 'expiry', 'expires', 'expire', 'lease', 'hold'];
const LIFETIME_FLAGS = ['expire', 'hold', 'visibility'];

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

/** Derives CLI flags from declared parameters and job options. */
import type { Field } from '../../../protocol/encoding/fields.js';
import type { Options, Param, Params } from '../../../protocol/schema/primitives/params.js';
import { cliNameOf } from '../../../protocol/schema/services/queues/queue-settings.js';
import type { FlagSpec } from '../../syntax/command-spec.js';

export function deriveFlag(key: string, declared: Field<unknown> & Pick<Param, 'help' | 'default'>): FlagSpec {
  const { help } = declared;
  const { shape } = declared.shape?.kind === 'orNull' ? declared.shape.field : declared;
  const name = cliNameOf(key);
  const flag = {
    name,
    help: `set ${help}${help.includes('(default') ? '' : ` (default: ${declared.default || 'none'})`}`,
  };
  switch (shape?.kind) {
    case 'integer':
      return { ...flag, kind: key.endsWith('_ms') ? 'span' : 'integer' };
    case 'text':
      return { ...flag, kind: 'text' };
    case 'flag':
      return { name, help, kind: 'switch' };
    case 'oneOf': {
      const choices = shape.choices.map((choice) => [choice, { help: choice, effect: 'changes' }]);
      return { ...flag, kind: 'choice', choices: Object.fromEntries(choices) };
    }
    default:
      return { ...flag, kind: 'value' };
  }
}

export const flagsOf = ({ options }: Pick<Params, 'options'>): FlagSpec[] =>
  options.map((option) => deriveFlag(option.key, option));

/** Returns the options for the flags of `flagsOf`. The library validates their values. */
export function toOptions<O extends Param>(
  { options }: { readonly options: readonly O[] },
  flags: Readonly<Record<string, unknown>>,
) {
  return Object.fromEntries(options.map(({ key }) => [key, flags[cliNameOf(key)]])) as Options<O>;
}

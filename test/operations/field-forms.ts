/** Describes the values that a field accepts, with one line for each position, alternative and choice. */
import type { Field } from '../../protocol/encoding/fields.js';
import type { Param } from '../../protocol/schema/primitives/params.js';

export interface Form {
  /** The path and the accepted values, as in `lock.acquire[3/7]: integer 0 to 9 # wait_ms = 0`. */
  readonly text: string;
  /** A value of the whole field that uses this form, and the first form of everything else. */
  readonly example: unknown;
}

/** Separates the accepted values from the name and default of their parameter. */
export const LABEL_MARK = ' # ';

export function listForms(field: Field<unknown>, path: string, label = labelOf(field)): Form[] {
  const { shape } = field;
  const form = (type: string, example: unknown) => ({ text: `${path}: ${type}${boundOf(field)}${label}`, example });
  switch (shape?.kind) {
    case 'integer':
      return [form(`integer ${shape.min} to ${shape.max}`, shape.min)];
    case 'flag':
      return [form('false', false), form('true', true)];
    case 'any':
      return [form('any', null)];
    case 'text':
      return [form(`text up to ${shape.max}`, '')];
    case 'bytes':
      return [form(`bytes ${shape.min ?? 0} to ${shape.max}`, Buffer.alloc(shape.min ?? 0))];
    case 'oneOf':
      return shape.choices.map((choice) => form(JSON.stringify(choice), choice));
    case 'orNull':
      return [form('nil', null), ...listForms(shape.field, path, label)];
    case 'either':
      return shape.items.flatMap((item) => listForms(item, path, label));
    case 'list':
      return [
        form(`list up to ${shape.max}`, []),
        ...listForms(shape.item, `${path}[]`).map(({ text, example }) => ({ text, example: [example] })),
      ];
    case 'tuple': {
      const { items } = shape;
      const tag = tagOf(items);
      const positions = items.map((item, i) => listForms(item, `${path}${tag}[${i + 1}/${items.length}]`));
      const first = positions.map((forms) => forms[0]?.example);
      const forms = positions.map((forms, i) =>
        forms.map(({ text, example }) => ({ text, example: first.with(i, example) })),
      );
      return tag === '' ? [form(`tuple of ${items.length}`, first), ...forms.flat()] : forms.slice(1).flat();
    }
    case undefined:
      throw new Error(`${path} has a hand-written check: declare its \`shape\``);
  }
}

/** The name of a `[name, value]` pair identifies it, so the order of the declared pairs can change. */
function tagOf([name, value]: readonly Field<unknown>[]): string {
  return value && name?.shape?.kind === 'oneOf' && name.shape.choices.length === 1 ? `.${name.shape.choices[0]}` : '';
}

function labelOf(field: Partial<Param>): string {
  const parts = [field.key, 'default' in field && `= ${JSON.stringify(field.default)}`].filter(Boolean);
  return parts.length === 0 ? '' : LABEL_MARK + parts.join(' ');
}

function boundOf({ shape, bound, hasExtraRules }: Field<unknown>): string {
  const parts = hasExtraRules ? ['extra rules'] : [];
  if (bound?.kind === 'value' && bound.decoded_max > 0) parts.push(`decoded up to ${bound.decoded_max}`);
  if (bound?.kind === 'range') {
    if (shape?.kind !== 'integer' || bound.min !== shape.min || bound.max !== shape.max)
      parts.push(`${bound.code} outside ${bound.min} to ${bound.max}`);
    if (bound.clamp_max !== undefined) parts.push(`clamped to ${bound.clamp_max}`);
  }
  return parts.map((part) => `, ${part}`).join('');
}

/** Renders an operation as a section of the protocol reference: its purpose, argument, result and errors. */
import type { Field } from '../../../protocol/encoding/fields.js';
import { CODES } from '../../../protocol/errors.js';
import type { ListedOperation } from './operation-pages.js';

const GROUP_LABELS = { c: 'group `c`', shard: 'shard', any: 'any group' };
const INTEGER_TYPES_BY_MAX: Record<number, string> = { [2 ** 32 - 1]: 'u32', [Number.MAX_SAFE_INTEGER]: 'u53' };
const PARAGRAPH_WORDS_MAX = 60;
/** A structure with fewer members is repeated instead of linked. */
const SHARED_MEMBERS_MIN = 4;
const UNDESCRIBED_PER_ITEM_MAX = 10;
const SENTENCE_BREAK = /(?<=\.) (?=[A-Z`])(?!Otherwise)/;
const ERROR_MENTION = new RegExp(`\`(${Object.keys(CODES).join('|')})\`|the detail `);

type Part = 'Argument' | 'Result';
/** A named position of a tuple, or the value of a `[name, value]` pair. */
type Member = Field<unknown> & { readonly key?: string; readonly help?: string };

/** `printed` has a link to each large structure that an earlier section contains. This call adds to it. */
export function renderOperation(operation: ListedOperation, page: string, printed: Map<string, string>): string[] {
  const { name, number, kind, home, subscription, supersededBy } = operation;
  const heading = `\`${name}\` · ${number} · ${subscription ? 'read or subscription' : kind} · ${GROUP_LABELS[home]}`;
  const link = `[\`${name}\`](${page}#${heading.replace(/[^\w ]/g, '').replaceAll(' ', '-')})`;
  const sentences = splitDescription(operation.description);

  function renderMembers(field: Member, part: Part): string[] {
    const members = membersOf(field, part);
    const structure = JSON.stringify(members);
    if (printed.has(structure)) return [`- The fields are as in ${printed.get(structure)}.`];
    if (members.length >= SHARED_MEMBERS_MIN && !supersededBy) printed.set(structure, link);
    const undescribed: string[] = [];
    const described = members.flatMap((member) => {
      const type = formatType(member, part).replace(member.help ? /^\w+: / : new RegExp(`^${member.key}: `), '');
      const label = `\`${member.key}\`${type === member.key ? '' : ` (\`${type}\`)`}`;
      const nested = renderMembers(member, part);
      const index = sentences[part].findIndex((sentence) => sentence.startsWith(`\`${member.key}\`: `));
      const sentence = sentences[part][index];
      if (member.help) return nest(`- ${label}: ${member.help}.`, nested);
      // If the description explains this member, the order of its sentences matters.
      if (sentence) sentences[part][index] = nest(sentence.replace(/^`\w+`/, label), nested).join('\n');
      else if (nested.length > 0) return nest(`- ${label}.`, nested);
      else undescribed.push(label);
      return [];
    });
    const runs: string[] = [];
    while (undescribed.length > 0) runs.push(`- ${undescribed.splice(0, UNDESCRIBED_PER_ITEM_MAX).join(', ')}.`);
    return [...runs, ...described];
  }

  function renderPart(part: Part, field: Member): string[] {
    const type = `\`${formatType(field, part)}\``;
    const members = renderMembers(field, part);
    const notes = sentences[part].filter(
      (sentence) => sentence.toLowerCase() !== `${field.typeName}.` && sentence !== `${type}.`,
    );
    const [first, ...rest] = layOut(`- **${part}:** ${type}.`, notes);
    return nest(first, [...members, ...rest]);
  }

  const [errors, ...furtherErrors] = layOut('- **Errors (not exhaustive):**', sentences.Errors);
  const [purpose, ...details] = layOut(supersededBy ? `Superseded by \`${supersededBy}\`.` : '', sentences.Purpose);
  const items = [
    ...details,
    ...renderPart('Argument', operation.argument),
    ...renderPart('Result', operation.result),
    ...(sentences.Errors.length === 0 ? [] : nest(errors, furtherErrors)),
  ];
  return [`${supersededBy ? '###' : '##'} ${heading}`, purpose, items.join('\n')];
}

/** Divides a description at "Argument:" and "Result:". An error stays with the argument field that causes it. */
function splitDescription(description: string) {
  const [first = '', ...rest] = description.trim().split(SENTENCE_BREAK);
  const parts: Record<Part | 'Purpose' | 'Errors', string[]> = {
    Purpose: [first],
    Argument: [],
    Result: [],
    Errors: [],
  };
  let current: keyof typeof parts = 'Purpose';
  for (const sentence of rest) {
    const [, label, text = sentence] = /^(Argument|Result): (.*)/.exec(sentence) ?? [];
    if (label) current = label as Part;
    const isError = text.startsWith('Fails ') || (!label && current !== 'Argument' && ERROR_MENTION.test(text));
    parts[isError ? 'Errors' : current].push(text.replace(/^[a-z]/, (letter) => letter.toUpperCase()));
  }
  return parts;
}

/** Appends short prose to `start`. Of longer prose only the first sentence can follow it, and the others form a list. */
function layOut(start: string, sentences: readonly string[]): [string, ...string[]] {
  const join = (count: number) => [start, ...sentences.slice(0, count)].join(' ').trim();
  const fits = (count: number) =>
    join(count).split(' ').length <= PARAGRAPH_WORDS_MAX && !sentences.slice(0, count).some(isAboutMember);
  const count = [sentences.length, 1].find(fits) ?? 0;
  return [join(count), ...sentences.slice(count).map((sentence) => `- ${sentence}`)];
}

/** Indents items below their parent. A single item continues its parent's line instead, if that stays short. */
function nest(parent: string, items: readonly string[]): string[] {
  const joined = `${parent} ${items[0]?.slice('- '.length)}`;
  if (items.length === 1 && !joined.includes('\n') && joined.split(' ').length <= PARAGRAPH_WORDS_MAX) return [joined];
  return [parent, ...items.map((item) => item.replace(/^/gm, '  '))];
}

const isAboutMember = (sentence: string) => /^`\w+`( \(`.*`\))?: /.test(sentence);
const isPair = ({ typeName, shape }: Member) => typeName === '[name, value]' && shape?.kind === 'either';

function childrenOf({ shape }: Member): readonly Member[] {
  if (shape?.kind === 'list') return [shape.item];
  if (shape?.kind === 'orNull') return [shape.field];
  return shape !== undefined && 'items' in shape ? shape.items : [];
}

/** Lists the outermost members of a field. A result's pairs with plain values are left to the description. */
function membersOf(field: Member, part: Part): Member[] {
  const members = childrenOf(field).flatMap((child) => {
    if (!isPair(field)) return child.key ? [child] : membersOf(child, part);
    const [name, value] = childrenOf(child);
    return name && value && (part === 'Argument' || membersOf(value, part).length > 0)
      ? [{ ...value, key: name.typeName }]
      : [];
  });
  return [...new Set(members)];
}

/** Formats a type, in which members appear by name. An argument shows the range of each number and encoded value. */
function formatType(field: Member, part: Part): string {
  const { typeName, shape, bound } = field;
  if (isPair(field) || (part === 'Result' && membersOf(field, part).length === 0)) return typeName;
  if (bound?.kind === 'value') {
    const rule = bound.decoded_max > 0 ? ` (valid MessagePack if at most ${bound.decoded_max})` : '';
    return typeName === bound.name ? typeName : `${bound.name}: ${typeName}${rule}`;
  }
  if (bound !== undefined) {
    const { name, min, max, clamp_max } = bound;
    const note = clamp_max === undefined ? '' : ` (treated as at most ${clamp_max})`;
    const range = (min === 0 && INTEGER_TYPES_BY_MAX[max]) || `${min} to ${max}`;
    return `${name}: ${shape?.kind === 'text' ? 'text of ' : ''}${range}${note}`;
  }
  const items = childrenOf(field).map((child) => child.key ?? formatType(child, part));
  if (shape?.kind === 'orNull') return `${items[0]} or null`;
  if (shape?.kind === 'list') return `list of ${items[0]}, up to ${shape.max}`;
  if (shape?.kind === 'tuple') return `[${items.join(', ')}]`;
  return shape?.kind === 'either' ? items.join(' or ') : typeName;
}

/** Looks up reply fields by their path in the `--json` output, such as `result.id` or `error.details.leader`. */

import { findClosestName } from '../../../protocol/util/closest-name.js';
import type { Reply } from '../../commands/runtime/reply.js';
import { tryOr } from '../../platform/control-flow.js';
import { formatValue, toJson } from '../../syntax/format-value.js';
import { parseJson } from '../../syntax/json.js';
import { type FixedFields, getFixedFields } from './fixed-fields.js';
import { asText, interpolateText, parseTemplate, type VariableLookup } from './template.js';

const TOP_LEVEL_REPLY_FIELDS = [
  ...['command', 'ok', 'result', 'error', 'node', 'group', 'term', 'index', 'ms'],
  ...['found', 'truncated', 'unavailable'],
];

/** Thrown for a path that is malformed, or that cannot be meant as it would be read. */
export class FieldPathError extends Error {}

const ROOT = /^[^.[]*/;
/** Captures `.word`, `[index]` or `["name"]`. The first two can be variables, and `.${text}` is filled as `.["name"]`. */
const SEGMENT = /\.([^.[\]"'][^.[\]]*)|\[(\d+|\$\{\w+\})\]|\.?\[("(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*')\]/gy;

interface Segment {
  readonly text: string;
  /** In a list, a `word` is an index, `length` or a name. The other kinds have one meaning. */
  readonly kind: 'word' | 'index' | 'name';
  /** Where the segment starts and ends in the path. */
  readonly start: number;
  readonly end: number;
}

const SYNTAX_ADVICE = 'write .name or ["any name"] for a name, and .0 or [0] for an index';

/** @throws FieldPathError */
function parsePath(path: string): Segment[] {
  const [root = ''] = ROOT.exec(path) ?? [];
  const segments: Segment[] = [{ text: root, kind: 'word', start: 0, end: root.length }];
  for (const { 0: source, 1: word, 2: index, 3: quoted = '', index: at } of path.slice(root.length).matchAll(SEGMENT)) {
    const kind = word !== undefined ? 'word' : index !== undefined ? 'index' : 'name';
    const text = word ?? index ?? tryOr(() => String(parseJson(quoted)), null);
    if (text === null) break;
    if (word?.includes('*'))
      throw new FieldPathError(`a path has no wildcards: for the name ${word}, write ${spellName(word)}`);
    segments.push({ text, kind, start: root.length + at, end: root.length + at + source.length });
  }
  const rest = path.slice(segments.at(-1)?.end);
  if (rest !== '') throw new FieldPathError(`cannot read ${rest} in the path ${path}: ${SYNTAX_ADVICE}`);
  return segments;
}

const spellName = (name: string) => `[${JSON.stringify(name)}]`;

export function findFieldPathError(path: string): string | null {
  const [root = ''] = ROOT.exec(path) ?? [];
  if (!TOP_LEVEL_REPLY_FIELDS.includes(root)) {
    const suggestion = findClosestName(root, TOP_LEVEL_REPLY_FIELDS) ?? (path === '' ? 'result' : `result.${path}`);
    return `expected the path of a reply field, such as result.id, node or error.code; did you mean ${suggestion}?`;
  }
  try {
    parsePath(path);
    return null;
  } catch (error) {
    if (error instanceof FieldPathError) return error.message;
    throw error;
  }
}

/** Substitutes variables in a valid path. A value never adds a segment. @throws MissingVariableError */
export function fillFieldPath(path: string, lookup: VariableLookup): string {
  const fill = ({ text, kind, start, end }: Segment) => {
    if (!text.includes('${')) return path.slice(start, end);
    const value = interpolateText(parseTemplate(text), lookup);
    const name = asText(value);
    if (kind === 'name' || typeof value !== 'number' || !/^\d+$/.test(name))
      return (kind === 'word' ? '.' : '') + spellName(name);
    return kind === 'index' ? `[${name}]` : `.${name}`;
  };
  return parsePath(path).map(fill).join('');
}

/**
 * Returns the value at `path`, or undefined. In a list, a name selects the row that has it in its first column, as in
 * `result.s0.leader` for `groups` and `result["a.pdf"].size` for `ls`.
 * @throws FieldPathError
 */
export function getReplyField(reply: Reply, path: string): unknown {
  const segments = parsePath(path);
  const values = [replyToJson(reply)];
  for (const segment of segments) values.push(getChild(values.at(-1), segment));
  const value = values.at(-1);
  // A check for an empty field would pass, so make sure that the path has no other meaning.
  if (value != null) return value;
  let fixed: FixedFields | undefined = getFixedFields(reply);
  for (const [i, segment] of segments.entries()) {
    const parent = values[i];
    checkStep(parent, segments.slice(i), path);
    if (Array.isArray(parent)) {
      // After a missing row, a word can be the rest of the row's name.
      if (values[i + 1] === undefined) break;
      continue;
    }
    if (i > 0 && fixed?.size) checkFixedField(parent, segment, fixed, path);
    fixed = fixed?.get(segment.text);
  }
  return value;
}

/** A declared field can be absent, and a result can have more fields than it declares. @throws FieldPathError */
function checkFixedField(parent: unknown, { text, kind, start }: Segment, fixed: FixedFields, path: string): void {
  const names = [...new Set([...Object.keys(parent ?? {}), ...fixed.keys()])];
  if (kind !== 'word' || names.includes(text) || (parent == null && /^(?:\d+|length)$/.test(text))) return;
  const prefix = path.slice(0, start);
  const closest = findClosestName(text, names);
  const advice = closest === undefined ? `its fields are ${names.join(', ')}` : `did you mean ${prefix}.${closest}?`;
  throw new FieldPathError(`${prefix} has no field ${text}; ${advice}`);
}

/** Checks the step from `parent` into the first of the remaining segments. @throws FieldPathError */
function checkStep(parent: unknown, remaining: readonly Segment[], path: string): void {
  const [segment] = remaining;
  if (parent == null || segment === undefined) return;
  const prefix = path.slice(0, segment.start);
  if (typeof parent !== 'object')
    throw new FieldPathError(`${prefix} is the ${typeof parent} ${formatValue(parent)}, which has no fields`);
  if (segment.kind === 'index' && !Array.isArray(parent))
    throw new FieldPathError(`${prefix} is not a list: for a key, write ${prefix}${spellName(segment.text)}`);
  const selected = getChild(parent, segment);
  if (segment.kind === 'name' && path[segment.start] === '.' && selected === undefined) {
    const words = segment.text.split('.').map((text): Segment => ({ ...segment, text, kind: 'word' }));
    const advice = `write ${prefix}.${segment.text} for that field, or ${prefix}["\${variable}"] for a name`;
    if (words.reduce(getChild, parent) !== undefined)
      throw new FieldPathError(`a variable is one name, and ${prefix} has no name ${segment.text}: ${advice}`);
  }
  if (segment.kind !== 'word' || prefix === '') return;
  for (const { end } of remaining) {
    const name = path.slice(segment.start + 1, end);
    const named = getNamedChild(parent, name);
    // An index that selects a row is meant as an index.
    if (named === undefined || (end === segment.end && selected !== undefined)) continue;
    const ifIndex = end === segment.end ? `, or ${prefix}[${name}] for the index` : '';
    throw new FieldPathError(`${prefix} has the name ${name}: write ${prefix}${spellName(name)} for it${ifIndex}`);
  }
  if (Array.isArray(parent) && selected === undefined && /^-\d+$/.test(segment.text))
    throw new FieldPathError(`an index counts from 0, got ${segment.text}`);
}

export function resultToJson(reply: Reply): unknown {
  return toJson(reply.result);
}

function replyToJson({ parsed: _, ...fields }: Reply): unknown {
  return toJson(fields);
}

/** True if a table cell equals `name`. Objects never match: `String()` throws for one with the key `toString`. */
function isCellEqual(cell: unknown, name: string): boolean {
  return !(cell instanceof Object) && String(cell) === name;
}

function getChild(value: unknown, { text, kind }: Segment): unknown {
  if (!Array.isArray(value)) return kind === 'index' ? undefined : getNamedChild(value, text);
  if (kind === 'word' && text === 'length') return value.length;
  return kind !== 'name' && /^\d+$/.test(text) ? value[Number(text)] : getNamedChild(value, text);
}

/** An item of a list that is not a row is its own name. */
function getNamedChild(value: unknown, name: string): unknown {
  if (Array.isArray(value))
    return value.find((row) => isCellEqual(row instanceof Object ? Object.values(row)[0] : row, name));
  return value instanceof Object && Object.hasOwn(value, name) ? (value as Record<string, unknown>)[name] : undefined;
}

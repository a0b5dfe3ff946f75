/** Finds the objects of a reply whose fields Concord defines, unlike those of a stored value or a map of names. */
import { getCommandDefinition } from '../../commands/parser/command-lookup.js';
import type { Reply } from '../../commands/runtime/reply.js';

/** Maps the fields of an object to their own fields, which are empty unless declared. A list has those of its rows. */
export type FixedFields = Map<string, FixedFields>;

export function getFixedFields({ parsed }: Reply): FixedFields {
  const fields = parseShapes('{error: {code, message, definite, hint, details}, unavailable: {groups, nodes}}');
  if (parsed === undefined) return fields;
  const { word, flags } = parsed.ahead ?? parsed;
  const applies = (clause: string) => {
    const [, flag] = /^with --(\S+)/.exec(clause) ?? [];
    return flag === undefined || Object.hasOwn(flags, flag);
  };
  return fields.set('result', parseShapes(getCommandDefinition(word).returns.split('; ').filter(applies).join()));
}

/** Captures a brace, or a field name. A key with an example value, as in `{n1: "M"}`, is not a field. */
const SHAPE_TOKEN = /\w+: "[^"]*"|([{}]|\w+)/g;

/** Merges the shapes in a text such as `{nodes: [{id, share}]} or {name, group}`. */
function parseShapes(text: string): FixedFields {
  const root: FixedFields = new Map();
  const open: FixedFields[] = [];
  let lastField = root;
  for (const [, token] of text.matchAll(SHAPE_TOKEN)) {
    const parent = open.at(-1);
    if (token === '{') open.push(parent === undefined ? root : lastField);
    else if (token === '}') open.pop();
    else if (token !== undefined && parent !== undefined) {
      lastField = parent.get(token) ?? new Map();
      parent.set(token, lastField);
    }
  }
  return root;
}

/** Looks up reply fields by their path in the `--json` output, such as `result.id` or `error.details.leader`. */

import type { Reply } from '../../commands/runtime/reply.js';
import { findClosestName } from '../../syntax/closest-name.js';
import { toJson } from '../../syntax/format-value.js';

const TOP_LEVEL_REPLY_FIELDS = [
  ...['command', 'ok', 'result', 'error', 'node', 'group', 'term', 'index', 'ms'],
  ...['found', 'truncated', 'unavailable'],
];

export function findFieldPathError(path: string): string | null {
  const [root = '', ...rest] = path.split('.');
  if (TOP_LEVEL_REPLY_FIELDS.includes(root) && rest.every((segment) => segment !== '')) return null;
  const suggestion = findClosestName(root, TOP_LEVEL_REPLY_FIELDS) ?? (path === '' ? 'result' : `result.${path}`);
  return `expected the path of a reply field, such as result.id, node or error.code; did you mean ${suggestion}?`;
}

/**
 * Returns the value at `path`, or undefined. In a list, a path segment is an index, `length`, or the text in a row's
 * first column, as in `result.s0.leader` for `groups` and `result.n1.state` for `nodes`.
 */
export function getReplyField(reply: Reply, path: string): unknown {
  let value: unknown = replyToJson(reply);
  for (const segment of path.split('.')) value = getChild(value, segment);
  return value;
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

function getChild(value: unknown, segment: string): unknown {
  if (Array.isArray(value)) {
    if (segment === 'length') return value.length;
    if (/^\d+$/.test(segment)) return value[Number(segment)];
    return value.find((row) => row instanceof Object && isCellEqual(Object.values(row)[0], segment));
  }
  return value instanceof Object && Object.hasOwn(value, segment)
    ? (value as Record<string, unknown>)[segment]
    : undefined;
}

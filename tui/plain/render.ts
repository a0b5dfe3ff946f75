/** Replies as text: one renderer for each shape of result, and one object a line for programs. */
import { type CommandName, getCommandDefinition } from '../grammar/words.js';
import { escapeHidden, formatValue, toJson } from '../grammar/write.js';
import type { Reply } from '../session/reply.js';
import type { Shown } from '../words/row.js';
import { record, rowsText, type TableRow } from '../words/table.js';

/** The reply as one JSON object on one line, its keys in a fixed order, bytes as {"$bytes": base64}. */
export function renderJson(reply: Reply): string {
  const { unavailable, trace } = reply;
  const result = trace === undefined ? reply.result : { reply: reply.result, spans: trace.spans };
  return JSON.stringify({ ...jsonFields({ ...reply, result }), unavailable });
}

/** The keys that every JSON reply has, in their order. `JSON.stringify` omits `found` if it is undefined. */
export function jsonFields({ command, ok, result, error, node, group, term, index, ms, found }: Reply): object {
  return { command, ok, result: toJson(result), error: toJson(error), node, group, term, index, ms, found };
}

/**
 * The reply to the word `word` (null when the line has no word) as text for people: one line or a table, '' for nothing. Cells of more than `most`
 * letters are cut.
 */
export function renderText(reply: Reply, word: CommandName | null, most?: number): string {
  const { error, result } = reply;
  if (error !== null)
    return escapeHidden(`error ${error.code}: ${error.message.replace(/[^.?!]$/, '$&.')} ${error.hint}`);
  if (reply.found === false) return '(empty)';
  return word === null ? formatValue(result) : rendererOf(word)(result, most);
}

/** Values for a script: bytes as they are; text without quotes, and any other value as JSON, each on a line of its own. */
export function renderRaw(values: readonly unknown[]): Buffer {
  return Buffer.concat(
    values.map((value) =>
      Buffer.isBuffer(value) ? value : Buffer.from(`${typeof value === 'string' ? value : formatValue(value)}\n`),
    ),
  );
}

/** Values for a terminal: control characters, which it would obey, are escaped. */
export function renderRawText(values: readonly unknown[]): string {
  return values.map((value) => (typeof value === 'string' ? lines(value) : formatValue(value))).join('\n');
}

/** The proof of a reply: which node answered, for which group, where in its log, and how fast. '' when nothing of that is known. */
export function renderProof({ node, group, term, index, ms }: Reply): string {
  const parts = [
    node,
    group,
    term === null ? null : `term ${term}`,
    index === null ? null : `index ${index}`,
    ms === null ? null : `${ms.toFixed(1)} ms`,
  ];
  return parts.filter((part) => part !== null).join('  ');
}

type Renderer = (result: unknown, most?: number) => string;

const value: Renderer = (result) => formatValue(result);
const one: Renderer = (result, most) => (Array.isArray(result) ? many(result, most) : record(result as TableRow, most));
const many: Renderer = (result, most) => rowsText(result as readonly TableRow[], most);
/** Stored text for people: line ends and tabs stay, all other control characters are escaped. */
const lines = (text: string) =>
  text
    .replace(/\n$/, '')
    .split(/(\r?\n|\t)/)
    .map((part, i) => (i % 2 === 0 ? escapeHidden(part) : part))
    .join('');
/** The text in a result. null, whose content the command has written itself, is nothing. */
const text: Renderer = (result, most) =>
  result === null
    ? ''
    : typeof (result as { readonly text?: unknown }).text === 'string'
      ? lines((result as { readonly text: string }).text)
      : one(result, most);

/** Renderers by `shown` in the row of a word. */
const SHOWN: Readonly<Record<Extract<Shown, string>, Renderer>> = { value, record: one, rows: many, text };

function rendererOf(word: CommandName): Renderer {
  const { shown } = getCommandDefinition(word);
  return typeof shown === 'string' ? SHOWN[shown] : shown.text;
}

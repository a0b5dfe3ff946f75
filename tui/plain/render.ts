/** Replies as text: one renderer for each shape of result, and one object a line for programs. */
import { type CommandName, getCommandDefinition } from '../grammar/words.js';
import { escapeHidden, formatValue, toJson } from '../grammar/write.js';
import type { Reply } from '../session/reply.js';
import type { ResultFormat } from '../words/row.js';
import { formatRecord, formatTableOrNone, type TableRow } from '../words/table.js';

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
export function renderText(reply: Reply, command: CommandName | null, cell_max?: number): string {
  const { error, result } = reply;
  if (error !== null)
    return escapeHidden(`error ${error.code}: ${error.message.replace(/[^.?!]$/, '$&.')} ${error.hint}`);
  if (reply.found === false) return '(empty)';
  return command === null ? formatValue(result) : getRenderer(command)(result, cell_max);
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
  return values.map((value) => (typeof value === 'string' ? escapeMultiline(value) : formatValue(value))).join('\n');
}

/** The proof of a reply: which node answered, for which group, where in its log, and how fast. '' when nothing of that is known. */
export function renderMetadata({ node, group, term, index, ms }: Reply): string {
  const parts = [
    node,
    group,
    term === null ? null : `term ${term}`,
    index === null ? null : `index ${index}`,
    ms === null ? null : `${ms.toFixed(1)} ms`,
  ];
  return parts.filter((part) => part !== null).join('  ');
}

type Renderer = (result: unknown, cell_max?: number) => string;

const value: Renderer = (result) => formatValue(result);
const renderRecord: Renderer = (result, cell_max) =>
  Array.isArray(result) ? renderRows(result, cell_max) : formatRecord(result as TableRow, cell_max);
const renderRows: Renderer = (result, cell_max) => formatTableOrNone(result as readonly TableRow[], cell_max);
/** Stored text for people: line ends and tabs stay, all other control characters are escaped. */
const escapeMultiline = (text: string) =>
  text
    .replace(/\n$/, '')
    .split(/(\r?\n|\t)/)
    .map((part, i) => (i % 2 === 0 ? escapeHidden(part) : part))
    .join('');
/** The text in a result. null, whose content the command has written itself, is nothing. */
const text: Renderer = (result, cell_max) =>
  result === null
    ? ''
    : typeof (result as { readonly text?: unknown }).text === 'string'
      ? escapeMultiline((result as { readonly text: string }).text)
      : renderRecord(result, cell_max);

/** Renderers by `shown` in the row of a word. */
const RENDERERS: Readonly<Record<Extract<ResultFormat, string>, Renderer>> = {
  value,
  record: renderRecord,
  rows: renderRows,
  text,
};

function getRenderer(command: CommandName): Renderer {
  const { format } = getCommandDefinition(command);
  return typeof format === 'string' ? RENDERERS[format] : format.text;
}

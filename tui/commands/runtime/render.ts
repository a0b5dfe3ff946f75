/** Renders command replies as human-readable text, raw values or one JSON object per line. */

import { formatRecord, formatTableOrNone, type TableRow } from '../../format/table.js';
import { DEFAULT_PLACE } from '../../syntax/advice.js';
import { escapeHidden, formatJson, formatValue, toJson } from '../../syntax/format-value.js';
import type { ResultFormat } from '../definitions/define-command.js';
import { clientOf } from '../parser/client-prefix.js';
import { type CommandName, getCommandDefinition } from '../parser/command-lookup.js';
import type { Reply } from './reply.js';
import { rawValuesOf, summarizeReply } from './reply-presentation.js';

/** Renders a reply as one line of JSON, with keys in a fixed order and bytes as {"$bytes": base64}. */
export function renderJson(reply: Reply): string {
  const { unavailable, trace } = reply;
  const result = trace === undefined ? reply.result : { reply: reply.result, spans: trace.spans };
  return formatJson({ ...jsonFields({ ...reply, result }), unavailable, client: clientOf(reply.command) ?? null });
}

/** The keys that every JSON reply has, in their order. `JSON.stringify` omits `found` and `truncated` if undefined. */
export function jsonFields(reply: Reply): object {
  const { command, ok, result, error, node, group, term, index, ms, found, truncated } = reply;
  return { command, ok, result: toJson(result), error: toJson(error), node, group, term, index, ms, found, truncated };
}

/** Renders a reply as text. `command` is null if parsing failed. Truncates table cells longer than `cell_max`. */
export function renderText(reply: Reply, command: CommandName | null, cell_max?: number): string {
  const { error, result, place = DEFAULT_PLACE } = reply;
  if (error !== null)
    return escapeHidden(`error ${error.code}: ${error.message.replace(/[^.?!]$/, '$&.')} ${error.hint}`);
  const printsSummary = command !== null && (reply.printsSummary ?? getCommandDefinition(command).printsSummary);
  const summary = printsSummary ? summarizeReply(reply) : '';
  if (summary !== '') return escapeHidden(summary);
  if (reply.found === false) return '(empty)';
  if (command === null) return formatValue(result);
  const { format, plainResult } = getCommandDefinition(command);
  const shown = result == null ? result : (plainResult?.(result) ?? result);
  return typeof format === 'string' ? RENDERERS[format](shown, cell_max) : format.text(shown, place);
}

export function renderRawText(values: readonly unknown[]): string {
  return values.map((value) => (typeof value === 'string' ? escapeMultiline(value) : formatValue(value))).join('\n');
}

/** Renders the node, Raft group, term, log index, latency and summary of a reply. Returns '' if none is known. */
export function renderMetadata({ node, group, term, index, ms, summary }: Reply): string {
  const parts = [
    node,
    group,
    term === null ? null : `term ${term}`,
    index === null ? null : `index ${index}`,
    ms === null ? null : `${ms.toFixed(1)} ms`,
    summary === undefined ? null : escapeHidden(summary),
  ];
  return parts.filter((part) => part !== null).join('  ');
}

type Renderer = (result: unknown, cell_max?: number) => string;

const renderValue: Renderer = (result) => formatValue(result);
const renderRecord: Renderer = (result, cell_max) =>
  Array.isArray(result) ? renderRows(result, cell_max) : formatRecord(result as TableRow, cell_max);
/** A null result means that the command has already printed its rows. */
const renderRows: Renderer = (result, cell_max) =>
  result === null ? '' : formatTableOrNone(result as readonly TableRow[], cell_max);
/** Escapes all control characters except line breaks and tabs. */
const escapeMultiline = (text: string) =>
  text
    .replace(/\n$/, '')
    .split(/(\r?\n|\t)/)
    .map((part, i) => (i % 2 === 0 ? escapeHidden(part) : part))
    .join('');
/** Renders the `text` field of a result. A null result means that the command has already printed its content. */
const renderTextField: Renderer = (result, cell_max) =>
  result === null
    ? ''
    : typeof (result as { readonly text?: unknown }).text === 'string'
      ? escapeMultiline((result as { readonly text: string }).text)
      : renderRecord(result, cell_max);

const RENDERERS: Readonly<Record<Extract<ResultFormat, string>, Renderer>> = {
  value: renderValue,
  record: renderRecord,
  rows: renderRows,
  text: renderTextField,
};

/** Returns the lines that `--json` or `--raw` shows in the TUI. Null without either flag, or if `--raw` has no value. */
export function formatRequestedOutput(reply: Reply): string[] | null {
  const { parsed } = reply;
  if (parsed?.flags.json === true) return [renderJson(reply)];
  const values = parsed !== undefined && reply.ok ? rawValuesOf(parsed, reply) : null;
  return values === null || values.length === 0 ? null : renderRawText(values).split(/\r?\n/);
}

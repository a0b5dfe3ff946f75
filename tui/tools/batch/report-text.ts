/** The human-readable report of a batch: one line per step, a diff for each failure, and a summary. */

import type { FileMistake } from '../../../protocol/config/yaml-file.js';
import { redactSecrets } from '../../../protocol/secrets/secret-text.js';
import { renderText } from '../../commands/runtime/render.js';
import type { Reply } from '../../commands/runtime/reply.js';
import { isReplyOnlyCopy } from '../../commands/runtime/reply-presentation.js';
import { truncate } from '../../format/format.js';
import { escapeHidden, formatValue } from '../../syntax/format-value.js';
import { wrapText } from '../../terminal/cells.js';
import { formatElapsed } from './attempt.js';
import type { Batch, LeafStep } from './batch.js';
import { DIFF_LINE_LENGTH_MAX, formatDiff } from './diff.js';
import type { AppReport, BatchTotals, StepResult } from './step-result.js';

export interface ReportStyle {
  readonly colour: boolean;
  /** If true, outcomes are shown as ticks and crosses instead of words. */
  readonly usesGlyphs: boolean;
  readonly columns: number;
  readonly omitsDuration?: true;
}

const COLOURS = { good: 32, bad: 31, warn: 33, dim: 2 } as const;

const OUTCOME_MARKS = {
  held: { glyph: '✓', label: 'ok  ', tone: 'good' },
  missed: { glyph: '✗', label: 'MISS', tone: 'bad' },
  stopped: { glyph: '-', label: 'stop', tone: 'warn' },
} as const;

export function formatBatchHeader(batch: Batch, target: string): string {
  return `${batch.name}: ${batch.file} on ${target}`;
}

/** A `sentence` replaces the reply of a step that has passed. It is wrapped, whereas a reply is truncated. */
export function formatStep(stepResult: StepResult, batch: Batch, style: ReportStyle, sentence = ''): string {
  const { outcome, client, step, reply, runs, ms } = stepResult;
  const { glyph, label, tone } = OUTCOME_MARKS[outcome];
  const width = Math.max(...batch.clients.map(({ name }) => name.length));
  const clientLabel =
    batch.clients.length > 1 ? `${((step.kind === 'run' && step.asClient) || client).padEnd(width)}  ` : '';
  const isRepeated = step.kind === 'run' && runs > 1 && outcome === 'held';
  const command = escapeHidden(formatTitle(step) + (isRepeated ? step.command.source : reply.command));
  const times = runs > 1 ? `  ×${runs}` : '';
  const replyText = outcome === 'held' ? formatShortReply(reply) : '';
  const mark = style.usesGlyphs ? glyph : label;
  const duration = style.omitsDuration ? '' : formatElapsed(ms).padStart(TIME_COLUMN_WIDTH);
  const indent = ' '.repeat(mark.length + (duration === '' ? 1 : TIME_COLUMN_WIDTH + 3) + clientLabel.length);
  const available = Math.max(20, style.columns - indent.length - times.length);
  const fullText = redactSecrets(replyText === '' || isRepeated ? command : `${command}  → ${replyText}`);
  const wrapSentence = () =>
    wrapText(redactSecrets(`${command}: ${escapeHidden(sentence)}`), available, SENTENCE_LINES_MAX).join(`\n${indent}`);
  const hasSentence = sentence !== '' && outcome === 'held' && !isRepeated;
  const line =
    formatDequeuedValue(reply) !== null ? fullText : hasSentence ? wrapSentence() : truncate(fullText, available);
  const first = `${colourize(mark, tone, style)} ${duration && `${colourize(duration, 'dim', style)}  `}${clientLabel}${line}${times}`;
  return outcome === 'missed' ? [first, ...formatFailure(stepResult, batch, style)].join('\n') : first;
}

const TIME_COLUMN_WIDTH = 8;
const SENTENCE_LINES_MAX = 4;

export function formatStepNotes({ reply, step }: StepResult, { file }: Batch): string[] {
  const { line, column } = step.location;
  return (reply.notes ?? []).map((note) => `${file}:${line}:${column}: ${escapeHidden(redactSecrets(note))}`);
}

export function formatBatchSummary(batch: Batch, totals: BatchTotals, style: ReportStyle): string {
  const { steps, held, missed, stopped, skipped, runs, clients, ms, apps = [] } = totals;
  const failedApps = apps.filter(({ problem }) => problem !== null).length;
  const notRun = stopped + skipped;
  const clientLabel = clients === 1 ? '' : ` in ${clients} clients`;
  const tail = `${formatCountOf(runs, 'command')}, ${formatElapsed(ms)}`;
  const all = steps === 1 ? '1 step' : `all ${steps} steps`;
  if (missed === 0 && notRun === 0 && failedApps === 0)
    return colourize(`${batch.name}: ${all}${clientLabel} passed; ${tail}`, 'good', style);
  const parts = [
    `${held} of ${formatCountOf(steps, 'step')}${clientLabel} passed`,
    missed === 0 ? '' : `${missed} failed`,
    notRun === 0 ? '' : `${notRun} not run`,
    failedApps === 0 ? '' : `${formatCountOf(failedApps, 'app')} failed`,
  ];
  const summary = parts.filter((part) => part !== '').join(', ');
  const verdict = colourize(`${batch.name}: ${summary}; ${tail}`, missed + failedApps === 0 ? 'warn' : 'bad', style);
  return [...(missed + failedApps === 0 ? [] : formatAppOutput(apps)), verdict].join('\n');
}

/** Shows the last lines of the apps of a failed run: of those that have failed, or else of all. */
export function formatAppOutput(apps: readonly AppReport[]): string[] {
  const failed = apps.filter(({ problem }) => problem !== null);
  return (failed.length > 0 ? failed : apps).flatMap(({ name, problem, lines }) => [
    problem === null ? `the last lines of app ${name}:` : `app ${name} ${escapeHidden(problem)}; its last lines:`,
    // The bar keeps a CI service from reading a line as a command, such as `::error`.
    ...lines.map((line) => `    | ${line}`),
  ]);
}

export function formatBatchErrors(file: string, errors: readonly FileMistake[], count: number): string {
  const lines = errors.map(
    ({ line, column, message }) => `${file}:${line}:${column}: ${escapeHidden(redactSecrets(message))}`,
  );
  const omitted = count - errors.length;
  return [
    ...lines,
    ...(omitted > 0 ? [`and ${omitted} more`] : []),
    `${formatCountOf(count, 'error')}; nothing was run`,
  ].join('\n');
}

export function formatCountOf(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? '' : 's'}`;
}

/** Describes a failed step on one line. */
export function describeFailedStep({ reply, reason, step, expected }: StepResult): string {
  const actual = reply.error === null ? JSON.stringify(reply.result) : `${reply.error.code} ${reply.error.message}`;
  const expectation = expected === null ? '' : `, expected ${JSON.stringify(expected)}`;
  return `line ${step.location.line}: ${escapeHidden(formatTitle(step))}${reply.command}: ${reason ?? `${actual}${expectation}`}`;
}

function formatTitle({ title }: LeafStep): string {
  return title === undefined ? '' : `${title}: `;
}

export function formatFailure(stepResult: StepResult, { file, clients }: Batch, style: ReportStyle): string[] {
  const { step, client, reason, difference, runs, lastRunAttempts, reply } = stepResult;
  const { line, column } = step.location;
  const clientLabel = clients.length > 1 ? ` of ${client}` : '';
  const repetition = runs > 1 ? `, repetition ${runs}` : '';
  const attempts = lastRunAttempts > 1 ? `, ${lastRunAttempts} attempts` : '';
  const lines = [
    colourize(`${file}:${line}:${column}  step ${step.number}${clientLabel}${repetition}${attempts}`, 'dim', style),
  ];
  if (reason !== null) lines.push(escapeHidden(reason));
  if (difference !== null) {
    const removed = formatDequeuedValue(reply) ?? '';
    if (removed.length > DIFF_LINE_LENGTH_MAX) lines.push(`removed from the queue: ${removed}`);
    lines.push(`${colourize('- expected', 'bad', style)}  ${colourize('+ got', 'good', style)}`);
    for (const { mark, text } of formatDiff(difference)) {
      const shown = `${mark} ${text}`;
      lines.push(mark === ' ' ? shown : colourize(shown, mark === '-' ? 'bad' : 'good', style));
    }
  }
  return lines.map((text) => `    ${redactSecrets(text)}`);
}

/** Formats the value that a command dequeued, else null. Never truncate it: the queue no longer has the value. */
function formatDequeuedValue({ parsed, ok, found, result }: Reply): string | null {
  return ok && found !== false && parsed !== undefined && isReplyOnlyCopy(parsed) ? formatValue(result) : null;
}

/** Formats the reply of a passed step on one line. Returns '' if it needs several lines. */
function formatShortReply(reply: Reply): string {
  if (reply.error !== null) return `${reply.error.code}, as expected`;
  const removed = formatDequeuedValue(reply);
  if (removed !== null) return removed;
  // A `barrier` or `sleep` step runs no command, so it has no output.
  const text = reply.parsed === undefined ? '' : renderText(reply, reply.parsed.word);
  return text.includes('\n') ? '' : text;
}

function colourize(text: string, tone: keyof typeof COLOURS, { colour }: ReportStyle): string {
  return colour ? `\u001b[${COLOURS[tone]}m${text}\u001b[0m` : text;
}

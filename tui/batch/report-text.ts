/** What a batch tells people: a line for each step, a difference where one missed, a summary. */

import { redactSecrets } from '../../protocol/secret-text.js';
import { escapeHidden, write } from '../grammar/write.js';
import { renderText } from '../plain/render.js';
import type { Reply } from '../session/reply.js';
import { isOnlyCopy } from '../session/sentences.js';
import { truncate } from '../spelling.js';
import { seconds } from './attempt.js';
import type { Batch } from './batch.js';
import { diffLines, LENGTH_MAX } from './diff.js';
import type { Ended, Totals } from './ended.js';
import type { Mistake } from './source.js';

/** How the text looks. */
export interface Style {
  readonly colour: boolean;
  /** true: ticks and crosses; false: words. */
  readonly glyphs: boolean;
  /** Width of a line in letters. Longer lines are cut. */
  readonly columns: number;
}

const COLOURS = { good: 32, bad: 31, warn: 33, dim: 2 } as const;

const MARKS = {
  held: { glyph: '✓', word: 'ok  ', tone: 'good' },
  missed: { glyph: '✗', word: 'MISS', tone: 'bad' },
  stopped: { glyph: '-', word: 'stop', tone: 'warn' },
} as const;

/** The first line. */
export function headText(batch: Batch, where: string): string {
  return `${batch.name}: ${batch.file} on ${where}`;
}

/** The line of a step, and what is wrong with it. */
export function stepText(ended: Ended, batch: Batch, style: Style): string {
  const { outcome, client, step, reply, runs, ms } = ended;
  const { glyph, word, tone } = MARKS[outcome];
  const width = Math.max(...batch.clients.map(({ name }) => name.length));
  const who = batch.clients.length > 1 ? `${client.padEnd(width)}  ` : '';
  const isRepeated = step.kind === 'run' && runs > 1 && outcome === 'held';
  const what = escapeHidden(isRepeated ? step.command.source : reply.command);
  const times = runs > 1 ? `  ×${runs}` : '';
  const told = outcome === 'held' ? answer(reply) : '';
  const mark = style.glyphs ? glyph : word;
  const room = Math.max(20, style.columns - mark.length - TIME_WIDTH - 3 - who.length - times.length);
  const whole = redactSecrets(told === '' || isRepeated ? what : `${what}  → ${told}`);
  const line = takenOut(reply) === null ? truncate(whole, room) : whole;
  const first = `${paint(mark, tone, style)} ${paint(seconds(ms).padStart(TIME_WIDTH), 'dim', style)}  ${who}${line}${times}`;
  return outcome === 'missed' ? [first, ...missText(ended, batch, style)].join('\n') : first;
}

const TIME_WIDTH = 8;

/** The notes on the reply to a step, each with the place of the step in the file. */
export function notesOn({ reply, step }: Ended, { file }: Batch): string[] {
  const { line, column } = step.place;
  return (reply.notes ?? []).map((note) => `${file}:${line}:${column}: ${escapeHidden(redactSecrets(note))}`);
}

/** The last lines. */
export function endText(batch: Batch, totals: Totals, style: Style): string {
  const { steps, held, missed, stopped, skipped, runs, clients, ms } = totals;
  const left = stopped + skipped;
  const who = clients === 1 ? '' : ` in ${clients} clients`;
  const tail = `${counted(runs, 'command')}, ${seconds(ms)}`;
  const all = steps === 1 ? '1 step' : `all ${steps} steps`;
  if (missed === 0 && left === 0) return paint(`${batch.name}: ${all}${who} passed; ${tail}`, 'good', style);
  const parts = [
    `${held} of ${counted(steps, 'step')}${who} passed`,
    missed === 0 ? '' : `${missed} failed`,
    left === 0 ? '' : `${left} not run`,
  ];
  const summary = parts.filter((part) => part !== '').join(', ');
  return paint(`${batch.name}: ${summary}; ${tail}`, missed === 0 ? 'warn' : 'bad', style);
}

/** The mistakes of a file, one a line, as compilers tell them. */
export function mistakesText(file: string, mistakes: readonly Mistake[], count: number): string {
  const lines = mistakes.map(
    ({ line, column, message }) => `${file}:${line}:${column}: ${escapeHidden(redactSecrets(message))}`,
  );
  const more = count - mistakes.length;
  return [...lines, ...(more > 0 ? [`and ${more} more`] : []), `${counted(count, 'error')}; nothing was run`].join(
    '\n',
  );
}

/** A number of things. */
export function counted(count: number, thing: string): string {
  return `${count} ${thing}${count === 1 ? '' : 's'}`;
}

/** The lines about a step that missed: its place, how often it was tried, and what was expected against what came. */
function missText(ended: Ended, { file, clients }: Batch, style: Style): string[] {
  const { step, client, why, difference, runs, tries, reply } = ended;
  const { line, column } = step.place;
  const of = clients.length > 1 ? ` of ${client}` : '';
  const run = runs > 1 ? `, repetition ${runs}` : '';
  const tried = tries > 1 ? `, ${tries} attempts` : '';
  const lines = [paint(`${file}:${line}:${column}  step ${step.number}${of}${run}${tried}`, 'dim', style)];
  if (why !== null) lines.push(escapeHidden(why));
  if (difference !== null) {
    const taken = takenOut(reply) ?? '';
    if (taken.length > LENGTH_MAX) lines.push(`removed from the queue: ${taken}`);
    lines.push(`${paint('- expected', 'bad', style)}  ${paint('+ got', 'good', style)}`);
    for (const { mark, text } of diffLines(difference)) {
      const shown = `${mark} ${text}`;
      lines.push(mark === ' ' ? shown : paint(shown, mark === '-' ? 'bad' : 'good', style));
    }
  }
  return lines.map((text) => `    ${redactSecrets(text)}`);
}

/** What a command took out of a queue; null for every other reply. Such a text is never cut: the queue no longer has the value. */
function takenOut({ parsed, ok, found, result }: Reply): string | null {
  return ok && found !== false && parsed !== undefined && isOnlyCopy(parsed) ? write(result) : null;
}

/** The answer to a step that held, on one line; '' when it needs more. */
function answer(reply: Reply): string {
  if (reply.error !== null) return `${reply.error.code}, as expected`;
  const taken = takenOut(reply);
  if (taken !== null) return taken;
  // A barrier or a pause runs no command, and has nothing to say.
  const text = reply.parsed === undefined ? '' : renderText(reply, reply.parsed.word);
  return text.includes('\n') ? '' : text;
}

function paint(text: string, tone: keyof typeof COLOURS, { colour }: Style): string {
  return colour ? `\u001b[${COLOURS[tone]}m${text}\u001b[0m` : text;
}

/** What happened in the cluster, newest first: a sentence for each cause. */
import type { EventKind, LoggedEvent } from '../session/state.js';
import { formatTime } from '../spelling.js';
import { wrapText } from '../terminal/cells.js';
import type { LivePanel } from './live-panel.js';
import type { GlyphName, Look, Tone } from './look.js';
import { dim, type ScreenRow, span } from './row.js';

const MARKS: Readonly<Record<EventKind, { glyph: GlyphName; tone: Tone }>> = {
  up: { glyph: 'up', tone: 'good' },
  down: { glyph: 'down', tone: 'bad' },
  leader: { glyph: 'leader', tone: 'good' },
  warn: { glyph: 'flag', tone: 'warn' },
  good: { glyph: 'ok', tone: 'good' },
  process: { glyph: 'gear', tone: 'plain' },
};

export const EVENTS: LivePanel = {
  name: 'events',
  count: ({ feed }) => feed.length,
  table: ({ feed }, { width, from, rows }, look) =>
    feed
      .toReversed()
      .slice(from, from + rows)
      .flatMap((event) => eventRows(event, width, look))
      .slice(0, rows),
  line({ feed }, look) {
    const last = feed.at(-1);
    return last === undefined ? [dim(' no events yet')] : [span(' '), ...(eventRows(last, 1000, look)[0] ?? [])];
  },
};

/** Rows that one event may take. */
const ROWS_MAX = 3;

function eventRows(event: LoggedEvent, width: number, look: Look): ScreenRow[] {
  const { glyph, tone } = MARKS[event.kind];
  const head: ScreenRow = [dim(`${formatTime(event.wall)}  `), span(`${look.glyphs[glyph]} `, { tone })];
  const [first = '', ...more] = wrapText(span(event.text).text, Math.max(1, width - HEAD_WIDTH), ROWS_MAX);
  return [[...head, span(first)], ...more.map((text): ScreenRow => [span(' '.repeat(HEAD_WIDTH)), span(text)])];
}

/** `12:04:31  ✖ ` */
const HEAD_WIDTH = 12;

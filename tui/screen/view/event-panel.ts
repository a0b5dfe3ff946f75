/** The events panel, which lists cluster events, newest first. */

import { formatCount, formatTime } from '../../format/format.js';
import type { Tone } from '../../format/tone.js';
import { wrapText } from '../../terminal/cells.js';
import { DEADLOCK_CAUSE } from '../state/deadlock-events.js';
import type { EventKind, LoggedEvent, NewEvent, ScreenState } from '../state/screen-state.js';
import { isLoginRefused, isStatusForbidden } from '../state/selectors.js';
import type { LivePanel } from './live-panel.js';
import { maskSessionIds } from './masked-names.js';
import { dim, type ScreenRow, span } from './row.js';
import type { GlyphName, Theme } from './theme.js';

const EVENT_STYLES: Readonly<Record<EventKind, { glyph: GlyphName; tone: Tone }>> = {
  up: { glyph: 'up', tone: 'good' },
  down: { glyph: 'down', tone: 'bad' },
  leader: { glyph: 'leader', tone: 'good' },
  warn: { glyph: 'flag', tone: 'warn' },
  good: { glyph: 'ok', tone: 'good' },
  process: { glyph: 'gear', tone: 'plain' },
};

export const EVENT_PANEL: LivePanel = {
  name: 'events',
  count: ({ feed }) => feed.length,
  renderTable(state, { width, offset, rows }, theme) {
    const note = explainMissingEvents(state);
    if (note !== '' && state.feed.length === 0) return wrapText(note, width, rows).map((line) => [dim(line)]);
    return state.feed
      .toReversed()
      .slice(offset, offset + rows)
      .flatMap((event) => eventRows(event, width, theme))
      .slice(0, rows);
  },
  renderSummary(state, theme) {
    const note = explainMissingEvents(state);
    if (note !== '') return [dim(` ${note}`)];
    const last = state.feed.at(-1);
    return last === undefined ? [dim(' no events yet')] : [span(' '), ...(eventRows(last, 1000, theme)[0] ?? [])];
  },
};

function explainMissingEvents(state: ScreenState): string {
  if (isLoginRefused(state)) return 'Events need a login. Restart the TUI with a valid secret.';
  // Nodes do not announce a grant, and asking again would be a stream of rejected requests.
  return isStatusForbidden(state) ? 'Events need the permission `monitor`. After a grant, restart the TUI.' : '';
}

const EVENT_ROWS_MAX = 3;

function eventRows(event: LoggedEvent, width: number, theme: Theme): ScreenRow[] {
  const { glyph, tone } = EVENT_STYLES[event.kind];
  const prefix: ScreenRow = [dim(`${formatTime(event.wall)}  `), span(`${theme.glyphs[glyph]} `, { tone })];
  const [first = '', ...more] = wrapEvent(event, width);
  return [[...prefix, span(first)], ...more.map((text): ScreenRow => [span(' '.repeat(PREFIX_WIDTH)), span(text)])];
}

function wrapEvent(event: LoggedEvent, width: number): string[] {
  return wrapText(span(eventText(event)).text, Math.max(1, width - PREFIX_WIDTH), EVENT_ROWS_MAX);
}

/** Returns an event's text with masked names, and with the number of further occurrences that it stands for. */
export function eventText({ text, occurrences }: NewEvent): string {
  if (occurrences === undefined) return text.replace(/(?<=the lock )[^\s,]+/, maskSessionIds);
  return `${maskSessionIds(text)}${occurrences > 1 ? ` (and ${formatCount(occurrences - 1)} more)` : ''}`;
}

/** Returns the rows that a small terminal gives to events: one, unless that would cut off a deadlock's cycle. */
export function eventRowsMin({ feed }: ScreenState, width: number): number {
  const newest = feed.at(-1);
  return newest?.cause === DEADLOCK_CAUSE ? wrapEvent(newest, width).length : 1;
}

/** The width of an event's prefix, such as `12:04:31  ✖ `. */
const PREFIX_WIDTH = 12;

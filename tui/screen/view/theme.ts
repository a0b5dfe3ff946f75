/** The TUI's theme: Unicode and ASCII glyphs, and the palette colour of each tone. */
import type { Tone } from '../../format/tone.js';

/** The symbols that the TUI draws. Each is one cell wide. */
export type Glyphs = Readonly<typeof UNICODE_GLYPHS>;

export type GlyphName = Exclude<keyof Glyphs, 'spark' | 'spin' | 'box'>;

const UNICODE_GLYPHS = {
  leader: '★',
  follower: '●',
  candidate: '◆',
  learner: '○',
  repair: '✚',
  snapshot: '⇣',
  down: '✖',
  paused: '‖',
  waiting: '◌',
  ok: '✓',
  fail: '✗',
  unsure: '?',
  prompt: '›',
  up: '▲',
  flag: '⚑',
  gear: '⚙',
  dot: '·',
  more: '…',
  pick: '▸',
  arrow: '→',
  bar: '━',
  barRest: '╌',
  /** Sparkline bars, from lowest to highest. */
  spark: ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'],
  spin: ['⠋', '⠙', '⠹', '⠸', '⠼', '⠴', '⠦', '⠧', '⠇', '⠏'],
  box: { top: ['╭', '╮'], divider: ['├', '┤'], bottom: ['╰', '╯'], horizontal: '─', vertical: '│' },
};

const ASCII_GLYPHS: Glyphs = {
  leader: '*',
  follower: 'o',
  candidate: '?',
  learner: '.',
  repair: '%',
  snapshot: 'v',
  down: 'X',
  paused: '=',
  waiting: '.',
  ok: '+',
  fail: 'x',
  unsure: '?',
  prompt: '>',
  up: '^',
  flag: '!',
  gear: '#',
  dot: '-',
  more: '~',
  pick: '>',
  arrow: '>',
  bar: '=',
  barRest: '-',
  spark: ['.', '.', ':', ':', '|', '|', '#', '#'],
  spin: ['|', '/', '-', '\\'],
  box: { top: ['+', '+'], divider: ['+', '+'], bottom: ['+', '+'], horizontal: '-', vertical: '|' },
};

export interface Theme {
  readonly glyphs: Glyphs;
  readonly ascii: boolean;
  /** If false, text is styled only with bold, dim and inverse. */
  readonly colour: boolean;
}

/** With `ascii`, every non-ASCII character is drawn as a question mark, even in text from nodes. */
export function createTheme(options: { readonly ascii: boolean; readonly colour: boolean }): Theme {
  return { glyphs: options.ascii ? ASCII_GLYPHS : UNICODE_GLYPHS, ascii: options.ascii, colour: options.colour };
}

/** ANSI foreground codes, readable on light and dark backgrounds. `plain` uses the terminal's default colour. */
export const TONE_CODES: Readonly<Record<Tone, number | null>> = {
  plain: null,
  good: 32,
  warn: 33,
  bad: 31,
  command: 36,
  M: 35,
  E: 32,
  S: 34,
  I: null,
};

/** The ANSI foreground codes that Raft terms take in turn. Red is left to failures. */
export const TERM_CODES: readonly number[] = [34, 36, 35, 32, 33];

/** How the screen looks: its glyphs in Unicode and in ASCII, and which of the 16 palette colours a tone has. */

/** Every mark that the screen draws by itself. All of them are one cell wide. */
export type Glyphs = Readonly<typeof UNICODE_GLYPHS>;

/** The name of a mark that is a single character. */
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
  bar: '━',
  barRest: '╌',
  /** From lowest to highest. */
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
  bar: '=',
  barRest: '-',
  spark: ['.', '.', ':', ':', '|', '|', '#', '#'],
  spin: ['|', '/', '-', '\\'],
  box: { top: ['+', '+'], divider: ['+', '+'], bottom: ['+', '+'], horizontal: '-', vertical: '|' },
};

/** The choices of look that hold for the whole screen. */
export interface Theme {
  readonly glyphs: Glyphs;
  readonly ascii: boolean;
  /** false: bold, dim and inverse only. */
  readonly colour: boolean;
}

/** A look. `ascii` replaces every other letter by a question mark, also in what nodes send. */
export function createTheme(options: { readonly ascii: boolean; readonly colour: boolean }): Theme {
  return { glyphs: options.ascii ? ASCII_GLYPHS : UNICODE_GLYPHS, ascii: options.ascii, colour: options.colour };
}

/** What a piece of text is, rather than how it looks: well, to be looked at, stopped or lost, or something that can be typed or pressed. */
export type Tone = 'plain' | 'good' | 'warn' | 'bad' | 'command';

/** Foreground codes of the 16-colour palette. All are readable on light and dark grounds; `plain` is the terminal's own. */
export const TONE_CODES: Readonly<Record<Tone, number | null>> = {
  plain: null,
  good: 32,
  warn: 33,
  bad: 31,
  command: 36,
};

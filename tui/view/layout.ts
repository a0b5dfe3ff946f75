/** Who gets how many rows and columns at which size of the terminal. */
import { sortedNodes } from '../session/selectors.js';
import type { ScreenState } from '../session/state.js';
import type { LivePanel } from './live-panel.js';
import { LIVE_PANELS, PANELS } from './panel-table.js';

/** The forms of the screen, from large to small. */
export type Form =
  /** Node cards side by side, panels in frames. */
  | 'cards'
  /** One line per node, panels without frames. */
  | 'lines'
  /** Header, output, prompt. */
  | 'bare'
  /** A message that this is too small. */
  | 'tiny';

/** Panels that stand side by side. */
export interface Band {
  readonly panels: readonly LivePanel[];
  /** Rows, frames included. One row: each panel is a line. */
  readonly height: number;
}

/** Rows of each part; 0 leaves it out. */
export interface Layout {
  readonly form: Form;
  readonly columns: number;
  readonly rows: number;
  /** Nodes shown. */
  readonly nodes: number;
  readonly nodeRows: number;
  readonly bands: readonly Band[];
  /** Cells of the events at the right of the console, where they have no band of their own; 0 elsewhere. */
  readonly side: number;
  /** Rows of the panel with output and prompt, its frame included. */
  readonly console: number;
  /** Its cells. */
  readonly consoleWidth: number;
  /** Rows of output when nothing is open above the prompt. */
  readonly output: number;
  /** Cells of a row of output. */
  readonly width: number;
}

/** Smallest sizes at which each form fits. */
const CARDS_SIZE = { columns: 110, rows: 34 };
const LINES_SIZE = { columns: 60, rows: 16 };
const BARE_SIZE = { columns: 40, rows: 8 };

/** Narrowest node card, cells. */
const CARD_WIDTH_MIN = 36;
/** Rows of a node card, its frame included. */
const CARD_ROWS = 5;
/** Narrowest panel beside another one. */
const PANEL_WIDTH_MIN = { cards: 56, lines: 38 };
/** What the frame of the console takes: two edges, the divider and the prompt. */
const CONSOLE_FRAME = 4;
const FRAME_WIDTH = 4;
/** From this width on the events stand beside the console. */
const SIDE_FROM = 170;
/** Rows that stay for the console beside a panel in its large form. */
const CONSOLE_MIN = { cards: 12, lines: 8 };

/** The layout for the size and the nodes of this state. */
export function layoutOf(state: ScreenState): Layout {
  const { columns, rows } = state.size;
  const count = sortedNodes(state).length;
  const fits = (least: { columns: number; rows: number }) => columns >= least.columns && rows >= least.rows;
  if (!fits(BARE_SIZE)) return { ...bare(columns, rows), form: 'tiny' };
  if (!fits(LINES_SIZE)) return bare(columns, rows);
  const asCards = fits(CARDS_SIZE) && count > 0 && count <= Math.floor(columns / CARD_WIDTH_MIN);
  const form = asCards ? 'cards' : 'lines';
  const shown = asCards ? count : Math.min(count, Math.max(1, Math.floor(rows / 4)));
  const nodeRows = asCards ? CARD_ROWS : shown + (shown < count ? 1 : 0);
  const side = asCards && state.open !== 'events' && columns >= SIDE_FROM ? Math.floor(columns / 3) : 0;
  const all = state.open === null ? bandsOf(state, form) : [large(state.open, form, rows - 1 - nodeRows)];
  const bands = side === 0 ? all : all.filter(({ panels: [panel] }) => panel !== PANELS.events);
  const console = rows - 1 - nodeRows - bands.reduce((sum, { height }) => sum + height, 0);
  const consoleWidth = columns - side;
  const sizes = { console, consoleWidth, output: console - CONSOLE_FRAME, width: consoleWidth - FRAME_WIDTH };
  return { form, columns, rows, nodes: shown, nodeRows, bands, side, ...sizes };
}

function large(name: NonNullable<ScreenState['open']>, form: 'cards' | 'lines', rows: number): Band {
  return { panels: [PANELS[name]], height: rows - CONSOLE_MIN[form] };
}

/** What has entries, and below it the events. */
function bandsOf(state: ScreenState, form: 'cards' | 'lines'): Band[] {
  const { columns, rows } = state.size;
  const filled = LIVE_PANELS.filter((panel) => panel.count(state) > 0);
  const events = Math.max(1, Math.min(PANELS.events.count(state), rows < 50 ? 3 : 8));
  if (form === 'cards') {
    const most = rows < 50 ? 3 : 8;
    const beside = Math.floor(columns / PANEL_WIDTH_MIN.cards);
    const bands = inBands(filled, beside).map((panels) => framed(state, panels, most, 3));
    return [...bands, { panels: [PANELS.events], height: events + 2 }];
  }
  const isRoomy = columns >= 2 * PANEL_WIDTH_MIN.lines && rows >= 24;
  const line = (panel: LivePanel): Band => ({ panels: [panel], height: 1 });
  if (!isRoomy) return [...filled, PANELS.events].map(line);
  const [first, second, ...others] = filled;
  const tables = [first, second].filter((panel) => panel !== undefined);
  const most = rows < 34 ? 3 : 8;
  const top = tables.length === 0 ? [] : [framed(state, tables, most, 1)];
  return [...top, ...others.map(line), { panels: [PANELS.events], height: rows < 34 ? 1 : events }];
}

/** As high as the fullest of them needs, with `frame` rows besides the entries. */
function framed(state: ScreenState, panels: readonly LivePanel[], most: number, frame: number): Band {
  return { panels, height: frame + Math.min(most, Math.max(...panels.map((panel) => panel.count(state)))) };
}

/** As few bands as hold all panels, about as many in each. */
function inBands(panels: readonly LivePanel[], beside: number): LivePanel[][] {
  const bands = Math.ceil(panels.length / Math.max(1, beside));
  const each = Math.ceil(panels.length / Math.max(1, bands));
  return Array.from({ length: bands }, (_, nth) => panels.slice(nth * each, (nth + 1) * each));
}

function bare(columns: number, rows: number): Layout {
  const rest = { nodes: 0, nodeRows: 0, bands: [], side: 0, console: rows - 1, output: rows - 2 };
  return { form: 'bare', columns, rows, ...rest, consoleWidth: columns, width: columns };
}

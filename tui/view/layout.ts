/** Who gets how many rows and columns at which size of the terminal. */
import { sortedNodes } from '../session/selectors.js';
import type { ScreenState } from '../session/state.js';
import type { LivePanel } from './live-panel.js';
import { LIVE_PANELS, PANELS } from './panel-table.js';

/** The forms of the screen, from large to small. */
export type LayoutMode =
  /** Node cards side by side, panels in frames. */
  | 'cards'
  /** One line per node, panels without frames. */
  | 'lines'
  /** Header, output, prompt. */
  | 'bare'
  /** A message that this is too small. */
  | 'tiny';

/** Panels that stand side by side. */
export interface PanelBand {
  readonly panels: readonly LivePanel[];
  /** Rows, frames included. One row: each panel is a line. */
  readonly height: number;
}

/** Rows of each part; 0 leaves it out. */
export interface ScreenLayout {
  readonly mode: LayoutMode;
  readonly columns: number;
  readonly rows: number;
  /** Nodes shown. */
  readonly nodeCount: number;
  readonly nodeRows: number;
  readonly bands: readonly PanelBand[];
  /** Cells of the events at the right of the console, where they have no band of their own; 0 elsewhere. */
  readonly sideWidth: number;
  /** Rows of the panel with output and prompt, its frame included. */
  readonly consoleHeight: number;
  /** Its cells. */
  readonly consoleWidth: number;
  /** Rows of output when nothing is open above the prompt. */
  readonly outputHeight: number;
  /** Cells of a row of output. */
  readonly outputWidth: number;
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
const CONSOLE_FRAME_ROWS = 4;
const FRAME_WIDTH = 4;
/** From this width on the events stand beside the console. */
const SIDE_PANEL_COLUMNS_MIN = 170;
/** Rows that stay for the console beside a panel in its large form. */
const CONSOLE_ROWS_MIN = { cards: 12, lines: 8 };

/** The layout for the size and the nodes of this state. */
export function computeLayout(state: ScreenState): ScreenLayout {
  const { columns, rows } = state.size;
  const count = sortedNodes(state).length;
  const fits = (minimum: { columns: number; rows: number }) => columns >= minimum.columns && rows >= minimum.rows;
  if (!fits(BARE_SIZE)) return { ...bareLayout(columns, rows), mode: 'tiny' };
  if (!fits(LINES_SIZE)) return bareLayout(columns, rows);
  const asCards = fits(CARDS_SIZE) && count > 0 && count <= Math.floor(columns / CARD_WIDTH_MIN);
  const mode = asCards ? 'cards' : 'lines';
  const nodeCount = asCards ? count : Math.min(count, Math.max(1, Math.floor(rows / 4)));
  const nodeRows = asCards ? CARD_ROWS : nodeCount + (nodeCount < count ? 1 : 0);
  const sideWidth =
    asCards && state.open !== 'events' && columns >= SIDE_PANEL_COLUMNS_MIN ? Math.floor(columns / 3) : 0;
  const all = state.open === null ? computeBands(state, mode) : [fullSizeBand(state.open, mode, rows - 1 - nodeRows)];
  const bands = sideWidth === 0 ? all : all.filter(({ panels: [panel] }) => panel !== PANELS.events);
  const consoleHeight = rows - 1 - nodeRows - bands.reduce((sum, { height }) => sum + height, 0);
  const consoleWidth = columns - sideWidth;
  const sizes = {
    consoleHeight,
    consoleWidth,
    outputHeight: consoleHeight - CONSOLE_FRAME_ROWS,
    outputWidth: consoleWidth - FRAME_WIDTH,
  };
  return { mode, columns, rows, nodeCount, nodeRows, bands, sideWidth, ...sizes };
}

function fullSizeBand(name: NonNullable<ScreenState['open']>, mode: 'cards' | 'lines', rows: number): PanelBand {
  return { panels: [PANELS[name]], height: rows - CONSOLE_ROWS_MIN[mode] };
}

/** What has entries, and below it the events. */
function computeBands(state: ScreenState, mode: 'cards' | 'lines'): PanelBand[] {
  const { columns, rows } = state.size;
  const nonEmpty = LIVE_PANELS.filter((panel) => panel.count(state) > 0);
  const eventRows = Math.max(1, Math.min(PANELS.events.count(state), rows < 50 ? 3 : 8));
  if (mode === 'cards') {
    const entriesMax = rows < 50 ? 3 : 8;
    const perBandMax = Math.floor(columns / PANEL_WIDTH_MIN.cards);
    const bands = splitIntoBands(nonEmpty, perBandMax).map((panels) => sizeBand(state, panels, entriesMax, 3));
    return [...bands, { panels: [PANELS.events], height: eventRows + 2 }];
  }
  const isLarge = columns >= 2 * PANEL_WIDTH_MIN.lines && rows >= 24;
  const summaryBand = (panel: LivePanel): PanelBand => ({ panels: [panel], height: 1 });
  if (!isLarge) return [...nonEmpty, PANELS.events].map(summaryBand);
  const [first, second, ...others] = nonEmpty;
  const tables = [first, second].filter((panel) => panel !== undefined);
  const entriesMax = rows < 34 ? 3 : 8;
  const top = tables.length === 0 ? [] : [sizeBand(state, tables, entriesMax, 1)];
  return [...top, ...others.map(summaryBand), { panels: [PANELS.events], height: rows < 34 ? 1 : eventRows }];
}

/** As high as the fullest of them needs, with `frame` rows besides the entries. */
function sizeBand(state: ScreenState, panels: readonly LivePanel[], entriesMax: number, frameRows: number): PanelBand {
  return { panels, height: frameRows + Math.min(entriesMax, Math.max(...panels.map((panel) => panel.count(state)))) };
}

/** As few bands as hold all panels, about as many in each. */
function splitIntoBands(panels: readonly LivePanel[], perBandMax: number): LivePanel[][] {
  const bands = Math.ceil(panels.length / Math.max(1, perBandMax));
  const perBand = Math.ceil(panels.length / Math.max(1, bands));
  return Array.from({ length: bands }, (_, index) => panels.slice(index * perBand, (index + 1) * perBand));
}

function bareLayout(columns: number, rows: number): ScreenLayout {
  const rest = { nodeCount: 0, nodeRows: 0, bands: [], sideWidth: 0, consoleHeight: rows - 1, outputHeight: rows - 2 };
  return { mode: 'bare', columns, rows, ...rest, consoleWidth: columns, outputWidth: columns };
}

/** Divides the terminal's rows and columns among the parts of the screen. */

import { PANEL_COLLECTIONS } from '../state/key-bindings.js';
import { selectNodeLogs } from '../state/raft-logs.js';
import type { PanelName, ScreenState } from '../state/screen-state.js';
import { sortedNodes } from '../state/selectors.js';
import { eventRowsMin } from './event-panel.js';
import type { LivePanel } from './live-panel.js';
import { LIVE_PANELS, PANELS } from './panel-registry.js';
import { partitionRows } from './partition-rows.js';

export type LayoutMode =
  /** Node cards side by side, and framed panels. */
  | 'cards'
  /** One row per node, and panels without frames. */
  | 'lines'
  /** Only the header, the output and the prompt. */
  | 'bare'
  /** Only a message that the terminal is too small. */
  | 'tiny';

export interface PanelBand {
  readonly panels: readonly LivePanel[];
  /** The height in rows, including frames. At height 1, each panel is a one-line summary. */
  readonly height: number;
}

/** The size of each part of the screen. A part of size 0 is omitted. */
export interface ScreenLayout {
  readonly mode: LayoutMode;
  readonly columns: number;
  readonly rows: number;
  /** The height of the rows that describe a partition. */
  readonly partitionHeight: number;
  readonly nodeCount: number;
  readonly nodeRows: number;
  /** The height of the node panes, including their frames, while `tail` is open. */
  readonly paneRows: number;
  readonly bands: readonly PanelBand[];
  readonly sideWidth: number;
  /** The height of the console (output and prompt), including its frame. */
  readonly consoleHeight: number;
  readonly consoleWidth: number;
  /** The number of output rows while no popup is open. */
  readonly outputHeight: number;
  readonly outputWidth: number;
}

const CARDS_MODE_SIZE_MIN = { columns: 110, rows: 34 };
const LINES_MODE_SIZE_MIN = { columns: 60, rows: 16 };
const BARE_MODE_SIZE_MIN = { columns: 40, rows: 8 };

const CARD_WIDTH_MIN = 24;
/** A narrower card has one more row, because two values do not fit side by side. */
export const WIDE_CARD_WIDTH_MIN = 36;
const CARD_ROWS = { wide: 5, narrow: 6 };
/** The row above the nodes that names the displayed Raft group. */
export const GROUP_ROWS = 1;
/** The minimum width of a panel that is displayed next to another panel, by layout mode. */
const PANEL_WIDTH_MIN = { cards: 56, lines: 38 };
/** The console's two borders, its divider and the prompt. */
const CONSOLE_FRAME_ROWS = 4;
const CONSOLE_FRAME_WIDTH = 4;
/** From this terminal width, the events panel is displayed to the right of the console. */
const SIDE_PANEL_COLUMNS_MIN = 170;
/** The rows that remain for the console while a panel is open at full size. */
const CONSOLE_ROWS_MIN = { cards: 12, lines: 8 };
/** An open list's two borders and its header. */
const OPEN_LIST_FRAME_ROWS = 3;
const OPEN_LIST_ENTRIES_MIN = 3;
const REWOUND_CONSOLE_ROWS = 6;
const PARTITION_ROWS_MAX = 6;
/** The rows that describe a partition leave at least this many rows of output. */
const PARTITION_OUTPUT_ROWS_MIN = 4;

export function computeLayout(state: ScreenState): ScreenLayout {
  const { columns, rows } = state.size;
  const count = sortedNodes(state).length;
  const fits = (minimum: { columns: number; rows: number }) => columns >= minimum.columns && rows >= minimum.rows;
  if (!fits(BARE_MODE_SIZE_MIN)) return { ...bareLayout(columns, rows), mode: 'tiny' };
  if (!fits(LINES_MODE_SIZE_MIN)) return bareLayout(columns, rows);
  const asCards = fits(CARDS_MODE_SIZE_MIN) && count > 0 && count <= Math.floor(columns / CARD_WIDTH_MIN);
  const mode = asCards ? 'cards' : 'lines';
  // A small terminal needs the rows for Raft's messages, and the Raft panel has its own row for each replica.
  const isRaftOnly = !asCards && state.open === 'raft' && selectNodeLogs(state).length === count;
  const nodeCount = asCards ? count : Math.min(count, Math.max(1, Math.floor(rows / 4)));
  const cardRows = columns >= count * WIDE_CARD_WIDTH_MIN ? CARD_ROWS.wide : CARD_ROWS.narrow;
  const tableRows = isRaftOnly ? 0 : nodeCount + (nodeCount < count ? 1 : 0);
  const nodeRows = count === 0 ? 0 : GROUP_ROWS + (asCards ? cardRows : tableRows);
  const sideWidth =
    asCards && state.open !== 'events' && columns >= SIDE_PANEL_COLUMNS_MIN ? Math.floor(columns / 3) : 0;
  const fullHeight = rows - 1 - nodeRows - (isRaftOnly && state.past ? REWOUND_CONSOLE_ROWS : CONSOLE_ROWS_MIN[mode]);
  const paneRows = state.open === 'logs' ? fullHeight : 0;
  const fitBands = (all: readonly PanelBand[]) => {
    const bands = sideWidth === 0 ? all : all.filter(({ panels: [panel] }) => panel !== PANELS.events);
    const freeRows = rows - 1 - nodeRows - paneRows - bands.reduce((sum, { height }) => sum + height, 0);
    return { bands, freeRows, spareRows: Math.max(0, freeRows - CONSOLE_FRAME_ROWS - PARTITION_OUTPUT_ROWS_MIN) };
  };
  const wantedRows = state.open === null ? partitionRows(state, PARTITION_ROWS_MAX).length : 0;
  const usual = fitBands(
    state.open === null ? computeBands(state, mode) : openBands(state, state.open, mode, fullHeight),
  );
  // The sides of a partition matter more than the panels' tables.
  const { bands, freeRows, spareRows } =
    usual.spareRows < wantedRows && !asCards ? fitBands(summaryBands(state)) : usual;
  const partitionHeight = Math.min(wantedRows, spareRows);
  const consoleHeight = freeRows - partitionHeight;
  const consoleWidth = columns - sideWidth;
  const sizes = {
    consoleHeight,
    consoleWidth,
    outputHeight: consoleHeight - CONSOLE_FRAME_ROWS,
    outputWidth: consoleWidth - CONSOLE_FRAME_WIDTH,
  };
  return { mode, columns, rows, partitionHeight, nodeCount, nodeRows, paneRows, bands, sideWidth, ...sizes };
}

/** In a small terminal, an open list leaves the rows that it does not need to the output. */
function openBands(state: ScreenState, name: PanelName, mode: LayoutMode, fullHeight: number): PanelBand[] {
  if (name === 'logs') return [];
  const panel = PANELS[name];
  const isList = mode === 'lines' && name in PANEL_COLLECTIONS;
  const needed = isList ? OPEN_LIST_FRAME_ROWS + Math.max(OPEN_LIST_ENTRIES_MIN, panel.count(state)) : fullHeight;
  return [{ panels: [panel], height: Math.min(fullHeight, needed) }];
}

/** Divides the width evenly among `count` cards, panes or panels. The first ones get the remainder. */
export function widthAt(index: number, count: number, columns: number): number {
  return Math.floor(columns / count) + (index < columns % count ? 1 : 0);
}

const summaryBand = (panel: LivePanel): PanelBand => ({ panels: [panel], height: 1 });

function summaryBands(state: ScreenState): PanelBand[] {
  return [...LIVE_PANELS.filter((panel) => panel.count(state) > 0), PANELS.events].map(summaryBand);
}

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
  if (!isLarge) return summaryBands(state);
  // In two narrow tables, the mark `last known` would displace the main figures.
  const tableCount = state.quorumLoss !== null && columns < 2 * PANEL_WIDTH_MIN.cards ? 1 : 2;
  const [tables, others] = [nonEmpty.slice(0, tableCount), nonEmpty.slice(tableCount)];
  const entriesMax = rows < 34 ? 3 : 8;
  // A further row counts the hidden entries.
  const frameRows = tables.some((panel) => panel !== PANELS.queues && panel.count(state) > entriesMax) ? 2 : 1;
  const top = tables.length === 0 ? [] : [sizeBand(state, tables, entriesMax, frameRows)];
  return [
    ...top,
    ...others.map(summaryBand),
    { panels: [PANELS.events], height: Math.max(rows < 34 ? 1 : eventRows, eventRowsMin(state, columns - 2)) },
  ];
}

/** Sizes a strip of panels for its fullest panel: at most `entriesMax` rows, plus `frameRows`. */
function sizeBand(state: ScreenState, panels: readonly LivePanel[], entriesMax: number, frameRows: number): PanelBand {
  return { panels, height: frameRows + Math.min(entriesMax, Math.max(...panels.map((panel) => panel.count(state)))) };
}

function splitIntoBands(panels: readonly LivePanel[], perBandMax: number): LivePanel[][] {
  const bands = Math.ceil(panels.length / Math.max(1, perBandMax));
  const perBand = Math.ceil(panels.length / Math.max(1, bands));
  return Array.from({ length: bands }, (_, index) => panels.slice(index * perBand, (index + 1) * perBand));
}

function bareLayout(columns: number, rows: number): ScreenLayout {
  const rest = {
    partitionHeight: 0,
    nodeCount: 0,
    nodeRows: 0,
    paneRows: 0,
    bands: [],
    sideWidth: 0,
    consoleHeight: rows - 1,
    outputHeight: rows - 2,
  };
  return { mode: 'bare', columns, rows, ...rest, consoleWidth: columns, outputWidth: columns };
}

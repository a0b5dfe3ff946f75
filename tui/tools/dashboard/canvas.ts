/** Draws the dashboard's charts, tables and logs with blessed, laid out for the current terminal size. */
import { PassThrough } from 'node:stream';
import blessed from 'blessed';
import type contrib from 'blessed-contrib';
// The package's index would add every widget to the bundle, including the map and its vulnerable dependency xml2js.
// @ts-expect-error: only the index has type definitions.
import lineChart from 'blessed-contrib/lib/widget/charts/line.js';
import type { LineState } from '../../../protocol/schema/services/cache.js';
import { formatCount } from '../../format/format.js';
import { type Theme, TONE_CODES } from '../../screen/view/theme.js';
import { toAsciiSymbols } from '../../terminal/ascii-symbols.js';
import { fitToWidth, truncateEnd } from '../../terminal/cells.js';
import { sanitize } from '../../terminal/sanitize.js';
import type { NodeSeries } from './series.js';

export interface DashboardTable {
  readonly columns: readonly (readonly [heading: string, width: number, align: 'left' | 'right'])[];
  readonly rows: readonly (readonly string[])[];
}

export interface DashboardFrame {
  readonly title: string;
  readonly commits: NodeSeries;
  readonly latencies: NodeSeries;
  /** The table of nodes. The first cell of each row is the node's name, and the last takes the rest of the row. */
  readonly nodes: DashboardTable;
  readonly messagesByShard: readonly ChartBar[];
  /** Displayed if `messagesByShard` is empty. */
  readonly noMessagesText: string;
  readonly cacheLinesByState: readonly ChartBar<LineState>[];
  readonly logs: { readonly label: string; readonly lines: readonly string[] };
}

const TERMINAL_SIZE_MIN = { columns: 60, rows: 20 };
/** Node colours, with ANSI codes. Other text keeps the default colour, because white is unreadable on light themes. */
const NODE_COLOURS = [
  ['cyan', 36],
  ['yellow', 33],
  ['magenta', 35],
  ['green', 32],
  ['blue', 34],
  ['red', 31],
] as const;
const DEFAULT_COLOUR = 'normal';
const BORDER_STYLE = { border: { type: 'line' }, style: { label: { bold: true } } } as const;
const BAR_BLOCK = '▇';
const AXIS_LABEL_INTERVAL_S = 15;
const MESSAGES_BOX_SCREEN_WIDTH_MIN = 100;
const MESSAGES_BOX_WIDTH = 24;
const CACHE_BOX_WIDTH = 20;
/** One row for each MESI state, plus the border. */
const CACHE_BOX_HEIGHT = 6;

const ESC = '\u001b';
/** Matches a style code, and captures its attributes such as bold, which blessed writes before the colours. */
const STYLE_CODE = new RegExp(`${ESC}\\[((?:\\d\\b(?:;\\d\\b)*)?)[\\d;]*m`, 'g');

/** Draws frames of one size as text. blessed never gets the terminal, because it ignores the terminal conventions. */
export class DashboardCanvas {
  readonly #screen: blessed.Widgets.Screen;
  readonly #drawFrame: (frame: DashboardFrame) => void;
  readonly #theme: Theme;

  constructor(columns: number, rows: number, theme: Theme) {
    this.#theme = theme;
    // Always use xterm's terminfo: blessed cannot compile some other entries, and prints errors on the screen.
    this.#screen = blessed.screen({
      input: new PassThrough(),
      output: Object.assign(new PassThrough().resume(), { columns, rows }),
      fullUnicode: false,
      terminal: 'xterm-256color',
      warnings: false,
    });
    this.#drawFrame = this.#buildLayout();
  }

  /** Returns the rows of the screen with their style codes, separated by newlines. */
  draw(frame: DashboardFrame): string {
    this.#drawFrame(frame);
    this.#screen.render();
    // The type definitions wrongly declare no result.
    const styled = (this.#screen.screenshot() as unknown as string).replace(/\n$/, '');
    const text = this.#theme.colour ? styled : styled.replace(STYLE_CODE, `${ESC}[$1m`);
    return this.#theme.ascii ? toAscii(text) : text;
  }

  close(): void {
    this.#screen.destroy();
  }

  #buildLayout(): (frame: DashboardFrame) => void {
    const screen = this.#screen;
    const columns = Number(screen.width);
    const rows = Number(screen.height);
    if (columns < TERMINAL_SIZE_MIN.columns || rows < TERMINAL_SIZE_MIN.rows) {
      const content = `Terminal too small (${columns}x${rows}): the dashboard needs at least ${TERMINAL_SIZE_MIN.columns}x${TERMINAL_SIZE_MIN.rows}. Press q to quit.`;
      screen.append(blessed.box({ content }));
      return () => {};
    }
    const chartHeight = Math.max(9, Math.floor(rows * 0.36));
    const halfWidth = Math.floor(columns / 2);
    const middleHeight = Math.max(6, Math.min(9, Math.floor(rows * 0.25)));
    const middleTop = 1 + chartHeight;
    const logTop = middleTop + middleHeight;
    const isWide = columns >= MESSAGES_BOX_SCREEN_WIDTH_MIN;
    const hasCacheBox = isWide || rows - logTop >= CACHE_BOX_HEIGHT;
    const nodesWidth = isWide ? columns - MESSAGES_BOX_WIDTH - CACHE_BOX_WIDTH : columns;
    const logsWidth = isWide || !hasCacheBox ? columns : columns - CACHE_BOX_WIDTH;
    const box = (bounds: object, label: string) =>
      blessed.box({ ...BORDER_STYLE, ...bounds, label: ` ${label} `, wrap: false });

    const title = blessed.box({ top: 0, height: 1 });
    const chart = (left: number, width: number, label: string) =>
      createChart({ top: 1, left, width, height: chartHeight, label });
    const commits = chart(0, halfWidth, ' commits/s by leader ');
    const latencies = chart(halfWidth, columns - halfWidth, ' mean command latency, ms ');
    const nodes = box({ top: middleTop, left: 0, width: nodesWidth, height: middleHeight }, 'nodes');
    const messages = box(
      { top: middleTop, left: nodesWidth, width: MESSAGES_BOX_WIDTH, height: middleHeight },
      'messages by shard',
    );
    const cacheLines = box(
      {
        left: columns - CACHE_BOX_WIDTH,
        width: CACHE_BOX_WIDTH,
        ...(isWide ? { top: middleTop, height: middleHeight } : { top: logTop }),
      },
      'cached keys',
    );
    const logs = box({ top: logTop, left: 0, width: logsWidth, height: rows - logTop }, '');
    for (const widget of [title, commits, latencies, nodes, logs]) screen.append(widget);
    if (isWide) screen.append(messages);
    if (hasCacheBox) screen.append(cacheLines);
    return (frame) => {
      const colours = new Map(frame.nodes.rows.map(([id = ''], i) => [id, NODE_COLOURS[i % NODE_COLOURS.length]]));
      title.setContent(truncateEnd(frame.title, columns));
      commits.setData(toChartLines(frame.commits, colours));
      latencies.setData(toChartLines(frame.latencies, colours));
      nodes.setContent(formatTable(frame.nodes, nodesWidth - 2, colours));
      messages.setContent(
        formatBars(frame.messagesByShard, MESSAGES_BOX_WIDTH - 2, BAR_BLOCK).join('\n') || frame.noMessagesText,
      );
      cacheLines.setContent(formatCacheBars(frame.cacheLinesByState));
      logs.setLabel(` ${frame.logs.label} `);
      const visible = frame.logs.lines.slice(-(rows - logTop - 2));
      logs.setContent(visible.map((line) => truncateEnd(sanitize(line), logsWidth - 4)).join('\n'));
    };
  }
}

type NodeColours = ReadonlyMap<string, (typeof NODE_COLOURS)[number] | undefined>;

function createChart(bounds: { top: number; left: number; width: number; height: number; label: string }) {
  return (lineChart as typeof contrib.line)({
    ...BORDER_STYLE,
    ...bounds,
    // A longer label would overlap the chart.
    label: truncateEnd(bounds.label, bounds.width - 4),
    xPadding: 3,
    xLabelPadding: 3,
    minY: 0,
    numYLabels: 4,
    style: { text: DEFAULT_COLOUR, baseline: DEFAULT_COLOUR },
    // The type definitions wrongly declare this option as a boolean.
    showNthLabel: AXIS_LABEL_INTERVAL_S as never,
  });
}

/** Like the TUI, draws a character without an ASCII form as a question mark. */
function toAscii(text: string): string {
  return toAsciiSymbols(text)
    .replace(/[\u2800-\u28ff]/g, brailleToAscii)
    .replace(/\P{ASCII}/gu, '?');
}

/** Approximates a chart's Braille character in ASCII, by whether its dots are high, low or both. */
function brailleToAscii(character: string): string {
  const dots = character.charCodeAt(0);
  const [isHigh, isLow] = [(dots & 0x1b) !== 0, (dots & 0xe4) !== 0];
  return isHigh && isLow ? ':' : isHigh ? "'" : '.';
}

/** Draws a missing value as 0, because blessed-contrib does not support gaps. */
function toChartLines(series: NodeSeries, colours: NodeColours) {
  const lines = [...series].map(([title, values]) => ({
    title,
    x: values.map((_, index) => (index % AXIS_LABEL_INTERVAL_S === 0 ? `-${values.length - index}s` : ' ')),
    y: values.map((value) => value ?? 0),
    style: { line: colours.get(title)?.[0] ?? DEFAULT_COLOUR },
  }));
  return lines.length > 0 ? lines : [{ title: '', x: [' '], y: [0] }];
}

/** Formats the table, giving each node's name the colour of its line in the charts. */
function formatTable({ columns, rows }: DashboardTable, width: number, colours: NodeColours): string {
  const formatCells = (cells: readonly string[]) =>
    columns
      .slice(0, cells.length - 1)
      .map(([_header, cellWidth, align], i) => fitToWidth(sanitize(cells[i] ?? ''), cellWidth, align))
      .concat(sanitize(cells.at(-1) ?? ''))
      .join(' ');
  const formatRow = (cells: readonly string[]) => truncateEnd(formatCells(cells).trimEnd(), width);
  const heading = formatRow(columns.map(([name]) => name));
  const lines = rows.map((cells) => {
    const [id = ''] = cells;
    const [_name, code = 39] = colours.get(id) ?? [];
    return formatRow(cells).replace(id, `\u001b[${code}m${id}\u001b[39m`);
  });
  return [heading, ...lines].join('\n');
}

function formatCacheBars(bars: readonly ChartBar<LineState>[]): string {
  const rows = formatBars(bars, CACHE_BOX_WIDTH - 2, BAR_BLOCK);
  return bars.map(([state], i) => `${ESC}[${TONE_CODES[state] ?? 39}m${rows[i]}${ESC}[39m`).join('\n');
}

export type ChartBar<Name = string> = readonly [name: Name, value: number];

/** The largest value fills its row, and any value above 0 gets at least one block. */
export function formatBars(bars: readonly ChartBar[], width: number, block: string): string[] {
  const nameWidth = Math.max(...bars.map(([name]) => name.length));
  const countWidth = Math.max(...bars.map(([, value]) => formatCount(value).length));
  const barWidth = Math.max(1, width - nameWidth - countWidth - 2);
  const largest = Math.max(1, ...bars.map(([, value]) => value));
  return bars.map(([name, value]) => {
    const bar = block.repeat(Math.ceil((barWidth * value) / largest));
    return `${name.padEnd(nameWidth)} ${bar.padEnd(barWidth)} ${formatCount(value).padStart(countWidth)}`;
  });
}

/** The dashboard as blessed draws it: charts, tables and logs for the size that there is. */
import blessed from 'blessed';
import contrib from 'blessed-contrib';
import { formatCount } from '../spelling.js';
import { fitToWidth, truncateEnd } from '../terminal/cells.js';
import { stopForeground } from '../terminal/environment.js';
import { sanitize } from '../terminal/sanitize.js';
import type { NodeSeries } from './figures.js';

/** A table: heads with their widths, and rows. */
export interface DashboardTable {
  readonly columns: readonly (readonly [heading: string, width: number, align: 'left' | 'right'])[];
  readonly rows: readonly (readonly string[])[];
}

/** Everything that is shown. */
export interface DashboardFrame {
  readonly title: string;
  readonly commits: NodeSeries;
  readonly latencies: NodeSeries;
  /** The first cell of a row is the name of the node. */
  readonly nodes: DashboardTable;
  /** Messages in queues, by shard. */
  readonly messagesByShard: readonly ChartBar[];
  /** Copies in caches, by state. */
  readonly cacheLinesByState: readonly ChartBar[];
  readonly logs: { readonly label: string; readonly lines: readonly string[] };
}

/** Below this charts cannot be drawn. */
const TERMINAL_SIZE_MIN = { columns: 60, rows: 20 };
/**
 * One colour a node, in the order of the table, with its code. What has none is in the colour of the terminal's own text: white cannot be read on a
 * light ground.
 */
const COLOURS = [
  ['cyan', 36],
  ['yellow', 33],
  ['magenta', 35],
  ['green', 32],
  ['blue', 34],
  ['red', 31],
] as const;
const DEFAULT_COLOUR = 'normal';
const BORDER_STYLE = { border: { type: 'line' }, style: { label: { bold: true } } } as const;
const AXIS_LABEL_INTERVAL_S = 15;
/** From here on there is room for the bars of messages too. */
const MESSAGES_BOX_COLUMNS_MIN = 100;
const MESSAGES_BOX_WIDTH = 24;
const CACHE_BOX_WIDTH = 20;
/** One for each state, and a frame. */
const CACHE_BOX_HEIGHT = 6;

/** The terminal, drawn upon by blessed. */
export class DashboardCanvas {
  readonly #screen: blessed.Widgets.Screen;
  #draw: ((frame: DashboardFrame) => void) | null = null;
  #lastFrame: DashboardFrame | null = null;
  readonly #ascii: boolean;

  constructor(output: NodeJS.WriteStream, ascii: boolean, onKey: (name: string) => void) {
    this.#ascii = ascii;
    // Frames in Unicode where there is any: not every terminal has the alternate character set that blessed would take.
    if (!ascii) process.env['NCURSES_NO_UTF8_ACS'] = '1';
    // The entries of other terminals have strings that blessed cannot compile, and says so on the screen.
    this.#screen = blessed.screen({
      output,
      smartCSR: true,
      fullUnicode: false,
      forceUnicode: !ascii,
      terminal: 'xterm-256color',
      warnings: false,
    });
    this.#screen.on('keypress', (_: string, { full }: { full: string }) =>
      full === 'C-z' ? this.#suspend() : onKey(full),
    );
    // Charts keep the size that they were made with.
    this.#screen.on('resize', () => {
      this.#draw = null;
      if (this.#lastFrame !== null) this.show(this.#lastFrame);
    });
  }

  show(frame: DashboardFrame): void {
    this.#lastFrame = frame;
    this.#draw ??= this.#buildLayout();
    this.#draw(frame);
    this.#screen.render();
  }

  close(): void {
    this.#screen.destroy();
  }

  /** Gives the shell its terminal until `fg`, as ^Z does everywhere. */
  #suspend(): void {
    const screen = this.#screen as blessed.Widgets.Screen & { leave(): void; enter(): void };
    screen.leave();
    process.stdin.setRawMode(false);
    stopForeground();
    process.stdin.setRawMode(true);
    screen.enter();
    screen.render();
  }

  #buildLayout(): (frame: DashboardFrame) => void {
    const screen = this.#screen;
    for (const child of [...screen.children]) child.destroy();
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
    const isWide = columns >= MESSAGES_BOX_COLUMNS_MIN;
    const hasCacheBox = isWide || rows - logTop >= CACHE_BOX_HEIGHT;
    const nodesWidth = isWide ? columns - MESSAGES_BOX_WIDTH - CACHE_BOX_WIDTH : columns;
    const logsWidth = isWide || !hasCacheBox ? columns : columns - CACHE_BOX_WIDTH;
    const box = (bounds: object, label: string) =>
      blessed.box({ ...BORDER_STYLE, ...bounds, label: ` ${label} `, wrap: false });

    const title = blessed.box({ top: 0, height: 1 });
    const chart = (left: number, width: number, label: string) =>
      createChart({ top: 1, left, width, height: chartHeight, label }, this.#ascii);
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
    const block = this.#ascii ? '#' : '▇';
    return (frame) => {
      const colours = new Map(frame.nodes.rows.map(([id = ''], i) => [id, COLOURS[i % COLOURS.length]]));
      title.setContent(truncateEnd(frame.title, columns));
      commits.setData(toChartLines(frame.commits, colours));
      latencies.setData(toChartLines(frame.latencies, colours));
      nodes.setContent(formatTable(frame.nodes, nodesWidth - 2, colours));
      messages.setContent(
        formatBars(frame.messagesByShard, MESSAGES_BOX_WIDTH - 2, block).join('\n') || 'all queues are empty',
      );
      cacheLines.setContent(formatBars(frame.cacheLinesByState, CACHE_BOX_WIDTH - 2, block).join('\n'));
      logs.setLabel(` ${frame.logs.label} `);
      const visible = frame.logs.lines.slice(-(rows - logTop - 2));
      logs.setContent(visible.map((line) => truncateEnd(sanitize(line), logsWidth - 4)).join('\n'));
    };
  }
}

/** The colour of each node, by its name. */
type NodeColours = ReadonlyMap<string, (typeof COLOURS)[number] | undefined>;

function createChart(
  bounds: { top: number; left: number; width: number; height: number; label: string },
  ascii: boolean,
) {
  const line = contrib.line({
    ...BORDER_STYLE,
    ...bounds,
    // A longer one would go on over the chart.
    label: truncateEnd(bounds.label, bounds.width - 4),
    xPadding: 3,
    xLabelPadding: 3,
    minY: 0,
    numYLabels: 4,
    style: { text: DEFAULT_COLOUR, baseline: DEFAULT_COLOUR },
    // Its types have it for a flag.
    showNthLabel: AXIS_LABEL_INTERVAL_S as never,
  });
  if (ascii)
    line.on('attach', () => {
      const { _canvas: canvas } = (line as unknown as { ctx: { _canvas: { frame(): string } } }).ctx;
      const frame = canvas.frame.bind(canvas);
      canvas.frame = () => frame().replace(/[\u2800-\u28ff]/g, brailleToAscii);
    });
  return line;
}

/** What is nearest to a letter of Braille, of which charts are made: its dots are high in the cell, low, or both. */
function brailleToAscii(character: string): string {
  const dots = character.charCodeAt(0);
  const [isHigh, isLow] = [(dots & 0x1b) !== 0, (dots & 0xe4) !== 0];
  return isHigh && isLow ? ':' : isHigh ? "'" : '.';
}

/** A missing value is drawn at the ground: blessed-contrib knows no gaps. */
function toChartLines(series: NodeSeries, colours: NodeColours) {
  const lines = [...series].map(([title, values]) => ({
    title,
    x: values.map((_, index) => (index % AXIS_LABEL_INTERVAL_S === 0 ? `-${values.length - index}s` : ' ')),
    y: values.map((value) => value ?? 0),
    style: { line: colours.get(title)?.[0] ?? DEFAULT_COLOUR },
  }));
  return lines.length > 0 ? lines : [{ title: '', x: [' '], y: [0] }];
}

/** The names of the nodes have the colours of their lines in the charts. */
function formatTable({ columns, rows }: DashboardTable, width: number, colours: NodeColours): string {
  const formatCells = (cells: readonly string[]) =>
    columns.map(([, cellWidth, align], i) => fitToWidth(sanitize(cells[i] ?? ''), cellWidth, align)).join(' ');
  const formatRow = (cells: readonly string[]) => truncateEnd(formatCells(cells).trimEnd(), width);
  const heading = formatRow(columns.map(([name]) => name));
  const lines = rows.map((cells) => {
    const [id = ''] = cells;
    const [, code = 39] = colours.get(id) ?? [];
    return formatRow(cells).replace(id, `\u001b[${code}m${id}\u001b[39m`);
  });
  return [heading, ...lines].join('\n');
}

/** What a bar stands for, and how much of it there is. */
export type ChartBar = readonly [name: string, value: number];

/** The greatest fills its row. One that is not 0 can be seen. */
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

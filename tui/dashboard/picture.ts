/** The dashboard as blessed draws it: charts, tables and logs for the size that there is. */
import blessed from 'blessed';
import contrib from 'blessed-contrib';
import { formatCount } from '../spelling.js';
import { cutTo, fitTo } from '../terminal/cells.js';
import { stopForeground } from '../terminal/environment.js';
import { sanitize } from '../terminal/sanitize.js';
import type { Series } from './figures.js';

/** A table: heads with their widths, and rows. */
export interface Table {
  readonly columns: readonly (readonly [head: string, width: number, align: 'left' | 'right'])[];
  readonly rows: readonly (readonly string[])[];
}

/** Everything that is shown. */
export interface Picture {
  readonly title: string;
  readonly commits: Series;
  readonly latencies: Series;
  /** The first cell of a row is the name of the node. */
  readonly nodes: Table;
  /** Messages in queues, by shard. */
  readonly messages: readonly Bar[];
  /** Copies in caches, by state. */
  readonly copies: readonly Bar[];
  readonly logs: { readonly label: string; readonly lines: readonly string[] };
}

/** Below this charts cannot be drawn. */
const SIZE_MIN = { columns: 60, rows: 20 };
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
const OWN_COLOUR = 'normal';
const FRAME = { border: { type: 'line' }, style: { label: { bold: true } } } as const;
const SECONDS_APART = 15;
/** From here on there is room for the bars of messages too. */
const WIDE_COLUMNS = 100;
const MESSAGES_WIDTH = 24;
const COPIES_WIDTH = 20;
/** One for each state, and a frame. */
const COPIES_HEIGHT = 6;

/** The terminal, drawn upon by blessed. */
export class Canvas {
  readonly #screen: blessed.Widgets.Screen;
  #draw: ((picture: Picture) => void) | null = null;
  #last: Picture | null = null;
  readonly #ascii: boolean;

  constructor(output: NodeJS.WriteStream, ascii: boolean, key: (name: string) => void) {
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
      full === 'C-z' ? this.#suspend() : key(full),
    );
    // Charts keep the size that they were made with.
    this.#screen.on('resize', () => {
      this.#draw = null;
      if (this.#last !== null) this.show(this.#last);
    });
  }

  show(picture: Picture): void {
    this.#last = picture;
    this.#draw ??= this.#build();
    this.#draw(picture);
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

  #build(): (picture: Picture) => void {
    const screen = this.#screen;
    for (const child of [...screen.children]) child.destroy();
    const columns = Number(screen.width);
    const rows = Number(screen.height);
    if (columns < SIZE_MIN.columns || rows < SIZE_MIN.rows) {
      const content = `Terminal too small (${columns}x${rows}): the dashboard needs at least ${SIZE_MIN.columns}x${SIZE_MIN.rows}. Press q to quit.`;
      screen.append(blessed.box({ content }));
      return () => {};
    }
    const charts = Math.max(9, Math.floor(rows * 0.36));
    const half = Math.floor(columns / 2);
    const middle = Math.max(6, Math.min(9, Math.floor(rows * 0.25)));
    const under = 1 + charts;
    const logTop = under + middle;
    const isWide = columns >= WIDE_COLUMNS;
    const hasCopies = isWide || rows - logTop >= COPIES_HEIGHT;
    const nodesWidth = isWide ? columns - MESSAGES_WIDTH - COPIES_WIDTH : columns;
    const logsWidth = isWide || !hasCopies ? columns : columns - COPIES_WIDTH;
    const box = (place: object, label: string) => blessed.box({ ...FRAME, ...place, label: ` ${label} `, wrap: false });

    const title = blessed.box({ top: 0, height: 1 });
    const chart = (left: number, width: number, label: string) =>
      chartAt({ top: 1, left, width, height: charts, label }, this.#ascii);
    const commits = chart(0, half, ' commits/s by leader ');
    const latencies = chart(half, columns - half, ' mean command latency, ms ');
    const nodes = box({ top: under, left: 0, width: nodesWidth, height: middle }, 'nodes');
    const messages = box({ top: under, left: nodesWidth, width: MESSAGES_WIDTH, height: middle }, 'messages by shard');
    const copies = box(
      {
        left: columns - COPIES_WIDTH,
        width: COPIES_WIDTH,
        ...(isWide ? { top: under, height: middle } : { top: logTop }),
      },
      'cached keys',
    );
    const logs = box({ top: logTop, left: 0, width: logsWidth, height: rows - logTop }, '');
    for (const widget of [title, commits, latencies, nodes, logs]) screen.append(widget);
    if (isWide) screen.append(messages);
    if (hasCopies) screen.append(copies);
    const block = this.#ascii ? '#' : '▇';
    return (picture) => {
      const colours = new Map(picture.nodes.rows.map(([id = ''], i) => [id, COLOURS[i % COLOURS.length]]));
      title.setContent(cutTo(picture.title, columns));
      commits.setData(linesOf(picture.commits, colours));
      latencies.setData(linesOf(picture.latencies, colours));
      nodes.setContent(tableText(picture.nodes, nodesWidth - 2, colours));
      messages.setContent(barRows(picture.messages, MESSAGES_WIDTH - 2, block).join('\n') || 'all queues are empty');
      copies.setContent(barRows(picture.copies, COPIES_WIDTH - 2, block).join('\n'));
      logs.setLabel(` ${picture.logs.label} `);
      const visible = picture.logs.lines.slice(-(rows - logTop - 2));
      logs.setContent(visible.map((line) => cutTo(sanitize(line), logsWidth - 4)).join('\n'));
    };
  }
}

/** The colour of each node, by its name. */
type Colours = ReadonlyMap<string, (typeof COLOURS)[number] | undefined>;

function chartAt(place: { top: number; left: number; width: number; height: number; label: string }, ascii: boolean) {
  const line = contrib.line({
    ...FRAME,
    ...place,
    // A longer one would go on over the chart.
    label: cutTo(place.label, place.width - 4),
    xPadding: 3,
    xLabelPadding: 3,
    minY: 0,
    numYLabels: 4,
    style: { text: OWN_COLOUR, baseline: OWN_COLOUR },
    // Its types have it for a flag.
    showNthLabel: SECONDS_APART as never,
  });
  if (ascii)
    line.on('attach', () => {
      const { _canvas: canvas } = (line as unknown as { ctx: { _canvas: { frame(): string } } }).ctx;
      const frame = canvas.frame.bind(canvas);
      canvas.frame = () => frame().replace(/[\u2800-\u28ff]/g, inAscii);
    });
  return line;
}

/** What is nearest to a letter of Braille, of which charts are made: its dots are high in the cell, low, or both. */
function inAscii(letter: string): string {
  const dots = letter.charCodeAt(0);
  const [isHigh, isLow] = [(dots & 0x1b) !== 0, (dots & 0xe4) !== 0];
  return isHigh && isLow ? ':' : isHigh ? "'" : '.';
}

/** A missing value is drawn at the ground: blessed-contrib knows no gaps. */
function linesOf(series: Series, colours: Colours) {
  const lines = [...series].map(([title, values]) => ({
    title,
    x: values.map((_, at) => (at % SECONDS_APART === 0 ? `-${values.length - at}s` : ' ')),
    y: values.map((value) => value ?? 0),
    style: { line: colours.get(title)?.[0] ?? OWN_COLOUR },
  }));
  return lines.length > 0 ? lines : [{ title: '', x: [' '], y: [0] }];
}

/** The names of the nodes have the colours of their lines in the charts. */
function tableText({ columns, rows }: Table, width: number, colours: Colours): string {
  const cellsOf = (cells: readonly string[]) =>
    columns.map(([, wide, align], i) => fitTo(sanitize(cells[i] ?? ''), wide, align)).join(' ');
  const lineOf = (cells: readonly string[]) => cutTo(cellsOf(cells).trimEnd(), width);
  const head = lineOf(columns.map(([name]) => name));
  const lines = rows.map((cells) => {
    const [id = ''] = cells;
    const [, code = 39] = colours.get(id) ?? [];
    return lineOf(cells).replace(id, `\u001b[${code}m${id}\u001b[39m`);
  });
  return [head, ...lines].join('\n');
}

/** What a bar stands for, and how much of it there is. */
export type Bar = readonly [name: string, value: number];

/** The greatest fills its row. One that is not 0 can be seen. */
export function barRows(bars: readonly Bar[], width: number, block: string): string[] {
  const names = Math.max(...bars.map(([name]) => name.length));
  const counts = Math.max(...bars.map(([, value]) => formatCount(value).length));
  const room = Math.max(1, width - names - counts - 2);
  const most = Math.max(1, ...bars.map(([, value]) => value));
  return bars.map(([name, value]) => {
    const bar = block.repeat(Math.ceil((room * value) / most));
    return `${name.padEnd(names)} ${bar.padEnd(room)} ${formatCount(value).padStart(counts)}`;
  });
}

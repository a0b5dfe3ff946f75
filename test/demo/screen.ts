/** Converts a program's terminal output into grids of styled cells. */
import xterm from '@xterm/headless';

export interface Size {
  readonly columns: number;
  readonly rows: number;
}

export interface Cell {
  /** One character, with its combining marks. */
  readonly text: string;
  readonly column: number;
  /** The number of columns that the character occupies: 1 or 2. */
  readonly width: number;
  /** CSS colours, with inverse video already applied. */
  readonly colour: string;
  readonly background: string;
  readonly isBold: boolean;
  readonly isDim: boolean;
}

export type Row = readonly Cell[];
export type Screen = readonly Row[];

export const BACKGROUND = '#14171c';
const FOREGROUND = '#d8dee6';
/** The eight ANSI colours, and then their bright variants. */
const ANSI_COLOURS = [
  ...['#14171c', '#f2706b', '#62c677', '#e3b94f', '#6aa5f5', '#c792ea', '#56c5d6', '#d8dee6'],
  ...['#6e7681', '#ff9490', '#86e29a', '#f5d477', '#94c1ff', '#dfb5fa', '#84e0ed', '#ffffff'],
];

/** Returns the screen after each chunk of a program's output. A visible cursor is drawn in inverse video. */
export async function emulate(chunks: readonly string[], size: Size): Promise<Screen[]> {
  const terminal = new xterm.Terminal({ cols: size.columns, rows: size.rows, allowProposedApi: true });
  const screens: Screen[] = [];
  let output = '';
  for (const chunk of chunks) {
    await new Promise<void>((resolve) => terminal.write(chunk, resolve));
    output += chunk;
    // The emulator's API does not expose the visibility of the cursor.
    const hasCursor = output.lastIndexOf('\u001b[?25h') >= output.lastIndexOf('\u001b[?25l');
    const { active } = terminal.buffer;
    const cursorColumn = (row: number) => (hasCursor && row === active.cursorY ? active.cursorX : null);
    screens.push(
      Array.from({ length: size.rows }, (_, row) => readRow(active.getLine(active.viewportY + row), cursorColumn(row))),
    );
  }
  terminal.dispose();
  return screens;
}

function readRow(line: xterm.IBufferLine | undefined, cursorColumn: number | null): Row {
  return Array.from({ length: line?.length ?? 0 }).flatMap((_, column) => {
    const cell = line?.getCell(column);
    // The second half of a wide character has the width 0.
    if (!cell || cell.getWidth() === 0) return [];
    const front = cell.isFgDefault() ? FOREGROUND : toCssColour(cell.getFgColor(), cell.isFgRGB());
    const back = cell.isBgDefault() ? BACKGROUND : toCssColour(cell.getBgColor(), cell.isBgRGB());
    const isInverse = Boolean(cell.isInverse()) !== (column === cursorColumn);
    return {
      text: cell.getChars() || ' ',
      column,
      width: cell.getWidth(),
      colour: isInverse ? back : front,
      background: isInverse ? front : back,
      isBold: Boolean(cell.isBold()),
      isDim: Boolean(cell.isDim()),
    };
  });
}

/** `value` is 0xRRGGBB, or an index into xterm's palette: 16 ANSI colours, a 6x6x6 cube and 24 greys. */
function toCssColour(value: number, isRgb: boolean): string {
  if (isRgb) return `#${value.toString(16).padStart(6, '0')}`;
  if (value >= 232) return toCssColour((8 + (value - 232) * 10) * 0x010101, true);
  const level = (divisor: number) => [0, 95, 135, 175, 215, 255][Math.floor((value - 16) / divisor) % 6] ?? 0;
  return ANSI_COLOURS[value] ?? toCssColour((level(36) << 16) | (level(6) << 8) | level(1), true);
}

/** Draws one terminal row as SVG elements, whose positions do not depend on the viewer's font. */
import { BACKGROUND, type Cell, type Row } from './screen.js';

/** The size of a cell in pixels. */
export const CELL_WIDTH = 8;
export const CELL_HEIGHT = 18;
const BASELINE = 13;

/**
 * The outline of each box-drawing character, relative to the top left corner of its cell. A font's glyphs would leave
 * gaps between rows. The half pixels keep the lines sharp.
 */
const BOX_PATHS: Readonly<Record<string, string>> = {
  '│': 'm4.5 0v18',
  '├': 'm4.5 0v18m0-8.5h3.5',
  '┤': 'm4.5 0v18m0-8.5h-4.5',
  '╭': 'm4.5 18v-5q0-3.5 3.5-3.5',
  '╮': 'm4.5 18v-5q0-3.5-3.5-3.5h-1',
  '╰': 'm4.5 0v6q0 3.5 3.5 3.5',
  '╯': 'm4.5 0v6q0 3.5-3.5 3.5h-1',
};
const BARS = '▁▂▃▄▅▆▇█';

export const escapeXml = (text: string) =>
  text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;');

/** `classOf` returns the name of a CSS class that has the given declarations. */
export function drawRow(row: Row, classOf: (declarations: string) => string): string {
  const backgrounds = splitRuns(row, (left, right) => left.background === right.background)
    .filter(({ first }) => first.background !== BACKGROUND)
    .map(
      ({ first, x, width }) => `<rect x="${x}" width="${width}" height="${CELL_HEIGHT}" fill="${first.background}"/>`,
    );
  const shapes = splitRuns(row, isSameShape).map((run) => drawRun(run, classOf));
  return [...backgrounds, ...shapes].join('');
}

interface Run {
  readonly first: Cell;
  readonly text: string;
  /** The left edge and the width in pixels. */
  readonly x: number;
  readonly width: number;
}

function splitRuns(row: Row, canJoin: (left: Cell, right: Cell) => boolean): Run[] {
  const runs: Run[] = [];
  for (const cell of row) {
    const last = runs.at(-1);
    const width = cell.width * CELL_WIDTH;
    if (last && canJoin(last.first, cell))
      runs[runs.length - 1] = { ...last, text: last.text + cell.text, width: last.width + width };
    else runs.push({ first: cell, text: cell.text, x: cell.column * CELL_WIDTH, width });
  }
  return runs;
}

const isAscii = ({ text }: Cell) => /^[ -~]$/.test(text);

/** Other characters than ASCII can come from a fallback font of another width, so each is placed separately. */
function isSameShape(left: Cell, right: Cell): boolean {
  if (left.colour !== right.colour || left.isBold !== right.isBold || left.isDim !== right.isDim) return false;
  return isAscii(left) ? isAscii(right) : left.text === right.text && `─${BARS}`.includes(left.text);
}

function drawRun({ first, text, x, width }: Run, classOf: (declarations: string) => string): string {
  const opacity = first.isDim ? ';opacity:.6' : '';
  const outline = first.text === '─' ? `m0 9.5h${width}` : BOX_PATHS[first.text];
  if (outline) return `<path class="${classOf(`fill:none;stroke:${first.colour}${opacity}`)}" d="M${x} 0${outline}"/>`;

  const fill = `fill:${first.colour}${opacity}${first.isBold ? ';font-weight:bold' : ''}`;
  const height = (BARS.indexOf(first.text) + 1) * 2;
  if (height > 0) return `<path class="${classOf(fill)}" d="M${x} ${CELL_HEIGHT - 1}h${width}v-${height}h-${width}z"/>`;

  if (!isAscii(first)) {
    const centred = classOf(`${fill};text-anchor:middle`);
    return `<text class="${centred}" x="${x + width / 2}" y="${BASELINE}">${escapeXml(text)}</text>`;
  }
  // SVG collapses repeated spaces, so each phrase is a separate element.
  const phrases = [...text.matchAll(/\S+(?: \S+)*/g)].map(({ 0: phrase, index }) => {
    const position = `x="${x + index * CELL_WIDTH}" y="${BASELINE}" textLength="${phrase.length * CELL_WIDTH}"`;
    return `<text class="${classOf(fill)}" ${position}>${escapeXml(phrase)}</text>`;
  });
  return phrases.join('');
}

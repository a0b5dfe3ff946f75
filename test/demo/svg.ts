/** Renders terminal screens as an SVG image without scripts or external resources, as an `<img>` element requires. */
import { BACKGROUND, emulate, type Screen, type Size } from './screen.js';
import { CELL_HEIGHT, CELL_WIDTH, drawRow, escapeXml } from './svg-row.js';

export interface Frame {
  /** The time at which the screen appears, from the start of the animation. */
  readonly at_ms: number;
  readonly screen: Screen;
}

export interface Picture {
  readonly title: string;
  readonly description: string;
  readonly size: Size;
  /** The screen for viewers that prefer reduced motion or do not animate. */
  readonly still: Screen;
  /** Plays in a loop. The first frame must be at 0 ms. */
  readonly animation?: { readonly frames: readonly Frame[]; readonly duration_ms: number };
}

const PADDING = 10;
/** Most monospace fonts are 0.6 em wide, so this size fills a cell. */
const FONT = 'font:13.3px ui-monospace,Menlo,Consolas,"DejaVu Sans Mono",monospace;font-variant-ligatures:none';

/** Numbers distinct values in order of first use. */
class Numbering {
  readonly #numbers = new Map<string, number>();

  numberOf(value: string): number {
    const number = this.#numbers.get(value) ?? this.#numbers.size;
    this.#numbers.set(value, number);
    return number;
  }

  get values(): string[] {
    return [...this.#numbers.keys()];
  }
}

/**
 * Each distinct row is defined once. Each line of the terminal is a film strip: its rows lie side by side, starting
 * with that of the still screen, and a CSS animation moves one of them into view.
 */
export function renderSvg({ title, description, size, still, animation }: Picture): string {
  const width = size.columns * CELL_WIDTH + 2 * PADDING;
  const height = size.rows * CELL_HEIGHT + 2 * PADDING;
  const [styles, rows] = [new Numbering(), new Numbering()];
  const idOf = (screen: Screen, line: number) =>
    `r${rows.numberOf(drawRow(screen[line] ?? [], (declarations) => `s${styles.numberOf(declarations)}`))}`;

  const strips = still.map((_, line) => {
    const strip = new Numbering();
    strip.numberOf(idOf(still, line));
    const offsetOf = (screen: Screen) => -width * strip.numberOf(idOf(screen, line));
    const css = animation ? animateStrip(`l${line}`, animation, offsetOf) : '';
    const y = PADDING + line * CELL_HEIGHT;
    const uses = strip.values.map((id, place) => `<use href="#${id}" x="${PADDING + place * width}" y="${y}"/>`);
    return { css: uses.length > 1 ? [css] : [], markup: `<g id="l${line}">${uses.join('')}</g>` };
  });

  return [
    `<svg xmlns="http://www.w3.org/2000/svg" role="img" width="${width}" height="${height}" viewBox="0 0 ${width} ${height}">`,
    `<title>${escapeXml(title)}</title>`,
    `<desc>${escapeXml(description)}</desc>`,
    '<style>',
    `text{${FONT}}`,
    ...styles.values.map((declarations, number) => `.s${number}{${declarations}}`),
    ...strips.flatMap(({ css }) => css),
    '@media (prefers-reduced-motion:reduce){g{animation:none!important}}',
    '</style>',
    '<defs>',
    ...rows.values.map((markup, number) => `<g id="r${number}">${markup}</g>`),
    '</defs>',
    `<rect width="${width}" height="${height}" rx="8" fill="${BACKGROUND}"/>`,
    // The inner element hides the other rows of each strip, even if the viewport is wider than the image.
    `<svg width="${width}" height="${height}">`,
    ...strips.map(({ markup }) => markup),
    '</svg>',
    '</svg>\n',
  ].join('\n');
}

function animateStrip(
  id: string,
  { frames, duration_ms }: NonNullable<Picture['animation']>,
  offsetOf: (screen: Screen) => number,
): string {
  const keyframes = frames
    .map(({ at_ms, screen }) => ({ percent: Number(((100 * at_ms) / duration_ms).toFixed(2)), x: offsetOf(screen) }))
    .filter(({ x }, index, all) => x !== all[index - 1]?.x)
    .map(({ percent, x }) => `${percent}%{transform:translate(${x}px)}`);
  return `#${id}{animation:${id} ${duration_ms}ms step-end infinite}@keyframes ${id}{${keyframes.join('')}}`;
}

/** Renders the screen that `output`, such as a `PseudoTerminal`'s `rawOutput`, leaves on a terminal. */
export async function renderScreenshot(output: string, size: Size, title: string): Promise<string> {
  const [still = []] = await emulate([output], size);
  return renderSvg({ title, description: 'A screenshot of a terminal.', size, still });
}

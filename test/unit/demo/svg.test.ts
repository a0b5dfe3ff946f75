/** Tests the conversion of terminal output into SVG images. */
import { expect } from 'chai';
import { emulate } from '../../demo/screen.js';
import { renderScreenshot, renderSvg } from '../../demo/svg.js';

const SIZE = { columns: 20, rows: 2 };
const HIDE_CURSOR = '\u001b[?25l';
const HOME = '\u001b[H';

const render = (output: string, title = 'title') => renderScreenshot(HIDE_CURSOR + output, SIZE, title);

/** Returns the x coordinate and the content of each text element. */
const textsOf = (svg: string) =>
  [...svg.matchAll(/<text [^>]*? x="(\d+)"[^>]*>(.*?)<\/text>/g)].map(([, x, text]) => [Number(x), text]);

/** Returns the CSS declarations of the text element that contains `text`. */
function styleOf(svg: string, text: string): string | undefined {
  const name = new RegExp(`class="(\\w+)"[^>]*>${text}<`).exec(svg)?.[1];
  return new RegExp(`^\\.${name}\\{(.*)\\}$`, 'm').exec(svg)?.[1];
}

describe('a terminal screenshot as SVG', () => {
  it('escapes markup in the text and in the title', async () => {
    const svg = await render('<b>&amp;', 'a<b');
    expect(textsOf(svg)).to.deep.equal([[0, '&lt;b&gt;&amp;amp;']]);
    expect(svg).to.include('<title>a&lt;b</title>');
  });

  it('centres a wide character in two cells, and keeps the following text in its column', async () => {
    expect(textsOf(await render('a宽b★c'))).to.deep.equal([
      [0, 'a'],
      [16, '宽'],
      [24, 'b'],
      [36, '★'],
      [40, 'c'],
    ]);
  });

  it('keeps a combining mark in the cell of its letter', async () => {
    expect(textsOf(await render('e\u0301x'))).to.deep.equal([
      [4, 'e\u0301'],
      [8, 'x'],
    ]);
  });

  it('fixes the position and the width of each phrase, whatever the font', async () => {
    const svg = await render(' term 1   commit');
    expect(svg).to.include('x="8" y="13" textLength="48">term 1<').and.include('x="80" y="13" textLength="48">commit<');
  });

  it('draws frames and bars as shapes, without a font', async () => {
    const svg = await render('╭───╮▁▁█');
    expect(textsOf(svg)).to.deep.equal([]);
    expect(svg).to.include('d="M8 0m0 9.5h24"').and.include('d="M40 17h16v-2h-16z"').and.include('v-16');
  });

  it('keeps colours, bold and dim', async () => {
    const svg = await render('\u001b[1;32ma\u001b[0;2mb\u001b[0;38;5;208mc\u001b[38;5;244md\u001b[38;2;0;1;2me');
    expect([...'abcde'].map((text) => styleOf(svg, text))).to.deep.equal([
      'fill:#62c677;font-weight:bold',
      'fill:#d8dee6;opacity:.6',
      'fill:#ff8700',
      'fill:#808080',
      'fill:#000102',
    ]);
  });

  it('swaps the colours of inverse text', async () => {
    const svg = await render('a\u001b[7;31mbc');
    expect(svg).to.include('<rect x="8" width="16" height="18" fill="#f2706b"/>');
    expect(styleOf(svg, 'bc')).to.equal('fill:#14171c');
  });

  it('draws the cursor only while it is visible', async () => {
    expect(await render('ab\u001b[?25h')).to.include('<rect x="16" width="8"');
    expect(await render('ab')).not.to.include('<rect x=');
  });
});

describe('a terminal animation as SVG', () => {
  let svg = '';

  before(async () => {
    const chunks = [`${HIDE_CURSOR}one\r\nfixed`, `${HOME}two`, '', `${HOME}one`, `${HOME}end`];
    const screens = await emulate(chunks, SIZE);
    const animation = { frames: screens.map((screen, index) => ({ at_ms: index * 100, screen })), duration_ms: 1000 };
    svg = renderSvg({ title: 'title', description: 'description', size: SIZE, still: screens[1] ?? [], animation });
  });

  it('defines each distinct row once', () => {
    expect(textsOf(svg).map(([, text]) => text)).to.deep.equal(['two', 'one', 'end', 'fixed']);
  });

  it('moves each row into view at the time of its frame', () => {
    expect(svg).to.include('<use href="#r1" x="190" y="10"/><use href="#r2" x="370" y="10"/>');
    const keyframes = [...svg.matchAll(/([\d.]+)%\{transform:translate\((-?\d+)px\)\}/g)];
    expect(keyframes.map(([, percent, x]) => `${percent}% ${x}`)).to.deep.equal([
      '0% -180',
      '10% 0',
      '30% -180',
      '40% -360',
    ]);
  });

  it('shows the still screen if the viewer prefers reduced motion', () => {
    expect(svg).to.include('<g id="l0"><use href="#r0" x="10" y="10"/>');
    expect(svg).to.include('@media (prefers-reduced-motion:reduce){g{animation:none!important}}');
  });
});

/** The panels of live rows, side by side where they fit. */
import { Box } from 'ink';
import { formatKey, PANEL_KEYS } from '../keys.js';
import type { ScreenState } from '../session/state.js';
import { Lines } from './Lines.js';
import type { Band, Layout } from './layout.js';
import type { LivePanel } from './live-panel.js';
import type { Look } from './look.js';
import { panel as framed, PANEL_MARGIN } from './panel.js';
import { PANELS } from './panel-table.js';
import { dim, rowWidth, type ScreenRow, span } from './row.js';

export function Panels({ state, layout, look }: { state: ScreenState; layout: Layout; look: Look }) {
  return layout.bands.map((band) => (
    <Box key={band.panels.map(({ name }) => name).join()}>
      {band.panels.map((panel, nth) => {
        const rows = panelRows(state, panel, band, layout, widthOf(band, nth, layout.columns), look);
        return <Lines key={panel.name} rows={rows} width={widthOf(band, nth, layout.columns)} look={look} />;
      })}
    </Box>
  ));
}

/** The events as high as the console beside them. */
export function SidePanel({ state, layout, look }: { state: ScreenState; layout: Layout; look: Look }) {
  const band = { panels: [PANELS.events], height: layout.console };
  return (
    <Lines rows={panelRows(state, PANELS.events, band, layout, layout.side, look)} width={layout.side} look={look} />
  );
}

/** All as wide as each other; the first ones take what is left over. */
function widthOf({ panels }: Band, nth: number, columns: number): number {
  return Math.floor(columns / panels.length) + (nth < columns % panels.length ? 1 : 0);
}

function panelRows(
  state: ScreenState,
  panel: LivePanel,
  band: Band,
  layout: Layout,
  width: number,
  look: Look,
): ScreenRow[] {
  const { height } = band;
  const isOpen = state.open === panel.name;
  if (height === 1)
    return [panel.name === 'events' ? panel.line(state, look) : [dim(` ${panel.name} `), ...panel.line(state, look)]];
  if (layout.form !== 'cards' && !isOpen) {
    const rows = panel.table(state, { width: width - 2, from: 0, rows: height }, look);
    return rows.map((row) => [span(' '), ...row]);
  }
  const from = isOpen ? state.scroll : 0;
  const rows = panel.table(state, { width: width - PANEL_MARGIN, from, rows: height - 2 }, look);
  if (panel.example !== undefined && panel.count(state) === 0 && rows.length < height - 2)
    rows.push([dim('Nothing to show yet. Try '), span(panel.example, { tone: 'command' })]);
  while (rows.length < height - 2) rows.push([]);
  const edge = isOpen ? { tone: 'command' as const } : { dim: true };
  const title = span(panel.title ?? panel.name, isOpen ? { bold: true } : { dim: true });
  return framed(rows, width, look, { title: [title], corner: cornerOf(state, panel, height, width, isOpen), edge });
}

/** What the corners, the blanks and a bit of line between title and corner take. */
const EDGE = 10;

/** What its marks mean; how many entries there are if not all are shown, and the key that shows them. */
function cornerOf(state: ScreenState, panel: LivePanel, height: number, width: number, isOpen: boolean): ScreenRow {
  const count = panel.count(state);
  const legend = panel.legend === undefined ? [] : [dim(panel.legend)];
  if (isOpen) {
    const both = [...legend, dim(`${legend.length > 0 ? '   ' : ''}Esc close`)];
    return rowWidth(both) + panel.name.length + EDGE <= width ? both : [dim('Esc close')];
  }
  const isAll = count <= height - (panel.name === 'events' ? 2 : 3);
  return legend.length > 0 || isAll ? legend : [dim(`${formatKey(PANEL_KEYS[panel.name])} all ${count}`)];
}

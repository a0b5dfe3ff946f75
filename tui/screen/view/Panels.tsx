/** Renders the live panels, side by side where they fit. */
import { Box } from 'ink';
import { formatKey, PANEL_KEYS } from '../state/key-bindings.js';
import type { ScreenState } from '../state/screen-state.js';
import { BOX_FRAME_WIDTH, drawBox } from './box.js';
import { Lines } from './Lines.js';
import type { PanelBand, ScreenLayout } from './layout.js';
import type { LivePanel } from './live-panel.js';
import { PANELS } from './panel-registry.js';
import { dim, rowWidth, type ScreenRow, span } from './row.js';
import type { Theme } from './theme.js';

export function Panels({ state, layout, theme }: { state: ScreenState; layout: ScreenLayout; theme: Theme }) {
  return layout.bands.map((band) => (
    <Box key={band.panels.map(({ name }) => name).join()}>
      {band.panels.map((panel, index) => {
        const rows = panelRows(state, panel, band, layout, panelWidth(band, index, layout.columns), theme);
        return <Lines key={panel.name} rows={rows} width={panelWidth(band, index, layout.columns)} theme={theme} />;
      })}
    </Box>
  ));
}

export function SidePanel({ state, layout, theme }: { state: ScreenState; layout: ScreenLayout; theme: Theme }) {
  const band = { panels: [PANELS.events], height: layout.consoleHeight };
  return (
    <Lines
      rows={panelRows(state, PANELS.events, band, layout, layout.sideWidth, theme)}
      width={layout.sideWidth}
      theme={theme}
    />
  );
}

/** Divides the width evenly among side-by-side panels. The first panels get the remainder. */
function panelWidth({ panels }: PanelBand, index: number, columns: number): number {
  return Math.floor(columns / panels.length) + (index < columns % panels.length ? 1 : 0);
}

function panelRows(
  state: ScreenState,
  panel: LivePanel,
  band: PanelBand,
  layout: ScreenLayout,
  width: number,
  theme: Theme,
): ScreenRow[] {
  const { height } = band;
  const isOpen = state.open === panel.name;
  if (height === 1)
    return [
      panel.name === 'events'
        ? panel.renderSummary(state, theme)
        : [dim(` ${panel.name} `), ...panel.renderSummary(state, theme)],
    ];
  if (layout.mode !== 'cards' && !isOpen) {
    const rows = panel.renderTable(state, { width: width - 2, offset: 0, rows: height }, theme);
    return rows.map((row) => [span(' '), ...row]);
  }
  const offset = isOpen ? state.scroll : 0;
  const rows = panel.renderTable(state, { width: width - BOX_FRAME_WIDTH, offset, rows: height - 2 }, theme);
  if (panel.example !== undefined && panel.count(state) === 0 && rows.length < height - 2)
    rows.push([dim('Nothing to show yet. Try '), span(panel.example, { tone: 'command' })]);
  while (rows.length < height - 2) rows.push([]);
  const borderStyle = isOpen ? { tone: 'command' as const } : { dim: true };
  const title = span(panel.title ?? panel.name, isOpen ? { bold: true } : { dim: true });
  return drawBox(rows, width, theme, {
    title: [title],
    topRightText: cornerText(state, panel, height, width, isOpen),
    borderStyle,
  });
}

/** The cells that corners, padding and the minimum border take between a panel's title and its corner text. */
const TITLE_MARGIN = 10;

/** Returns a panel's corner text: its legend or, if some entries are hidden, their total and the key to open it. */
function cornerText(state: ScreenState, panel: LivePanel, height: number, width: number, isOpen: boolean): ScreenRow {
  const count = panel.count(state);
  const legend = panel.legend === undefined ? [] : [dim(panel.legend)];
  if (isOpen) {
    const both = [...legend, dim(`${legend.length > 0 ? '   ' : ''}Esc close`)];
    return rowWidth(both) + panel.name.length + TITLE_MARGIN <= width ? both : [dim('Esc close')];
  }
  const showsAll = count <= height - (panel.name === 'events' ? 2 : 3);
  return legend.length > 0 || showsAll ? legend : [dim(`${formatKey(PANEL_KEYS[panel.name])} all ${count}`)];
}

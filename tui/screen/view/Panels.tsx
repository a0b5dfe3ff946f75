/** Renders the live panels, side by side where they fit. */
import { Box } from 'ink';
import { wrapText } from '../../terminal/cells.js';
import { BROWSER_KEY } from '../state/browser-keys.js';
import { formatKey, PANEL_COLLECTIONS, PANEL_KEYS } from '../state/key-bindings.js';
import type { PanelName, ScreenState } from '../state/screen-state.js';
import { canSuggestWrites, isStatusForbidden, isStatusRestricted, scrolledState } from '../state/selectors.js';
import { BOX_FRAME_WIDTH, drawBox } from './box.js';
import { Lines } from './Lines.js';
import { type PanelBand, type ScreenLayout, widthAt } from './layout.js';
import { forbiddenPanelText, type LivePanel, moreText, REPORTED_ENTRIES_MAX } from './live-panel.js';
import { hasWrappedEntries, PANELS } from './panel-registry.js';
import { dim, rowWidth, type ScreenRow, span } from './row.js';
import type { Theme } from './theme.js';

export function Panels({ state, layout, theme }: { state: ScreenState; layout: ScreenLayout; theme: Theme }) {
  return layout.bands.map((band) => (
    <Box key={band.panels.map(({ name }) => name).join()}>
      {band.panels.map((panel, index) => {
        const width = widthAt(index, band.panels.length, layout.columns);
        const rows = panelRows(state.open === null ? state : scrolledState(state), panel, band, layout, width, theme);
        return <Lines key={panel.name} rows={rows} width={width} theme={theme} />;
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
        : [dim(` ${panel.name} `), ...panel.renderSummary(state, theme, width - panel.name.length - 2)],
    ];
  if (layout.mode !== 'cards' && !isOpen) {
    const rows = panel.renderTable(state, { width: width - 2, offset: 0, rows: height }, theme);
    // The header of the queues panel counts its hidden entries.
    if (panel.name !== 'events' && panel.name !== 'queues' && hiddenText(state, panel, height - 1) !== '')
      rows[height - 1] = [dim(hiddenText(state, panel, height - 2))];
    return rows.map((row) => [span(' '), ...row]);
  }
  const offset = isOpen ? state.scroll : 0;
  const rows = panel.renderTable(state, { width: width - BOX_FRAME_WIDTH, offset, rows: height - 2 }, theme);
  const note = panel.count(state) === 0 ? explainMissingPermission(state, panel.name) : '';
  if (note !== '')
    rows.splice(0, rows.length, ...wrapText(note, width - BOX_FRAME_WIDTH, height - 2).map((line) => [dim(line)]));
  else if (panel.example !== undefined && panel.count(state) === 0 && rows.length < height - 2)
    rows.push(emptyPanelRow(state, panel.example));
  while (rows.length < height - 2) rows.push([]);
  const borderStyle = isOpen ? { tone: 'command' as const } : { dim: true };
  const title = span(panel.title ?? panel.name, isOpen ? { bold: true } : { dim: true });
  const shown = hasWrappedEntries(panel.name)
    ? rows.filter(([time]) => time?.text.trim()).length
    : Math.min(height - 3, panel.count(state) - offset);
  const footer = note === '' ? hiddenText(state, panel, shown) : '';
  return drawBox(rows, width, theme, {
    title: offset > 0 ? [title, span('  paused, PgUp resumes', { tone: 'warn' })] : [title],
    topRightText: cornerText(panel, width, isOpen),
    footer: footer === '' ? [] : [dim(footer)],
    borderStyle,
  });
}

/** The cells that corners, padding and the minimum border take between a panel's title and its corner text. */
const TITLE_MARGIN = 10;

function cornerText(panel: LivePanel, width: number, isOpen: boolean): ScreenRow {
  const { legend = [] } = panel;
  if (isOpen) {
    const both = [...legend, dim(`${legend.length > 0 ? '   ' : ''}Esc close`)];
    return rowWidth(both) + panel.name.length + TITLE_MARGIN <= width ? both : [dim('Esc close')];
  }
  return legend;
}

/** Counts the entries that a panel hides, and names the key that shows them. Returns '' if it hides none. */
function hiddenText(state: ScreenState, panel: LivePanel, shown: number): string {
  const count = panel.count(state);
  const isOpen = state.open === panel.name;
  const isRecentOnly = PANEL_COLLECTIONS[panel.name] !== undefined;
  const more = isRecentOnly ? moreText(count, shown) : `${count - shown} more`;
  const parts = count > shown ? [`${more}: ${isOpen ? 'PgUp PgDn' : formatKey(PANEL_KEYS[panel.name] ?? '')}`] : [];
  if (isRecentOnly && (isOpen || (count <= shown && count >= REPORTED_ENTRIES_MAX)))
    parts.push('recent only, ^G lists all');
  return parts.join('   ');
}

/** Returns '' if the user may see the panel, or if the panel itself handles a missing permission. */
function explainMissingPermission(state: ScreenState, name: PanelName): string {
  if (name === 'queues' || name === 'events' || name === 'messages') return '';
  if (name === 'raft') return isStatusForbidden(state) ? forbiddenPanelText('monitor') : '';
  if (!isStatusForbidden(state) && !isStatusRestricted(state)) return '';
  const alternative = name in PANEL_COLLECTIONS ? ` ${formatKey(BROWSER_KEY)} lists what you can read.` : '';
  return forbiddenPanelText('read all') + alternative;
}

function emptyPanelRow(state: ScreenState, example: string): ScreenRow {
  if (!canSuggestWrites(state)) return [dim('Nothing to show yet.')];
  return [dim('Nothing to show yet. Try '), span(example, { tone: 'command' })];
}

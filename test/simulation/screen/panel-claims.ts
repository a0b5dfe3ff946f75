/** Checks that each panel marks exactly those rows as `last known` whose source is unavailable. */
import { COORDINATION_GROUP, routeQueue } from '../../../protocol/schema/routing.js';
import { PANELS } from '../../../tui/screen/view/panel-registry.js';
import { fitRow, rowText } from '../../../tui/screen/view/row.js';
import { createTheme } from '../../../tui/screen/view/theme.js';
import type { Claim, SettledStep } from './claims.js';
import { CACHED_KEYS, lostGroups } from './ground-truth.js';

const theme = createTheme({ ascii: true, colour: false });
const MARK = 'last known';
/** The widths of a panel beside another one and at full size in a terminal of 80 columns, and in a wide terminal. */
const WIDTHS = { shared: 38, full: 76, wide: 200 };

interface PanelTruth {
  /** Returns whether the row that begins with `name` is outdated; undefined if the row's text does not determine it. */
  isOutdated(name: string, step: SettledStep): boolean | undefined;
  /** True if the scenario gives the panel entries, which an outage must not remove. */
  readonly hasEntries?: boolean;
  readonly isFullSizeOnly?: boolean;
}

const isShardLost = (name: string, step: SettledStep) =>
  lostGroups(step).includes(routeQueue(name, step.groups.length - 1).group);
const isCoordinationLost = (_: string, step: SettledStep) => lostGroups(step).includes(COORDINATION_GROUP);

/** A new panel does not compile until it has an entry here. */
const PANEL_TRUTHS: Readonly<Record<keyof typeof PANELS, PanelTruth>> = {
  queues: { isOutdated: isShardLost, hasEntries: true },
  locks: { isOutdated: isCoordinationLost, hasEntries: true },
  files: { isOutdated: isCoordinationLost, hasEntries: true },
  cache: { isOutdated: (name, step) => (CACHED_KEYS.includes(name) ? isShardLost(name, step) : undefined) },
  raft: {
    isOutdated: (name, { nodes }) => nodes.some(({ id, process }) => id === name && process !== 'running'),
    isFullSizeOnly: true,
  },
  slowest: {
    isOutdated(_, step) {
      if (lostGroups(step).length === step.groups.length) return true;
      return lostGroups(step).length === 0 && step.nodes.every(({ process }) => process === 'running')
        ? false
        : undefined;
    },
    isFullSizeOnly: true,
  },
  events: { isOutdated: () => false },
  messages: { isOutdated: () => false },
};

export function* panelClaims(step: SettledStep): Generator<Claim> {
  for (const [key, panel] of Object.entries(PANELS)) {
    const { isOutdated, hasEntries, isFullSizeOnly } = PANEL_TRUTHS[key as keyof typeof PANELS];
    const render = (width: number) =>
      panel
        .renderTable(step.state, { width, offset: 0, rows: 100 }, theme)
        .slice(1)
        .map((row) => rowText(fitRow(row, width, theme), theme));
    const wide = render(WIDTHS.wide);
    // The Raft panel's prose follows one row per replica, and wraps differently in each width.
    const entries = key === 'raft' ? wide.filter((row) => / term \d+ +\|/.test(row)) : wide;
    if (hasEntries) yield [`${key} panel, has entries`, entries.length > 0, true];
    const expected = entries.map((row) => isOutdated(row.split(' ')[0] ?? '', step));
    for (const width of isFullSizeOnly ? [WIDTHS.full, WIDTHS.wide] : Object.values(WIDTHS))
      for (const [index, row] of render(width).entries())
        if (expected[index] !== undefined) yield [`${key} panel "${row}"`, row.includes(MARK), expected[index]];
    const summary = rowText(panel.renderSummary(step.state, theme, WIDTHS.full), theme);
    if (hasEntries && expected[0]) yield [`${key} summary "${summary}"`, summary.includes(MARK), true];
  }
}

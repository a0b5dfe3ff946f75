/** The header row: the cluster's name, its health summary with a remedy, and its load. */

import { formatRate, formatTimeWithMs, pluralize } from '../../format/format.js';
import type { Tone } from '../../format/tone.js';
import { truncateEnd } from '../../terminal/cells.js';
import { type HealthSummary, summarizeHealth } from '../state/health-summary.js';
import { totalRequestRates } from '../state/rate-samples.js';
import type { ScreenState } from '../state/screen-state.js';
import { activeFaults, clusterTitle, isLive, sortedNodes } from '../state/selectors.js';
import { Lines } from './Lines.js';
import { dim, joinSegments, justify, type RowSegment, rowWidth, type ScreenRow, span, sparkline } from './row.js';
import type { Theme } from './theme.js';

export function Header({ state, theme }: { state: ScreenState; theme: Theme }) {
  const width = state.size.columns;
  return <Lines rows={[headerRow(state, width, theme)]} width={width} theme={theme} />;
}

const LEVEL_STYLES = {
  unknown: { tone: 'plain', glyph: 'waiting' },
  good: { tone: 'good', glyph: 'ok' },
  warn: { tone: 'warn', glyph: 'flag' },
  bad: { tone: 'bad', glyph: 'down' },
} as const satisfies Record<HealthSummary['level'], { tone: Tone; glyph: 'waiting' | 'ok' | 'flag' | 'down' }>;

const SEGMENT_GAP_WIDTH = 3;

function headerRow(state: ScreenState, width: number, theme: Theme): ScreenRow {
  const health = summarizeHealth(state);
  const segments: RowSegment[] = [
    titleSegment(state, width, theme),
    ...modeLabels(state).map((label) => ({
      variants: [[span(label, { tone: 'warn' as const, bold: true })]],
      dropPriority: 2,
    })),
    ...(state.past === null ? [] : [{ variants: rewindLabelVariants(state.wall, theme), dropPriority: 0 }]),
    { variants: healthVariants(health, theme), dropPriority: 0 },
    ...faultSegments(state, health),
  ];
  const { liveState } = state.past ?? {};
  if (liveState !== undefined) {
    // While the display is rewound, the live health must stay visible.
    const liveHealth = liveHealthRow(liveState, theme);
    return justify(joinSegments(segments, width - rowWidth(liveHealth) - SEGMENT_GAP_WIDTH, '   '), liveHealth, width);
  }
  const left = joinSegments(segments, width, '   ');
  const right =
    requestRateVariants(state, theme).find(
      (variant) => rowWidth(left) + rowWidth(variant) + SEGMENT_GAP_WIDTH <= width,
    ) ?? [];
  return justify(left, right, width);
}

/** The cluster's name is shortened last and never dropped, because it shows where the user's commands go. */
function titleSegment(state: ScreenState, width: number, theme: Theme): RowSegment {
  const name = span(truncateEnd(` ${clusterTitle(state)}`, Math.floor(width / 3), theme.glyphs.more), { bold: true });
  return { variants: [[span(' concord ', { inverse: true, bold: true }), name], [name]], dropPriority: -1 };
}

function healthVariants({ level, label, texts, remedyCommand }: HealthSummary, theme: Theme): ScreenRow[] {
  const { tone, glyph } = LEVEL_STYLES[level];
  const status = span(`${theme.glyphs[glyph]} ${label}`, { tone, bold: true });
  const remedy: ScreenRow =
    remedyCommand === '' ? [] : [span(': '), span(remedyCommand, { tone: 'command', bold: true })];
  return [...texts.map((text) => [status, span(text), ...remedy]), [status]];
}

function modeLabels({ readonly, past }: ScreenState): string[] {
  return [...(past !== null && past.liveState === undefined ? ['RECORDING'] : []), ...(readonly ? ['READ ONLY'] : [])];
}

function rewindLabelVariants(wall: number, theme: Theme): ScreenRow[] {
  return ['rewound to', 'as of'].map((text) => [
    span(` ${theme.glyphs.paused} ${text} ${formatTimeWithMs(wall)} `, { tone: 'command', inverse: true, bold: true }),
  ]);
}

function liveHealthRow(state: ScreenState, theme: Theme): ScreenRow {
  const { level, label } = summarizeHealth(state);
  const { tone, glyph } = LEVEL_STYLES[level];
  return [dim('now '), span(`${theme.glyphs[glyph]} ${label}`, { tone }), dim(' ')];
}

/** Returns a header warning about injected faults, unless the health summary already mentions them. */
function faultSegments(state: ScreenState, { texts: [text] }: HealthSummary): RowSegment[] {
  const faulty = sortedNodes(state).filter((node) => activeFaults(state, node).length > 0);
  if (faulty.length === 0 || /\bfaults\b/.test(text)) return [];
  return [
    {
      variants: [
        [span(`${pluralize(faulty.length, 'node')} with faults`, { tone: 'warn' })],
        [span('faults', { tone: 'warn' })],
      ],
      dropPriority: 0,
    },
  ];
}

const SPARKLINE_WIDTH = 12;

function requestRateVariants(state: ScreenState, theme: Theme): ScreenRow[] {
  const rates = totalRequestRates(state);
  const clients = Math.max(
    0,
    ...sortedNodes(state).map((node) => (isLive(state, node) ? (node.told.clients ?? 0) : 0)),
  );
  if (clients === 0) return [];
  const rateRow: ScreenRow = [span(formatRate(rates.at(-1) ?? 0)), dim(' commands/s')];
  const graph = span(` ${sparkline(rates, SPARKLINE_WIDTH, Math.max(...rates), theme)}`);
  const clientsRow: ScreenRow = [dim('   '), span(pluralize(clients, 'client'))];
  return [
    [...rateRow, graph, ...clientsRow],
    [...rateRow, graph],
    rateRow,
    [span(formatRate(rates.at(-1) ?? 0)), dim('/s')],
  ].map((row) => [...row, dim(' ')]);
}

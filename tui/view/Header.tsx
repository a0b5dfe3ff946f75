/** The first row: which cluster it is, how it does in one sentence with what mends it, and how much it has to do. */
import { activeFaults, clusterTitle, isLive, sortedNodes } from '../session/selectors.js';
import type { ScreenState } from '../session/state.js';
import { type HealthSummary, summarizeHealth } from '../session/verdict.js';
import { totalRates } from '../session/work.js';
import { formatRate, formatTimeWithMs, pluralize } from '../spelling.js';
import { Lines } from './Lines.js';
import type { Look, Tone } from './look.js';
import { dim, joinSegments, rowWidth, type ScreenRow, type Segment, span, sparkline, spread } from './row.js';

export function Header({ state, look }: { state: ScreenState; look: Look }) {
  const width = state.size.columns;
  return <Lines rows={[headerRow(state, width, look)]} width={width} look={look} />;
}

const LEVELS = {
  unknown: { tone: 'plain', glyph: 'waiting' },
  good: { tone: 'good', glyph: 'ok' },
  warn: { tone: 'warn', glyph: 'flag' },
  bad: { tone: 'bad', glyph: 'down' },
} as const satisfies Record<HealthSummary['level'], { tone: Tone; glyph: 'waiting' | 'ok' | 'flag' | 'down' }>;

/** Between the sentence and what stands at the right. */
const GAP = 3;

function headerRow(state: ScreenState, width: number, look: Look): ScreenRow {
  const verdict = summarizeHealth(state);
  const segments: Segment[] = [
    {
      forms: [[span(' concord ', { inverse: true, bold: true }), span(` ${clusterTitle(state)}`, { bold: true })]],
      yields: 1,
    },
    ...labelsOf(state).map((label) => ({ forms: [[span(label, { tone: 'warn' as const, bold: true })]], yields: 2 })),
    ...(state.past === null ? [] : [{ forms: momentForms(state.wall, look), yields: 0 }]),
    { forms: verdictForms(verdict, look), yields: 0 },
    ...faultSegments(state, verdict),
  ];
  const { meanwhile } = state.past ?? {};
  if (meanwhile !== undefined) {
    // How it does now has to stay in sight.
    const present = presentForm(meanwhile, look);
    return spread(joinSegments(segments, width - rowWidth(present) - GAP, '   '), present, width);
  }
  const left = joinSegments(segments, width, '   ');
  const right = workForms(state, look).find((form) => rowWidth(left) + rowWidth(form) + GAP <= width) ?? [];
  return spread(left, right, width);
}

function verdictForms({ level, label, texts, command }: HealthSummary, look: Look): ScreenRow[] {
  const { tone, glyph } = LEVELS[level];
  const head = span(`${look.glyphs[glyph]} ${label}`, { tone, bold: true });
  const mend: ScreenRow = command === '' ? [] : [span(': '), span(command, { tone: 'command', bold: true })];
  return [...texts.map((text) => [head, span(text), ...mend]), [head]];
}

/** What limits the use of this screen. */
function labelsOf({ readonly, past }: ScreenState): string[] {
  return [...(past !== null && past.meanwhile === undefined ? ['RECORDING'] : []), ...(readonly ? ['READ ONLY'] : [])];
}

/** Whoever looks at what was has to see that. */
function momentForms(wall: number, look: Look): ScreenRow[] {
  return ['rewound to', 'as of'].map((text) => [
    span(` ${look.glyphs.paused} ${text} ${formatTimeWithMs(wall)} `, { tone: 'command', inverse: true, bold: true }),
  ]);
}

/** How the cluster does now, while something else is shown. */
function presentForm(state: ScreenState, look: Look): ScreenRow {
  const { level, label } = summarizeHealth(state);
  const { tone, glyph } = LEVELS[level];
  return [dim('now '), span(`${look.glyphs[glyph]} ${label}`, { tone }), dim(' ')];
}

/** A fault that somebody put there is never forgotten, whatever else is wrong. */
function faultSegments(state: ScreenState, { texts: [text] }: HealthSummary): Segment[] {
  const faulty = sortedNodes(state).filter((node) => activeFaults(state, node).length > 0);
  if (faulty.length === 0 || /\bfaults\b/.test(text)) return [];
  return [
    {
      forms: [
        [span(`${pluralize(faulty.length, 'node')} with faults`, { tone: 'warn' })],
        [span('faults', { tone: 'warn' })],
      ],
      yields: 0,
    },
  ];
}

const SPARK_WIDTH = 12;

function workForms(state: ScreenState, look: Look): ScreenRow[] {
  const rates = totalRates(state);
  const clients = Math.max(
    0,
    ...sortedNodes(state).map((node) => (isLive(state, node) ? (node.told.clients ?? 0) : 0)),
  );
  if (clients === 0) return [];
  const speed: ScreenRow = [span(formatRate(rates.at(-1) ?? 0)), dim(' commands/s')];
  const graph = span(` ${sparkline(rates, SPARK_WIDTH, Math.max(...rates), look)}`);
  const programs: ScreenRow = [dim('   '), span(pluralize(clients, 'client'))];
  return [
    [...speed, graph, ...programs],
    [...speed, graph],
    speed,
    [span(formatRate(rates.at(-1) ?? 0)), dim('/s')],
  ].map((row) => [...row, dim(' ')]);
}

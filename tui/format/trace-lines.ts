/** Renders a trace as text: a summary line, then a timeline bar with annotations for the client and each node. */
import type { TraceReport, TraceSpan } from '../../protocol/client/types.js';
import { TRACE_CLIENT } from '../../protocol/schema/latency-breakdown.js';
import { fitToWidth } from '../terminal/cells.js';

const BAR_WIDTH = 28;
const SPAN_SYMBOLS: Readonly<Record<TraceSpan['what'], string>> = {
  way: '-',
  disk: '#',
  work: '=',
  line: '.',
  leader: '.',
  refused: '-',
  member: '=',
};

export function formatTrace({ text, spans }: TraceReport): string[] {
  const end_us = Math.max(1, ...spans.map(({ at_us, us }) => at_us + us));
  const participants = new Set(spans.map(participantOf));
  const width = Math.max(0, ...[...participants].map((participant) => participant.length));
  const rows = [...participants].map((participant) => {
    const ownSpans = spans.filter((span) => participantOf(span) === participant);
    return `${fitToWidth(participant, width, 'left')} |${drawBar(ownSpans, end_us)}| ${annotateTimeline(participant, ownSpans, spans).join(', ')}`.trimEnd();
  });
  return [text, ...rows];
}

/** Returns the client or node on whose timeline a span is drawn. Network time is drawn on the remote node's. */
function participantOf({ what, where, who }: TraceSpan): string {
  return what === 'way' ? (who ?? where) : where;
}

/** Draws one timeline bar. If several spans fall on the same character, the longest span is shown. */
function drawBar(spans: readonly TraceSpan[], end_us: number): string {
  const cells = new Array<string>(BAR_WIDTH).fill(' ');
  for (const { what, at_us, us } of [...spans].sort((a, b) => a.us - b.us)) {
    const first = Math.min(BAR_WIDTH - 1, Math.floor((at_us / end_us) * BAR_WIDTH));
    const end = Math.max(first + 1, Math.round(((at_us + us) / end_us) * BAR_WIDTH));
    cells.fill(SPAN_SYMBOLS[what], first, end);
  }
  return cells.join('');
}

/** Returns the annotations of one row, each with its time in ms since the start of the call. */
function annotateTimeline(
  participant: string,
  ownSpans: readonly TraceSpan[],
  allSpans: readonly TraceSpan[],
): string[] {
  const notes: [us: number, text: string][] = [];
  const clientHops = ownSpans.filter(({ what, where }) => what === 'way' && where === TRACE_CLIENT);
  const replication = allSpans.find(
    ({ what, where, who }) => what === 'way' && where === participant && who !== participant,
  );
  const [request] = clientHops;
  const response = clientHops.at(-1);
  if (request !== undefined) notes.push([endOf(request), 'received']);
  if (request !== undefined && replication !== undefined) notes.push([replication.at_us, 'sent to followers']);
  for (const span of ownSpans) {
    const { what, who, waited } = span;
    if (what === 'disk') notes.push([endOf(span), waited ? 'synced (quorum reached)' : 'synced']);
    if (what === 'refused') notes.push([endOf(span), who ?? 'rejected']);
    if (what === 'leader') notes.push([endOf(span), 'leader found']);
    if (what === 'line') notes.push([endOf(span), who ?? 'wait ended']);
  }
  if (response !== undefined && response !== request) notes.push([response.at_us, 'responded']);
  return notes.sort(([a], [b]) => a - b).map(([us, text]) => `${formatAsMs(us)} ${text}`);
}

function endOf({ at_us, us }: TraceSpan): number {
  return at_us + us;
}

function formatAsMs(us: number): string {
  return (us / 1000).toFixed(us < 10_000 ? 1 : 0);
}

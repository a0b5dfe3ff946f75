/** Draws a trace: its sentence, and below it a bar for each node, with what happened there and when. */
import type { TraceReport, TraceSpan } from '../../protocol/client/types.js';
import { TRACE_CLIENT } from '../../protocol/waits.js';
import { fitTo } from '../terminal/cells.js';

/** Cells of a bar. */
const BAR_WIDTH = 28;
/** What fills a bar, in signs that every terminal has. */
const SIGNS: Readonly<Record<TraceSpan['what'], string>> = {
  way: '-',
  disk: '#',
  work: '=',
  line: '.',
  leader: '.',
  refused: '-',
  member: '=',
};

/** The lines of a trace. */
export function traceLines({ text, spans }: TraceReport): string[] {
  const end_us = Math.max(1, ...spans.map(({ at_us, us }) => at_us + us));
  const places = new Set(spans.map(placeOf));
  const width = Math.max(0, ...[...places].map((place) => place.length));
  const rows = [...places].map((place) => {
    const own = spans.filter((span) => placeOf(span) === place);
    return `${fitTo(place, width, 'left')} |${barOf(own, end_us)}| ${notesOf(place, own, spans).join(', ')}`.trimEnd();
  });
  return [text, ...rows];
}

/** Whose bar shows a span. A way belongs to the node that it leads to, so its bar begins when something was sent there. */
function placeOf({ what, where, who }: TraceSpan): string {
  return what === 'way' ? (who ?? where) : where;
}

/** The longest span wins a cell that several share. */
function barOf(spans: readonly TraceSpan[], end_us: number): string {
  const cells = new Array<string>(BAR_WIDTH).fill(' ');
  for (const { what, at_us, us } of [...spans].sort((a, b) => a.us - b.us)) {
    const first = Math.min(BAR_WIDTH - 1, Math.floor((at_us / end_us) * BAR_WIDTH));
    const behind = Math.max(first + 1, Math.round(((at_us + us) / end_us) * BAR_WIDTH));
    cells.fill(SIGNS[what], first, behind);
  }
  return cells.join('');
}

/** What happened at a place, each with the time since the call, ms. */
function notesOf(place: string, own: readonly TraceSpan[], all: readonly TraceSpan[]): string[] {
  const notes: [us: number, text: string][] = [];
  const asked = own.filter(({ what, where }) => what === 'way' && where === TRACE_CLIENT);
  const sent = all.find(({ what, where, who }) => what === 'way' && where === place && who !== place);
  const [there] = asked;
  const back = asked.at(-1);
  if (there !== undefined) notes.push([endOf(there), 'received']);
  if (there !== undefined && sent !== undefined) notes.push([sent.at_us, 'sent to followers']);
  for (const span of own) {
    const { what, who, waited } = span;
    if (what === 'disk') notes.push([endOf(span), waited ? 'synced (quorum reached)' : 'synced']);
    if (what === 'refused') notes.push([endOf(span), who ?? 'rejected']);
    if (what === 'leader') notes.push([endOf(span), 'leader found']);
    if (what === 'line') notes.push([endOf(span), who ?? 'wait ended']);
  }
  if (back !== undefined && back !== there) notes.push([back.at_us, 'responded']);
  return notes.sort(([a], [b]) => a - b).map(([us, text]) => `${msOf(us)} ${text}`);
}

function endOf({ at_us, us }: TraceSpan): number {
  return at_us + us;
}

function msOf(us: number): string {
  return (us / 1000).toFixed(us < 10_000 ? 1 : 0);
}

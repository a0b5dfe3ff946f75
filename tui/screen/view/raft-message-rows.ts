/** Draws the Raft panel's election timers, its row of heartbeats, and its messages. */
import { RAFT_MESSAGE_LIMITS } from '../../../protocol/schema/raft-messages.js';
import { formatCount, formatTimeWithMs } from '../../format/format.js';
import { REFUSAL_TEXTS } from '../../health/election-text.js';
import type { NodeLog } from '../state/raft-logs.js';
import {
  findLastMessage,
  type GapCause,
  type NodeMessage,
  type ReplicaSample,
  selectTimeline,
  type TimelineItem,
} from '../state/raft-messages.js';
import { formatEntries } from '../state/raft-story.js';
import type { ScreenState } from '../state/screen-state.js';
import { isLive } from '../state/selectors.js';
import { dim, fitRow, rowWidth, type ScreenRow, span, type TextSpan } from './row.js';
import type { Theme } from './theme.js';

/** After this long without a report, a timer has probably been reset, so its value is unknown. */
const SAMPLE_AGE_MS_MAX = 700;
const LATE_HEARTBEAT_INTERVALS = 5;
const TIMER_LABEL = 'election timeout ';
const BAR_WIDTHS = { min: 4, max: 16 };
const KIND_WIDTH = 'pre-vote reply'.length;

const GAP_TEXTS: Readonly<Record<GapCause, string>> = {
  start: 'not recorded before this',
  restart: 'not recorded until here (restart or closed panel)',
  overflow: 'messages dropped from a full buffer',
  omitting: `appends omitted while over ${RAFT_MESSAGE_LIMITS.appends_per_second_max} a second`,
  unreachable: 'no report after this',
  unsupported: 'release too old to record messages',
  // Release 0.10.0 refuses an unknown request of any user who is not an administrator.
  forbidden: 'refused: needs `monitor` and release 0.11.0',
};

/** Returns a running node's last report. In a rewind, a message can be newer, and then supplies the timer. */
function currentSample(state: ScreenState, id: string): ReplicaSample | undefined {
  const { raftMessages, nodes, now } = state;
  const [sample, node] = [raftMessages.samples[id], nodes[id]];
  if (!sample || !node || !isLive(state, node) || now - sample.timer.at > SAMPLE_AGE_MS_MAX) return undefined;
  const message = findLastMessage(raftMessages, id, now);
  return message && message.at > sample.timer.at ? { ...sample, timer: message } : sample;
}

const formatSeconds = (ms: number) => `${(Math.max(0, ms) / 1000).toFixed(1)}s`;

/** A full bar is the longest timeout, which is twice `election_ms`. */
export function timerRows(state: ScreenState, logs: readonly NodeLog[], width: number, theme: Theme): ScreenRow[] {
  const idWidth = Math.max(...logs.map(({ node }) => node.id.length));
  const longest_ms =
    2 * Math.max(0, ...Object.values(state.raftMessages.samples).map((each) => each?.election_ms ?? 0));
  const textWidth = idWidth + `  ${formatSeconds(longest_ms)}  `.length;
  const freeWidth = width - TIMER_LABEL.length;
  const barWidth = Math.min(BAR_WIDTHS.max, Math.max(BAR_WIDTHS.min, Math.floor(freeWidth / logs.length) - textWidth));
  const describe = (id: string): ScreenRow => {
    const sample = currentSample(state, id);
    if (sample === undefined) return [dim('unknown')];
    const { at, role, timeout_ms } = sample.timer;
    if (timeout_ms === null) return [dim(role === 'leader' ? 'leads' : 'no vote')];
    const left_ms = Math.max(0, timeout_ms - Math.max(0, state.now - at));
    const filled = Math.min(barWidth, Math.ceil((barWidth * left_ms) / (2 * sample.election_ms)));
    return [
      span(theme.glyphs.bar.repeat(filled), { tone: left_ms < sample.election_ms / 2 ? 'warn' : 'good' }),
      dim(theme.glyphs.barRest.repeat(barWidth - filled)),
      span(` ${formatSeconds(left_ms)}`),
    ];
  };
  const cellWidth = barWidth + textWidth;
  const cells = logs.map(({ node: { id } }) =>
    fitRow([span(`${id} `, { bold: true }), ...describe(id)], cellWidth, theme),
  );
  const perRow = Math.max(1, Math.floor(freeWidth / cellWidth));
  return Array.from({ length: Math.ceil(cells.length / perRow) }, (_, row) => [
    dim(row === 0 ? TIMER_LABEL : ' '.repeat(TIMER_LABEL.length)),
    ...cells.slice(row * perRow, (row + 1) * perRow).flat(),
  ]);
}

/** Returns the row of heartbeats, and then the messages and gaps up to the displayed time, newest first. */
export function messageRows(state: ScreenState, logs: readonly NodeLog[], theme: Theme): ScreenRow[] {
  const items = selectTimeline(state.raftMessages)
    .filter(({ at }) => state.past === null || at <= state.now)
    .reverse();
  const table = items.map((item) => messageCells(state, item, theme));
  const widths = [0, 0, KIND_WIDTH, 0].map((min, column) =>
    Math.max(min, ...table.map((cells) => rowWidth(cells[column] ?? []))),
  );
  const rows: ScreenRow[] = [heartbeatRow(state, logs, theme)];
  let gapNodes = new Set<string>();
  for (const [index, { record }] of items.entries()) {
    const next = items[index + 1]?.record;
    if (record.event !== 'gap') {
      const pad = (cell: ScreenRow, column: number) =>
        column < widths.length ? fitRow(cell, (widths[column] ?? 0) + 1, theme) : cell;
      rows.push((table[index] ?? []).flatMap(pad));
      continue;
    }
    gapNodes.add(record.node);
    if (next?.event === 'gap' && next.cause === record.cause) continue;
    rows.push(gapRow(`${[...gapNodes].sort().join(' ')}: ${GAP_TEXTS[record.cause]}`, theme));
    gapNodes = new Set();
  }
  const oldest = items.at(-1)?.record;
  return oldest?.event === 'gap' && oldest.cause === 'start' ? rows : [...rows, gapRow('no earlier messages', theme)];
}

function gapRow(text: string, { glyphs }: Theme): ScreenRow {
  return [span(`${glyphs.barRest.repeat(2)} gap ${glyphs.barRest} `, { tone: 'warn' }), dim(text)];
}

/** Lists the heartbeats that the followers have accepted from the newest leader, and the followers that miss them. */
function heartbeatRow(state: ScreenState, logs: readonly NodeLog[], theme: Theme): ScreenRow {
  const samples = logs.flatMap(({ node: { id } }) => {
    const sample = currentSample(state, id);
    return sample === undefined ? [] : [{ id, ...sample }];
  });
  if (samples.length === 0) return gapRow('no node reports messages at this time', theme);
  const followers = samples.flatMap(({ id, heartbeat, timer, election_ms, heartbeat_ms }) => {
    if (heartbeat === null || timer.role === 'leader') return [];
    const late_ms = Math.min(election_ms / 2, LATE_HEARTBEAT_INTERVALS * heartbeat_ms);
    return { id, ...heartbeat, isLate: timer.at - heartbeat.at > late_ms || timer.ownTerm > heartbeat.term };
  });
  const [newest] = followers.filter(({ isLate }) => !isLate).sort((a, b) => b.term - a.term);
  const served = followers.filter(({ term, isLate }) => term === newest?.term && !isLate);
  const count = served.reduce((sum, follower) => sum + follower.count, 0);
  const late = followers
    .filter(({ isLate }) => isLate)
    .map(({ id, at }) => span(`${id}: none for ${formatSeconds(state.now - at)}  `, { tone: 'warn' }));
  if (newest === undefined) return [dim('heartbeats  '), ...(late.length > 0 ? late : [dim('none received')])];
  return [
    dim('heartbeats  '),
    span(`${newest.from} ${theme.glyphs.arrow} ${served.map(({ id }) => id).join(' ')}  `),
    ...termSpans(newest.term),
    dim(`  ${formatCount(count)} received  `),
    ...late,
  ];
}

function termSpans(term: number): ScreenRow {
  return term === 0 ? [] : [dim('term '), span(formatCount(term), { term, bold: true })];
}

/** Returns the time as seconds of the minute, the route, the kind, the term and the outcome. None for a gap. */
function messageCells(
  state: ScreenState,
  { record, at, isUnordered, reason }: TimelineItem,
  { glyphs }: Theme,
): ScreenRow[] {
  if (record.event === 'gap') return [];
  const { event, node, peer, kind, term } = record;
  const time = formatTimeWithMs(at + state.raftMessages.wallOffset_ms).slice(-'00.000'.length);
  const isCurrent = state.past !== null && at === state.now;
  return [
    [span(`${isUnordered ? '~' : ' '}${time}`, isCurrent ? { inverse: true } : { dim: true })],
    [span((event === 'received' ? [peer, node] : [node, peer]).join(` ${glyphs.arrow} `), { bold: isCurrent })],
    [span(kind, { bold: isCurrent })],
    termSpans(term),
    [describeOutcome(record, reason)],
  ];
}

function describeOutcome(message: NodeMessage, reason: TimelineItem['reason']): TextSpan {
  const { event, kind, answer, index, formerRole } = message;
  const refusal = message.refusal ?? (formerRole === undefined ? reason : undefined);
  if (event === 'unsent') return span('not sent: no connection', { tone: 'warn' });
  if (event === 'sent') return dim('sent, arrival unknown');
  if (refusal === 'ignored') return span(`ignored${describeIgnoring(message)}`, { tone: 'warn' });
  if (refusal === 'log' && kind.startsWith('append'))
    return span(`refused: no match at ${formatCount(index)}`, { tone: 'warn' });
  if (refusal !== undefined) return span(`refused: ${REFUSAL_TEXTS[refusal]}`, { tone: 'warn' });
  const effect = describeEffect(message);
  const text = `${describeContent(message)}${effect && `, ${effect}`}`;
  return span(text, answer === 'no' ? { tone: 'warn' } : { tone: effect === '' ? 'plain' : 'good' });
}

function describeIgnoring({ kind, role }: NodeMessage): string {
  return kind === 'pre-vote' && role === 'candidate' ? ': is campaigning' : '';
}

function describeContent({ kind, index, count, answer }: NodeMessage): string {
  if (kind === 'append')
    return count === 0 ? `matches at ${formatCount(index)}` : formatEntries(index + 1, index + count);
  if (kind === 'snapshot') return `offered up to ${formatCount(index)}`;
  if (answer === 'no') return 'refused';
  if (kind === 'append reply') return `has up to ${formatCount(index)}`;
  if (answer === 'installed') return answer;
  return kind.includes('vote') ? 'granted' : 'accepted';
}

/** Describes what the message did to its receiver. */
function describeEffect({ kind, node, peer, role, formerRole, commit }: NodeMessage): string {
  if (formerRole === undefined)
    return kind === 'append reply' && commit !== undefined ? `commit ${formatCount(commit)}` : '';
  if (role === 'leader') return `${node} is leader`;
  if (role === 'candidate') return `${node} is candidate`;
  if (formerRole === 'leader') return `${node} steps down`;
  return kind.includes('vote') || kind.endsWith('reply') ? `${node} is ${role}` : `follows ${peer}`;
}

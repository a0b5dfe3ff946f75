/** Compares what the TUI displays with the simulator's truth. */
import { isDeepStrictEqual } from 'node:util';
import { summarizeHealth } from '../../../tui/screen/state/health-summary.js';
import type { ScreenState } from '../../../tui/screen/state/screen-state.js';
import { CACHE_PANEL } from '../../../tui/screen/view/cache-panel.js';
import { NodeCard } from '../../../tui/screen/view/NodeCard.js';
import { describeNode } from '../../../tui/screen/view/node-display.js';
import { rowText, type ScreenRow } from '../../../tui/screen/view/row.js';
import { createTheme } from '../../../tui/screen/view/theme.js';
import {
  CACHED_KEYS,
  findSides,
  hasConnectedMajority,
  lostGroups,
  type NodeTruth,
  type Truth,
} from './ground-truth.js';
import { type EventHistory, outageClaims } from './history-claims.js';
import { panelClaims } from './panel-claims.js';
import type { CommandResults } from './simulated-screen.js';
import { workloadClaims } from './workload-claims.js';

const theme = createTheme({ ascii: true, colour: false });
/** Wide enough for the longest variant of every text. */
const WIDTH = 200;

export interface SettledStep extends Truth {
  readonly state: ScreenState;
  readonly results: CommandResults;
  readonly isLocal: boolean;
  /** The simulated time of the step's fault or repair. */
  readonly startedAt: number;
  /** The truth before the first fault and after each earlier step. */
  readonly history: readonly Truth[];
  /** Returns a lock's fencing token, or undefined if no running node has applied its grant. */
  tokenOf(lock: string): number | undefined;
}

export type Claim = readonly [subject: string, displayed: unknown, actual: unknown];

export function findFalseClaims(step: SettledStep, frame: string, events: EventHistory): string[] {
  return [
    ...step.groups.map(
      (group): Claim => [`${group.id} commits`, group.leader !== null, hasConnectedMajority(step, group)],
    ),
    ...headerClaims(step),
    ...sideClaims(step, frame),
    ...step.nodes.flatMap((node) => [...cardClaims(step, node), ...nodeRowClaims(step, node)]),
    ...eventClaims(step),
    ...events.takeClaims(step),
    ...outageClaims(step),
    ...panelClaims(step),
    ...healthClaims(step),
    ...cacheClaims(step),
    ...workloadClaims(step),
  ]
    .filter(([, displayed, actual]) => !isDeepStrictEqual(displayed, actual))
    .map(([subject, displayed, actual]) => `  ${subject}: ${JSON.stringify(displayed)}, not ${JSON.stringify(actual)}`);
}

const idsOf = (items: readonly { readonly id: string }[]) => items.map(({ id }) => id);
const namesIn = (text = ''): string[] => text.match(/\b(?:c|[ns]\d)\b/g) ?? [];
const textOf = (rows: readonly ScreenRow[]) => rows.map((row) => rowText(row, theme)).join('\n');
const groupsLedBy = ({ groups }: Truth, id: string) => idsOf(groups.filter(({ leader }) => leader === id));
const isRunning = ({ nodes }: Truth, id: string) => nodes.some((node) => node.id === id && node.process === 'running');
const peersOf = ({ nodes }: Truth, id: string) => nodes.find((node) => node.id === id)?.peers ?? [];
const eventsOf = ({ state, startedAt }: SettledStep) =>
  state.feed.flatMap(({ at, text }) => (at < startedAt ? [] : text));
const isIntact = ({ nodes }: Truth) => nodes.every(({ peers }) => peers.length === nodes.length - 1);

function* headerClaims(step: SettledStep): Generator<Claim> {
  const { label, level, texts } = summarizeHealth(step.state);
  const [text] = texts;
  const header = `header "${label}${text}"`;
  const lost = lostGroups(step).length;
  yield [header, label, lost === 0 ? 'AVAILABLE' : lost < step.groups.length ? 'PARTLY UNAVAILABLE' : 'UNAVAILABLE'];
  yield [`${header}, all is well`, level === 'good', isIntact(step)];
  const isCritical = (id: string) => step.groups.some((group) => !hasConnectedMajority(step, group, id));
  for (const id of namesIn(/losing (.*?) stops/.exec(text)?.[1]))
    yield [`${header}, needs ${id}`, true, isCritical(id)];
  if (text.includes('one more failure')) yield [`${header}, at risk`, true, idsOf(step.nodes).some(isCritical)];
}

function* sideClaims(step: SettledStep, frame: string): Generator<Claim> {
  const sides = findSides(step);
  const displayed = [...frame.matchAll(/^ side (.*)/gm)].map(([, row]) => namesIn(row).sort().join(' '));
  const actual = sides.map((side) => [...side, ...side.flatMap((id) => groupsLedBy(step, id))].sort().join(' '));
  yield ['sides and their groups', displayed.sort(), sides.length > 1 ? actual.sort() : []];
  const cuts = sides.flatMap((side) =>
    side.flatMap((a) => side.flatMap((b) => (a < b && !peersOf(step, a).includes(b) ? `${a}/${b}` : []))),
  );
  const cutRow = /^ the links? .*/m.exec(frame)?.[0] ?? '';
  yield ['cut links', cutRow.match(/n\d\/n\d/g) ?? [], cutRow.includes('more') ? cuts.slice(0, 2) : cuts];
  const outcome = /^ (?:most )?commands (?:work|fail.*)/m.exec(frame)?.[0];
  if (sides.length > 1 || cuts.length > 0) yield ['groups that fail', outcome && namesIn(outcome), lostGroups(step)];
  const split = sides.length > 1 ? sides.map((side) => side.join(' ')).join(' | ') : undefined;
  for (const text of [...step.results.problems, ...eventsOf(step), summarizeHealth(step.state).texts[0]]) {
    const named = /(?:n\d )+\|(?: n\d| \|)+/.exec(text)?.[0];
    if (named !== undefined) yield [`sides in "${text}"`, named, split];
  }
}

function* cardClaims(step: SettledStep, { id, process, peers, hasLease, lines }: NodeTruth): Generator<Claim> {
  const { state, isLocal, history } = step;
  const view = state.nodes[id];
  if (view === undefined) throw new Error(`${id} has no card`);
  const node = describeNode(state, view, theme);
  const text = textOf(NodeCard({ node, peakRate: 1, width: WIDTH, isNarrow: false, theme }).props.rows);
  const card = `card "${text.replace(/[-+|.\s]{2,}/g, ' ').trim()}"`;
  const isUp = process === 'running';
  const led = groupsLedBy(step, id);
  yield [`${card}, absent`, /NO RESPONSE|DOWN|KILLED|PAUSED/.test(text), !isUp];
  if (node.isStale === isUp) return;
  if (isLocal && !isUp) yield [`${card}, process`, node.label, process.toUpperCase()];
  yield [`${card}, leader of ${state.view.focus}`, text.includes('LEADER'), led.includes(state.view.focus)];
  yield [`${card}, leads`, namesIn(/leads (.*)/.exec(text)?.[1]).sort(), led];
  if (text.includes('ISOLATED')) yield [`${card}, peers`, [], peers];
  else if (isUp && lostGroups(step).length === 0) yield [`${card}, has peers`, true, peers.length > 0];
  if (text.includes('quorum lost')) yield [`${card}, quorum lost`, true, lostGroups(step).length > 0];
  yield [`${card}, election in progress`, text.includes('electing'), false];
  const lastRunning = history.findLast((truth) => isRunning(truth, id)) ?? step;
  if (text.includes('no failover')) yield [`${card}, lost leaderships`, [], groupsLedBy(lastRunning, id)];
  const counts = ['M', 'E', 'S'].map((kind) => kind + Object.values(lines).filter((line) => line === kind).length);
  const cache = /M\d+ E\d+ S\d+|no lease/.exec(text)?.[0] ?? '';
  yield [`${card}, cache`, cache, hasLease ? counts.join(' ') : isUp ? 'no lease' : ''];
}

function* nodeRowClaims(step: SettledStep, { id, process, peers }: NodeTruth): Generator<Claim> {
  const row = step.results.nodes.find((other) => other.id === id);
  const absence = step.isLocal && process === 'paused' ? 'paused' : 'down';
  yield [`nodes ${id}, state`, row?.state, process === 'running' ? 'up' : absence];
  if (process !== 'running') return;
  const led = groupsLedBy(step, id);
  yield [`nodes ${id}, leader`, row?.role === 'leader', led.includes(step.state.view.focus)];
  yield [`nodes ${id}, leads`, row?.leads, led.length];
  yield [
    `nodes ${id}, missing`,
    row?.missing,
    idsOf(step.nodes).filter((peer) => peer !== id && !peers.includes(peer)),
  ];
}

/** Checks the events of this step, in the wording that they have once it has settled. */
function* eventClaims(step: SettledStep): Generator<Claim> {
  const previous = step.history.at(-1) ?? step;
  const texts = eventsOf(step);
  const lastPartition = texts.findLast((text) => text.includes('have no quorum'));
  for (const text of texts) {
    const event = `event "${text}"`;
    const [id = ''] = namesIn(text);
    if (/^n\d (is unresponsive|is unreachable|was killed|was paused)/.test(text))
      yield [`${event}, absent`, true, !isRunning(step, id)];
    if (/^n\d is isolated/.test(text)) yield [`${event}, peers`, [], peersOf(step, id)];
    if (/^n\d is back/.test(text)) yield [`${event}, running`, true, isRunning(step, id)];
    const lost = /(\d+) of \d+ groups ha(?:ve|s) no quorum/.exec(text);
    if (lost !== null && text === lastPartition)
      yield [`${event}, lost groups`, Number(lost[1]), lostGroups(step).length];
    const taken = /took over its (\d+ )?group/.exec(text);
    if (taken !== null) yield [`${event}, led groups`, Number(taken[1] ?? 1), groupsLedBy(previous, id).length];
    yield [`${event}, election in progress`, text.includes('Electing'), false];
  }
  for (const { id } of step.nodes)
    if (isRunning(previous, id) && !isRunning(step, id) && peersOf(previous, id).length > 0)
      yield [`events, absence of ${id}`, texts.some((text) => text.startsWith(id)), true];
}

function* healthClaims(step: SettledStep): Generator<Claim> {
  const { problems, groups } = step.results;
  const matching = (pattern: RegExp) => problems.flatMap((problem) => pattern.exec(problem)?.[1] ?? []).join(' ');
  yield ['health, healthy', problems.length === 0, isIntact(step)];
  if (problems.length > 0)
    yield [`header, good despite "${problems[0]}"`, summarizeHealth(step.state).level === 'good', false];
  const absent = idsOf(step.nodes).filter((id) => !isRunning(step, id));
  yield ['health, absent nodes', namesIn(matching(/^(n\d) is (?:down|paused)/)), absent];
  const lost = matching(/^(.*?): no (?:majority|reachable node)/);
  // Only a list of all five groups is abbreviated.
  const listed = lost.includes('more') ? idsOf(step.groups) : namesIn(lost).sort();
  yield ['health, groups without a majority', listed, lostGroups(step)];
  yield ['groups, leaders', groups.map(({ leader }) => leader), step.groups.map(({ leader }) => leader)];
}

function* cacheClaims({ state, results, nodes }: SettledStep): Generator<Claim> {
  const panel = textOf(CACHE_PANEL.renderTable(state, { width: WIDTH, offset: 0, rows: 20 }, theme)).split('\n');
  const validCopies = (stateOf: (node: NodeTruth) => string | undefined) =>
    nodes.flatMap((node) => (/^[MES]$/.test(stateOf(node) ?? '') ? `${node.id}:${stateOf(node)}` : []));
  for (const key of CACHED_KEYS) {
    const actual = validCopies(({ hasLease, lines }) => (hasLease ? lines[key] : undefined));
    const row = panel.find((text) => text.startsWith(key));
    yield [`cache panel, ${key}`, validCopies(({ id }) => row?.[panel[0]?.indexOf(id) ?? 0]), actual];
    yield [
      `lines, ${key}`,
      validCopies(({ id }) => results.lines.find((line) => line.key === key)?.states[id]),
      actual,
    ];
  }
}

/** The state of the whole cluster in one sentence, and what to type to mend it. Pure. */

import type { GroupState } from '../../protocol/node-state.js';
import { ownValue } from '../../protocol/records.js';
import { formatList, formatNames } from '../names.js';
import { groupsOf, isCutOff } from './groups.js';
import { isStopped } from './integrity.js';
import { namesIn, riskIn, type Safety, safetyOf, spare } from './safety.js';
import { absenceOf, counts, faultsOf, isLive, nodesInOrder } from './selectors.js';
import { vouchesFor } from './standing.js';
import type { NodeView, ScreenState } from './state.js';

/** What is said of the cluster. */
export interface Verdict {
  readonly level: 'unknown' | 'good' | 'warn' | 'bad';
  /** One word or two: `AVAILABLE`, `NO RESPONSE`. */
  readonly word: string;
  /** What follows it, with its comma or colon: in full, and then in fewer and fewer words. */
  readonly texts: readonly [string, ...string[]];
  /** What mends it, as it can be typed; '' where nothing does, or nothing has to. */
  readonly command: string;
}

/** The worst that holds. */
export function verdictOf(state: ScreenState): Verdict {
  const nodes = nodesInOrder(state);
  const safety = safetyOf(state);
  const missing = nodes.filter((node) => !isThere(state, node));
  if (nodes.length > 0 && nodes.every(({ link }) => link === 'down')) return silence(state, nodes);
  if (safety.level === 'unknown') return { ...CONNECTING, word: nodes.some(isStarting) ? 'STARTING' : 'CONNECTING' };
  if (safety.level === 'lost') return stopped(state, safety, missing);
  const integrity = integrityVerdict(state);
  if (integrity !== undefined) return integrity;
  const leaderless = groupsOf(state).filter(({ id, leader }) => leader === '' && !isHandedOver(state, id)).length;
  if (leaderless > 0) return electing(state, leaderless);
  return working(state, safety, missing);
}

const CONNECTING = { level: 'unknown', texts: [''], command: '' } as const;

const isStarting = ({ process }: NodeView) => process?.state === 'starting';

/** True for a node that does its part, or is about to for the first time. */
function isThere(state: ScreenState, node: NodeView): boolean {
  const absence = absenceOf(state, node);
  // This client's own connection does not affect the cluster.
  if ((absence === 'down' || absence === 'connecting') && isVouchedFor(state, node.id)) return true;
  return (absence === null && !isCutOff(state, node)) || (absence === 'connecting' && node.heard === null);
}

function isVouchedFor(state: ScreenState, id: string): boolean {
  return nodesInOrder(state).some((node) => isLive(state, node) && vouchesFor(node.told, node.groups, id));
}

/** No node can be reached from here. */
function silence(state: ScreenState, nodes: readonly NodeView[]): Verdict {
  const reason = nodes.find((node) => node.reason !== '')?.reason ?? '';
  const texts = [` from any node${reason === '' ? '' : `: ${reason}`}`, ' from any node', ''] as const;
  return { level: 'bad', word: 'NO RESPONSE', texts, command: mendOfAll(state, nodes) };
}

function stopped(state: ScreenState, safety: Safety, missing: readonly NodeView[]): Verdict {
  const isAll = safety.groups.length === groupsOf(state).length;
  const without = missing.length === 0 ? ' without a quorum' : ` without ${namesOf(missing)}`;
  return {
    level: 'bad',
    word: isAll ? 'UNAVAILABLE' : 'PARTLY UNAVAILABLE',
    texts: [isAll ? without : `${without}: ${namesIn(state, safety)}`, without, ''],
    command: mendOfAll(state, missing),
  };
}

/** The verdict while a software fault has stopped a replica or made replicas differ; otherwise undefined. */
function integrityVerdict(state: ScreenState): Verdict | undefined {
  const live = nodesInOrder(state).filter((node) => isLive(state, node));
  const hasFault = ({ stopped, differs }: GroupState) => stopped !== undefined || differs !== undefined;
  const faulty = new Set(
    live.flatMap(({ groups }) => Object.entries(groups).flatMap(([id, one]) => (hasFault(one) ? [id] : []))),
  );
  if (faulty.size === 0) return undefined;
  const replicasOf = (group: string) =>
    live.flatMap(({ id, groups }) => (groups[group] === undefined ? [] : [{ id, state: groups[group] }]));
  const stopped = [...faulty].filter((group) => isStopped(replicasOf(group)));
  if (stopped.length > 0) {
    const texts = [`: a bug has stopped ${formatNames(stopped)}`, ' due to a bug', ''] as const;
    return { level: 'bad', word: 'PARTLY UNAVAILABLE', texts, command: 'health' };
  }
  const texts = [`, but a replica of ${formatNames([...faulty])} is faulty`, ', with a faulty replica', ''] as const;
  return { level: 'warn', word: 'AVAILABLE', texts, command: 'health' };
}

/** Leaders hand groups to each other so that each has its share: between two of them is a moment that nobody notices, ms. */
const HANDOVER_MS = 1000;

/** True while a group has no leader for a moment, though the last one is there. */
function isHandedOver(state: ScreenState, group: string): boolean {
  const last = ownValue(state.nodes, state.leaders[group] ?? '');
  if (last === undefined || !isThere(state, last)) return false;
  return Object.values(state.nodes).every(
    ({ groups }) => state.now - (groups[group]?.alone ?? state.now) < HANDOVER_MS,
  );
}

/** A moment after a leader went, or at the start. */
function electing(state: ScreenState, leaderless: number): Verdict {
  const total = groupsOf(state).length;
  const isNew = Object.keys(state.leaders).length === 0;
  if (isNew) return { level: 'warn', word: 'STARTING', texts: [': electing leaders', ''], command: '' };
  const texts = [` new leaders for ${leaderless} of ${total} groups`, ' new leaders', ''] as const;
  return { level: 'warn', word: 'ELECTING', texts, command: '' };
}

function working(state: ScreenState, safety: Safety, missing: readonly NodeView[]): Verdict {
  const nodes = nodesInOrder(state);
  const faulty = nodes.filter((node) => faultsOf(state, node).length > 0);
  const works = { level: 'warn', word: 'AVAILABLE', command: mendOfAll(state, [...missing, ...faulty]) } as const;
  if (safety.level === 'edge') return { ...works, texts: edgeTexts(state, safety, missing, works.command !== '') };
  const full = nodes.filter((node) => isLive(state, node) && (node.told.space ?? 'ok') !== 'ok');
  const odd = [
    ...(missing.length > 0 ? [`${namesOf(missing)} ${missing.length === 1 ? 'is' : 'are'} missing`] : []),
    ...(full.length > 0 ? [`the disk of ${namesOf(full)} is ${isFull(full) ? 'full' : 'nearly full'}`] : []),
    ...(faulty.length > 0 ? [`faults are injected on ${namesOf(faulty)}`] : []),
    ...certificateText(nodes.filter((node) => isLive(state, node))),
  ].join(', ');
  if (odd !== '') return { ...works, texts: [`, but ${odd}`, faulty.length > 0 ? ', with faults' : '', ''] };
  return { level: 'good', word: 'AVAILABLE', texts: [`, ${spare(safety)} can fail`, ''], command: '' };
}

/** The certificate that ends first, of those that end soon. */
function certificateText(nodes: readonly NodeView[]): string[] {
  const soon = nodes.flatMap(({ id, told }) =>
    told.certificate_ends == null ? [] : [{ id, ends: told.certificate_ends }],
  );
  const [first] = soon.sort((a, b) => a.ends - b.ends);
  if (first === undefined) return [];
  return [`the certificate of ${first.id} expires on ${new Date(first.ends).toISOString().slice(0, 10)}`];
}

/** What one more failure would stop; and until when, where nothing that can be typed here mends it. */
function edgeTexts(
  state: ScreenState,
  safety: Safety,
  missing: readonly NodeView[],
  canMend: boolean,
): Verdict['texts'] {
  const repairing = nodesInOrder(state).filter((node) => isLive(state, node) && node.told.repair != null);
  const isAll = isAllAtRisk(state, safety);
  const risk = isAll ? 'one more failure stops it' : riskIn(state, safety, true);
  const away =
    canMend || missing.length === 0 ? '' : ` while ${namesOf(missing)} ${missing.length === 1 ? 'is' : 'are'} missing`;
  const until = missing.length > 0 || repairing.length === 0 ? '' : ` until ${namesOf(repairing)} has resynced`;
  return [`, but ${risk}${away}${until}`, `, but ${risk}`, isAll ? ', at risk' : ', partly at risk', ''];
}

const isFull = (nodes: readonly NodeView[]) => nodes.some(({ told }) => told.space === 'full');
const namesOf = (nodes: readonly NodeView[]) => formatList(nodes.map(({ id }) => id));

/** True when any node that fails stops everything: nobody has to know which. */
function isAllAtRisk(state: ScreenState, { groups }: Safety): boolean {
  const there = nodesInOrder(state).filter((node) => counts(state, node.id) && !isCutOff(state, node));
  const isFragile = ({ critical }: (typeof groups)[number]) => there.every(({ id }) => critical.includes(id));
  return groups.length === groupsOf(state).length && groups.every(isFragile);
}

/** One command at a time: the first that helps. */
function mendOfAll(state: ScreenState, nodes: readonly NodeView[]): string {
  return nodes.map((node) => mendOf(state, node)).find((command) => command !== '') ?? '';
}

/** `start n1`, `resume n1`, `heal`; '' where nothing that can be typed here helps. */
export function mendOf(state: ScreenState, node: NodeView): string {
  switch (node.process?.state) {
    case 'stopped':
    case 'killed':
    case 'failed':
      return `start ${node.id}`;
    case 'paused':
      return `resume ${node.id}`;
    default:
      return faultsOf(state, node).length > 0 ? 'heal' : '';
  }
}

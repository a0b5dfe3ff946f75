/** Finds the cluster's conditions in the screen state, and words them as warnings for the header. Pure. */
import type { MemberReport } from '../../../protocol/schema/cluster-reports.js';
import { summarizeAvoidance } from '../../health/avoided-members.js';
import { type Condition, type ConditionKind, filterConditions } from '../../health/conditions.js';
import { describeLack } from '../../health/file-copies.js';
import { findConditions } from '../../health/find-conditions.js';
import { describeExpiry } from '../../health/problems.js';
import { NODE_CONNECT_GRACE_MS } from '../../health/reachability.js';
import { formatList, formatNames } from '../../syntax/names.js';
import { hasLastingDisconnect, isNodePresent, selectModel } from './group-summaries.js';
import type { NodeView, ScreenState } from './screen-state.js';
import { absenceOf, isLive, sortedNodes } from './selectors.js';

export interface HeaderWarning {
  /** A clause that follows `AVAILABLE, but`. */
  readonly text: string;
  /** Replaces all warnings in a narrow header. It includes its leading punctuation. */
  readonly brief?: string;
  /** The command that explains the warning. */
  readonly command?: string;
}

/** Returns the conditions that `health` would find. Unlike `selectReports`, it keeps the reports of isolated nodes. */
export function selectConditions(state: ScreenState): Condition[] {
  const members = sortedNodes(state).map((node): MemberReport => {
    const { id, told, groups } = node;
    if (isLive(state, node)) return { id, state: { ...told, groups } };
    return { id, state: null, ...(isNodePresent(state, node) && { isUpViaPeers: true }) };
  });
  const model = selectModel(state);
  return findConditions({ groups: [...model.groups.keys()], members }, model);
}

/** Words the conditions of the given kinds, by default of all kinds, in the order of `RENDERERS`. */
export function renderWarnings(
  conditions: readonly Condition[],
  state: ScreenState,
  kinds = Object.keys(RENDERERS) as ConditionKind[],
): HeaderWarning[] {
  return kinds.flatMap((kind) => renderKind(kind, conditions, state));
}

function renderKind<K extends ConditionKind>(kind: K, all: readonly Condition[], state: ScreenState): HeaderWarning[] {
  const render: RendererTable[K] = RENDERERS[kind];
  const conditions = filterConditions(all, kind);
  return typeof render === 'function' && conditions.length > 0 ? render(conditions, state) : [];
}

/**
 * A function gets all conditions of its kind, at least one. `in summary`: `summarizeHealth` shows the condition itself,
 * because it changes the label or depends on connection states or timing. `omitted`: the header does not show it.
 */
type RendererTable = {
  readonly [K in ConditionKind]:
    | ((conditions: readonly Condition<K>[], state: ScreenState) => HeaderWarning[])
    | 'in summary'
    | 'omitted';
};

const RENDERERS: RendererTable = {
  unchecked(conditions, state) {
    const nodes = filterNodes(conditions, state, (node) => {
      return absenceOf(state, node) === 'down' || state.now - node.linkSince >= NODE_CONNECT_GRACE_MS;
    });
    return nodes.length === 0 ? [] : [explained(`the TUI cannot reach ${listNodes(nodes)}`, 'a node is unchecked')];
  },
  'disk-stalled': (conditions) => [{ text: describeDisks(conditions, 'stalled') }],
  'disk-full': (conditions) => [{ text: describeDisks(conditions, 'full') }],
  'disk-low': (conditions) => [
    { text: `the disk of ${listNodes(conditions)} is nearly full`, brief: ', but a disk is nearly full' },
  ],
  'deliveries-stopped'(conditions) {
    const groups = [...new Set(conditions.flatMap(({ groups }) => groups))];
    return [explained(`deliveries have stopped in ${formatNames(groups)}`, 'deliveries stopped')];
  },
  'history-dropped': (conditions) => [
    explained(`${subject(conditions, 'has', 'have')} dropped job history`, 'history was dropped'),
  ],
  repair: (conditions) => [explained(`${subject(conditions, 'is', 'are')} resyncing`, 'a node is resyncing')],
  detached: (conditions) => [
    explained(`${subject(conditions, 'has', 'have')} no contact with a leader`, 'a node has no leader'),
  ],
  'no-link'(conditions, state) {
    const first = conditions.find(({ node, peer }) => hasLastingDisconnect(state, node, peer));
    return first ? [explained(`${first.node} has no connection to ${first.peer}`, 'a link is down')] : [];
  },
  'catching-up'(conditions, state) {
    // In recordings up to 0.8.0, which have no `file_copies`, nodes never withdraw `starting`.
    const nodes = filterNodes(conditions, state, ({ told, started }) => {
      return told.file_copies !== undefined && state.now - (started ?? state.now) >= NODE_CONNECT_GRACE_MS;
    });
    return nodes.length === 0 ? [] : [explained(`${subject(nodes, 'is', 'are')} catching up`, 'a node is behind')];
  },
  snapshot(conditions) {
    const nodes = conditions.flatMap(({ nodes }) => nodes.map((node) => ({ node })));
    return [explained(`${subject(nodes, 'needs', 'need')} a snapshot`, 'a node is behind')];
  },
  'files-lacking': (conditions) => [
    {
      text: conditions.map(({ node, lacking }) => `${node} ${describeLack(lacking)}`).join(', '),
      brief: `, but ${subject(conditions, 'lacks', 'lack')} files`,
    },
  ],
  'files-unreadable': (conditions) => [
    explained(`${listNodes(conditions)} could not read some files`, 'files are unreadable'),
  ],
  avoided: (conditions) =>
    conditions
      .filter(({ avoidance }) => !avoidance.drained)
      .map(({ node, avoidance }) => `${node} is ${summarizeAvoidance(avoidance)}`)
      .map((text) => ({ text, brief: `, but ${text}`, command: 'status' })),
  faults: (conditions) => [{ text: `faults are injected on ${listNodes(conditions)}`, brief: ', with faults' }],
  clock: (conditions) => [
    explained(
      conditions.every(({ reference }) => reference === null)
        ? `the clock of ${listNodes(conditions)} is wrong`
        : 'the clocks disagree',
      'a clock is wrong',
    ),
  ],
  certificate: (conditions) =>
    conditions
      .toSorted((a, b) => a.expires_at - b.expires_at)
      .slice(0, 1)
      .map((first) => ({
        text: describeExpiry(first),
        brief: `, but a certificate ${first.severity === 'outage' ? 'expired' : 'expires'}`,
      })),
  partition: 'in summary',
  absent: 'in summary',
  limit: 'in summary',
  'connection-limit': 'in summary',
  integrity: 'in summary',
  'files-checking': 'in summary',
  'files-unreachable': 'in summary',
  'files-at-risk': 'in summary',
  'files-lost': 'in summary',
  'unchecked-groups': 'in summary',
  bootstrap: 'in summary',
  'no-replica': 'in summary',
  'no-majority': 'in summary',
  'no-leader': 'in summary',
  'at-risk': 'in summary',
  // These do not affect the cluster's availability.
  'cache-loss': 'omitted',
  'erasure-delay': 'omitted',
  'mixed-versions': 'omitted',
};

type NodeConditions = readonly { readonly node: string }[];

/** Returns a warning whose details `health` prints. */
function explained(text: string, brief: string): HeaderWarning {
  return { text, brief: `, but ${brief}`, command: 'health' };
}

function filterNodes(
  conditions: NodeConditions,
  state: ScreenState,
  isKept: (node: NodeView) => boolean,
): NodeConditions {
  return conditions.filter(({ node }) => state.nodes[node] !== undefined && isKept(state.nodes[node]));
}

const idsOf = (conditions: NodeConditions) => [...new Set(conditions.map(({ node }) => node))];
const listNodes = (conditions: NodeConditions) => formatList(idsOf(conditions));

/** Returns the nodes and the verb that agrees with them: `n1 is`, `n1 and n2 are`. */
function subject(conditions: NodeConditions, singular: string, plural: string): string {
  return `${listNodes(conditions)} ${idsOf(conditions).length === 1 ? singular : plural}`;
}

function describeDisks(conditions: NodeConditions, failure: string): string {
  return `the ${conditions.length === 1 ? 'disk' : 'disks'} of ${subject(conditions, 'is', 'are')} ${failure}`;
}

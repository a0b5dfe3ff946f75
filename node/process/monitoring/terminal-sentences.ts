/** Describes a node's events and changes of state in short sentences, for a user who has started it in a terminal. */
import type { GroupState, MemberState } from '../../../protocol/schema/node-state.js';
import type { NodeEvent } from '../../stats/node-event.js';
import { levelOf } from './log.js';

/** The parts of a node's state that the terminal reports. */
export interface ReportedState {
  readonly node: string;
  readonly members: readonly Pick<MemberState, 'id' | 'connected'>[];
  readonly groups: Readonly<Record<string, Pick<GroupState, 'leader' | 'term'>>>;
}

const LISTED_NAMES_MAX = 5;
const DETAILS_LENGTH_MAX = 300;

/** Returns undefined for an event that only the log needs, or that a change of state or standard error reports. */
export function describeEvent(event: NodeEvent, fields: Readonly<Record<string, unknown>>): string | undefined {
  switch (event) {
    case 'listening':
      return `listening on ${fields['address']}`;
    case 'member':
      return `member of cluster ${String(fields['cluster']).split('#')[0]}`;
    case 'peer unreachable':
      return `cannot reach ${fields['peer']}: ${fields['message']}`;
    case 'stopping':
      return `stopping (${fields['reason']})`;
    case 'stopped':
    case 'accepting new data':
    case 'deliveries resumed':
    case 'disk resumed':
    case 'repaired':
      return event;
    case 'peer down':
    case 'removed':
    case 'http server failed':
      return undefined;
    default: {
      const level = levelOf(event);
      return level === 'info' ? undefined : `${level === 'warn' ? 'warning' : level}: ${event}${formatDetails(fields)}`;
    }
  }
}

function formatDetails(fields: Readonly<Record<string, unknown>>): string {
  const details = Object.entries(fields).flatMap(([name, value]) => {
    if (value instanceof Error) return value.message;
    return (typeof value === 'object' && !Array.isArray(value)) || value === undefined ? [] : `${name}: ${value}`;
  });
  return details.length === 0 ? '' : ` (${details.join(', ').slice(0, DETAILS_LENGTH_MAX)})`;
}

/** Explains why a new cluster has not started. Returns undefined if all initial members are connected. */
export function describeBootstrapWait(state: ReportedState): string | undefined {
  const missing = listMembers(state, false);
  return missing.length === 0
    ? undefined
    : `waiting for ${formatNames(missing)}: a new cluster starts when all initial members are connected`;
}

/** Returns at most one sentence for each kind of change and each leader. `before` is undefined for the first state. */
export function describeChanges(before: ReportedState | undefined, after: ReportedState): string[] {
  const members = after.members.map(({ id }) => id);
  const formerMembers = before?.members.map(({ id }) => id) ?? members;
  const wereConnected = before === undefined ? [] : listMembers(before, true);
  const describe = (ids: readonly string[], toSentence: (names: string) => string) =>
    ids.length === 0 ? [] : [toSentence(formatNames(ids))];
  return [
    ...describe(without(members, formerMembers), (names) => `${names} joined the cluster`),
    ...describe(without(formerMembers, members), (names) => `${names} left the cluster`),
    ...describe(without(listMembers(after, true), wereConnected), (names) => `connected to ${names}`),
    ...describe(
      listMembers(after, false).filter((id) => wereConnected.includes(id)),
      (names) => `lost contact with ${names}`,
    ),
    ...describeElections(before, after),
  ];
}

function describeElections(before: ReportedState | undefined, after: ReportedState): string[] {
  const changed = Object.entries(after.groups).filter(([group, { leader, term }]) => {
    const former = before?.groups[group];
    // A group without a leader can go through many terms, and is reported once.
    return leader !== former?.leader || (leader !== '' && term !== former.term);
  });
  return [...new Set(changed.map(([, { leader }]) => leader))].map((leader) => {
    const led = changed.filter(([, state]) => state.leader === leader);
    const groups = `${led.length === 1 ? 'group' : 'groups'} ${formatNames(led.map(([group]) => group))}`;
    if (leader === '') {
      const missing = listMembers(after, false);
      return `waiting for a leader of ${groups}${missing.length === 0 ? '' : `; no contact with ${formatNames(missing)}`}`;
    }
    const terms = led.map(([, { term }]) => term);
    const [min, max] = [Math.min(...terms), Math.max(...terms)];
    const action = leader === after.node ? 'won the election in' : `follows ${leader} in`;
    return `${action} ${groups} (${min === max ? `term ${min}` : `terms ${min} to ${max}`})`;
  });
}

/** Returns the other members that are connected, or those that are not. */
function listMembers({ node, members }: ReportedState, isConnected: boolean): string[] {
  return members.filter(({ id, connected }) => id !== node && connected === isConnected).map(({ id }) => id);
}

function without(ids: readonly string[], excluded: readonly string[]): string[] {
  return ids.filter((id) => !excluded.includes(id));
}

function formatNames(names: readonly string[]): string {
  const surplus = names.length - LISTED_NAMES_MAX;
  return names.slice(0, LISTED_NAMES_MAX).join(', ') + (surplus > 0 ? ` and ${surplus} more` : '');
}

/** Finds and describes the members that work avoids, because they are slow or drained. Neither is a health problem. */
import type { Avoidance, GroupState, MemberState, Slowness } from '../../protocol/schema/node-state.js';
import { COORDINATION_GROUP } from '../../protocol/schema/routing.js';
import { formatLatency, pluralize } from '../format/format.js';
import { advice, suggest, type Text } from '../syntax/advice.js';
import { type ClusterStatus, findLeaderId } from './cluster-status.js';

export type AvoidanceByMember = ReadonlyMap<string, Avoidance>;

interface MapReport {
  readonly members?: readonly MemberState[] | undefined;
  readonly groups: Readonly<Record<string, Pick<GroupState, 'applied'>>>;
}

/** Reads the report with the newest cluster map, because a slow node learns of its own verdict late. */
export function findAvoidances(reports: readonly MapReport[]): AvoidanceByMember {
  const appliedOf = ({ groups }: MapReport) => groups[COORDINATION_GROUP]?.applied ?? 0;
  const [newest] = reports.toSorted((a, b) => appliedOf(b) - appliedOf(a));
  return new Map(newest?.members?.flatMap(({ id, avoided }) => (avoided === undefined ? [] : [[id, avoided]])));
}

export function avoidancesOf({ members }: ClusterStatus): AvoidanceByMember {
  return findAvoidances(members.flatMap(({ state }) => state ?? []));
}

/** Returns `drained`, `slow` or `drained and slow`. */
export function nameAvoidance({ drained, slow }: Avoidance): string {
  return [...(drained ? ['drained'] : []), ...(slow === null ? [] : ['slow'])].join(' and ');
}

/** Returns, for example, `slow (204ms)`. The number is the tail, because a lossy link leaves the median low. */
export function summarizeAvoidance(avoidance: Avoidance): string {
  const { slow } = avoidance;
  return `${nameAvoidance(avoidance)}${slow === null ? '' : ` (${formatRoundTrip(slow.tail_ms)})`}`;
}

export function describeSlowness(id: string, { median_ms, tail_ms, others_ms }: Slowness): string {
  const [median, tail, others] = [median_ms, tail_ms, others_ms].map(formatRoundTrip);
  return `${id} is slow: its round-trip time is ${tail} (p90; median ${median}), against ${others} among the other nodes`;
}

export function slownessRemedy(id: string): Text {
  return advice`work avoids ${id} until it is fast again: check its network and its CPU load, or run ${suggest(`drain ${id}`)} if it is distant by design`;
}

/** Describes an avoided member, with the next step. */
export function describeAvoidance(status: ClusterStatus, id: string, { drained, slow }: Avoidance): Text {
  if (slow !== null && !drained) return advice`${describeSlowness(id, slow)}; ${slownessRemedy(id)}`;
  const subject = slow === null ? id : `${describeSlowness(id, slow)}; it`;
  const undrain = suggest(`undrain ${id}`);
  const led = status.groups.filter((group) => findLeaderId(status, group) === id).length;
  if (led === 0) return advice`${subject} is drained, so work avoids it until you run ${undrain}`;
  return advice`${subject} is drained, but still leads ${pluralize(led, 'group')}: run ${suggest(`drain ${id}`)} for the reason, or ${undrain}`;
}

export function avoidanceNotes(status: ClusterStatus): Text[] {
  return [...avoidancesOf(status)].map(([id, avoidance]) => describeAvoidance(status, id, avoidance));
}

/** A verdict stores whole milliseconds. */
function formatRoundTrip(ms: number): string {
  return ms < 10 ? `${Math.max(1, ms)}ms` : formatLatency(ms);
}

/** Describes stopped replicas and replicas that differ, with the remedy for each. Pure. */
import type { GroupState, ReplicaStop } from '../../protocol/schema/node-state.js';
import { advice, suggest, type Text } from '../syntax/advice.js';
import { formatList } from '../syntax/names.js';

export interface HealthProblem {
  readonly description: Text;
  /** Why nodes cannot connect, as they report it. Only `doctor` shows it. */
  readonly linkFailureCause?: string;
  readonly remedy: Text;
}

export type ReportedReplicas = readonly { readonly id: string; readonly state: GroupState }[];

const BUG_REPORT_ADVICE = 'report the bug with node.log';

export function integrityProblems(group: string, replicas: ReportedReplicas): HealthProblem[] {
  return [...stoppedReplicaProblems(group, replicas), ...divergenceProblems(group, replicas)];
}

export function areAllReplicasStopped(replicas: ReportedReplicas): boolean {
  return replicas.length > 0 && replicas.every(({ state }) => state.stopped !== undefined);
}

function stoppedReplicaProblems(group: string, replicas: ReportedReplicas): HealthProblem[] {
  const byReason = new Map<string, { readonly stop: ReplicaStop; readonly nodes: string[] }>();
  for (const { id, state } of replicas) {
    if (state.stopped === undefined) continue;
    const reason = describeStopReason(state.stopped);
    byReason.set(reason, { stop: state.stopped, nodes: [...(byReason.get(reason)?.nodes ?? []), id] });
  }
  return [...byReason].map(([reason, { stop, nodes }]): HealthProblem => {
    const description = `${group} is stopped on ${formatList(nodes)}: ${reason}`;
    const hasHealthyReplica = replicas.some(({ state }) => state.stopped === undefined);
    if (hasHealthyReplica)
      return {
        description: `${description}; a rebuild is pending`,
        remedy: `wait for the automatic rebuild, and ${BUG_REPORT_ADVICE}`,
      };
    if (stop.cause !== 'entry')
      return {
        description,
        remedy: `keep the data directories, ${BUG_REPORT_ADVICE}, and run a release that fixes it`,
      };
    // Advise starting absent replicas first. If one has applied the entry, a rebuild loses nothing, unlike `skip`.
    const absent = formatList(
      (replicas[0]?.state.voters ?? []).filter((id) => replicas.every((replica) => replica.id !== id)),
    );
    if (absent !== '')
      return {
        description: `${description}; start ${absent} first`,
        remedy: advice`start ${absent}, and run ${suggest('health')} again`,
      };
    const skip = suggest(`skip ${group} ${stop.index}`);
    const remedy = advice`run ${skip}, and ${BUG_REPORT_ADVICE}`;
    return { description: advice`${description}; ${skip} resumes it`, remedy };
  });
}

export function describeStopReason({ cause, index, operation, error }: ReplicaStop): string {
  switch (cause) {
    case 'entry':
      return `entry ${index} (${operation}) threw "${error}"`;
    case 'rows':
      return `its checkpoint at entry ${index} cannot be loaded (${error})`;
    case 'state':
      return `its state as of entry ${index} is unusable (${error})`;
    case 'differs':
      return 'its state differs from that of the other replicas';
  }
}

function divergenceProblems(group: string, replicas: ReportedReplicas): HealthProblem[] {
  const [newest] = replicas.flatMap(({ state }) => state.differs ?? []).sort((a, b) => b.index - a.index);
  if (newest === undefined) return [];
  const { index, nodes, majority, tables } = newest;
  const location = `at entry ${index}, in ${tables.join(', ')}`;
  const [target] = majority;
  if (target === undefined) {
    const description = `the replicas of ${group} on ${formatList(nodes)} differ ${location}, and no majority agrees`;
    const remedy = `start any replica that is down; if all replicas differ, \`remove\` the nodes whose data is wrong, or restore a backup; ${BUG_REPORT_ADVICE}`;
    return [{ description, remedy }];
  }
  const description = `the replica of ${group} on ${formatList(nodes)} differs from ${formatList(majority)} ${location}`;
  const leader = replicas.find(({ id, state }) => state.role === 'leader' && nodes.includes(id));
  if (leader === undefined)
    return [{ description, remedy: `wait for the automatic rebuild, and ${BUG_REPORT_ADVICE}` }];
  const transfer = suggest(`transfer ${target} --group ${group}`);
  return [
    {
      description: advice`${description}; ${leader.id} is the leader, and its replica cannot be rebuilt until you move the leadership with ${transfer}`,
      remedy: advice`run ${transfer}, and ${BUG_REPORT_ADVICE}`,
    },
  ];
}

/** Describes stopped replicas and replicas that differ, with the remedy for each. Pure. */
import type { GroupState, ReplicaStop } from '../../protocol/node-state.js';
import { formatList } from '../names.js';

/** Something that is not as it should be. */
export interface Problem {
  readonly what: string;
  /** Why nodes cannot connect, as they report it. Only `doctor` shows it. */
  readonly cause?: string;
  /** What to do about it. */
  readonly mend: string;
  /** Something stands still because of it. */
  readonly stops?: true;
}

/** The replicas of one Raft group that have reported their state. */
export type Replicas = readonly { readonly id: string; readonly state: GroupState }[];

const REPORT = 'report the bug with node.log';

export function integrityProblems(group: string, replicas: Replicas): Problem[] {
  return [...stopProblems(group, replicas), ...differenceProblems(group, replicas)];
}

/** True if the group serves nothing, because all its replicas are stopped. */
export function isStopped(replicas: Replicas): boolean {
  return replicas.length > 0 && replicas.every(({ state }) => state.stopped !== undefined);
}

function stopProblems(group: string, replicas: Replicas): Problem[] {
  const byReason = new Map<string, { readonly stop: ReplicaStop; readonly nodes: string[] }>();
  for (const { id, state } of replicas) {
    if (state.stopped === undefined) continue;
    const reason = reasonOf(state.stopped);
    byReason.set(reason, { stop: state.stopped, nodes: [...(byReason.get(reason)?.nodes ?? []), id] });
  }
  return [...byReason].map(([reason, { stop, nodes }]): Problem => {
    const what = `${group} is stopped on ${formatList(nodes)}: ${reason}`;
    const hasSource = replicas.some(({ state }) => state.stopped === undefined);
    if (hasSource)
      return { what: `${what}; a rebuild is pending`, mend: `wait for the automatic rebuild, and ${REPORT}` };
    if (stop.cause !== 'entry')
      return { what, mend: `keep the data directories, ${REPORT}, and run a release that fixes it`, stops: true };
    // A replica that is down may have applied the entry. Then a rebuild loses nothing, but a forced skip would.
    const absent = formatList((replicas[0]?.state.voters ?? []).filter((id) => replicas.every((one) => one.id !== id)));
    if (absent !== '')
      return { what: `${what}; start ${absent} first`, mend: `start ${absent}, and run \`health\` again`, stops: true };
    const skip = `\`skip ${group} ${stop.index}\``;
    return { what: `${what}; ${skip} resumes it`, mend: `run ${skip}, and ${REPORT}`, stops: true };
  });
}

export function reasonOf({ cause, index, operation, error }: ReplicaStop): string {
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

function differenceProblems(group: string, replicas: Replicas): Problem[] {
  const [newest] = replicas.flatMap(({ state }) => state.differs ?? []).sort((a, b) => b.index - a.index);
  if (newest === undefined) return [];
  const { index, nodes, majority, tables } = newest;
  const where = `at entry ${index}, in ${tables.join(', ')}`;
  const [target] = majority;
  if (target === undefined) {
    const what = `the replicas of ${group} on ${formatList(nodes)} differ ${where}, and no majority agrees`;
    const mend = `start any replica that is down; if all replicas differ, \`remove\` the nodes whose data is wrong, or restore a backup; ${REPORT}`;
    return [{ what, mend }];
  }
  const what = `the replica of ${group} on ${formatList(nodes)} differs from ${formatList(majority)} ${where}`;
  const leader = replicas.find(({ id, state }) => state.role === 'leader' && nodes.includes(id));
  if (leader === undefined) return [{ what, mend: `wait for the automatic rebuild, and ${REPORT}` }];
  const transfer = `\`transfer ${target} --group ${group}\``;
  return [
    {
      what: `${what}; ${leader.id} is the leader, and its replica cannot be rebuilt until you move the leadership with ${transfer}`,
      mend: `run ${transfer}, and ${REPORT}`,
    },
  ];
}

/** Defines what an observation of the cluster shows if a fault is real. It uses no command's reply. */
import { findLeader } from '../../../protocol/schema/cluster-reports.js';
import { describeFaults } from '../../health/fault-text.js';
import { formatList } from '../../syntax/names.js';
import { type ClusterObservation, listNodeIds, listStates, stateOf } from './drill-cluster.js';
import { type FaultCommand, isListed, listExpectedFaults, listTargets, type NodeFault } from './fault-commands.js';

export interface FaultSign {
  /** Returns the evidence, which can be '', or null if the observation does not show the sign. */
  find(now: ClusterObservation): string | null;
  /** Describes the cluster without the sign. */
  readonly absence: string;
}

export interface FaultSigns {
  /** Shows as soon as the command has returned. */
  readonly injection: FaultSign;
  /** The cluster's reaction, which takes some time. A fault that ends soon may have none. */
  readonly effect?: FaultSign | undefined;
  /** Returns evidence of the fault's end, which can be '', or null while the fault lasts. */
  findEnd(now: ClusterObservation): string | null;
}

/** `before` is the cluster just before the command, and `group` the Raft group that its step meant. */
export function defineSigns(command: FaultCommand, before: ClusterObservation, group: string): FaultSigns {
  const [node = ''] = listTargets(command);
  const old = before.processes?.get(node);
  const processOf = (now: ClusterObservation) => now.processes?.get(node);
  const isMomentary = { findEnd: () => '' };
  switch (command.word) {
    case 'kill':
    case 'stop': {
      const loss = command.word === 'kill' && old?.holdsWrites ? ' without its unsynced writes' : '';
      return {
        injection: {
          find: (now) => (processOf(now)?.pid === old?.pid ? null : `process ${old?.pid} of ${node} ended${loss}`),
          absence: `the process of ${node} is still running`,
        },
        effect: { find: (now) => findLostContact(now, node), absence: `other nodes are still connected to ${node}` },
        findEnd: (now) => (processOf(now) === undefined ? null : `restarted as process ${processOf(now)?.pid}`),
      };
    }
    case 'restart': {
      const find = (now: ClusterObservation) => {
        const pid = processOf(now)?.pid;
        if (pid === undefined || pid === old?.pid) return null;
        return `${node} runs as process ${pid}${old === undefined ? '' : ` instead of ${old.pid}`}`;
      };
      return { injection: { find, absence: `${node} has no new process` }, ...isMomentary };
    }
    case 'pause':
      return {
        injection: {
          find: (now) => (processOf(now)?.isPaused ? `process ${old?.pid} of ${node} was suspended` : null),
          absence: `the process of ${node} is not suspended`,
        },
        findEnd: (now) => (processOf(now)?.isPaused ? null : ''),
      };
    case 'add': {
      const find = (now: ClusterObservation) => {
        const joined = listMembers(now).filter((id) => !listNodeIds(before).includes(id));
        return joined.length === 0 ? null : `the members now include ${formatList(joined)}`;
      };
      return { injection: { find, absence: 'the cluster has no new member' }, ...isMomentary };
    }
    case 'remove': {
      // A node that is cut off can still list the removed member.
      const find = (now: ClusterObservation) => {
        const members = listStates(now)
          .map((state) => state.members.map(({ id }) => id))
          .find((ids) => !ids.includes(node));
        return members === undefined ? null : `the members are ${formatList(members)}, without ${node}`;
      };
      return { injection: { find, absence: `${node} is still a member` }, ...isMomentary };
    }
    default:
      return defineListedSigns(command, before, group);
  }
}

/** Defines the signs of a fault that the nodes list in their status. */
function defineListedSigns(command: FaultCommand, before: ClusterObservation, group: string): FaultSigns {
  const expected = listExpectedFaults(command, before);
  const [node = expected[0]?.node ?? ''] = listTargets(command);
  const observable = (now: ClusterObservation) => expected.filter((each) => stateOf(now, each.node) !== null);
  const find = (now: ClusterObservation) => {
    const faults = observable(now);
    const reporter = faults.find((each) => each.node === node)?.node ?? faults[0]?.node;
    if (reporter === undefined || !faults.every((each) => isListed(now, each))) return null;
    const phrases = describeFaults(faults.flatMap((each) => (each.node === reporter ? [each.fault] : [])));
    return `${reporter} reports "${phrases.join(', ')}"`;
  };
  const fullDisk: FaultSign = {
    find: (now) => ((stateOf(now, node)?.space ?? 'ok') === 'ok' ? null : `${node} measured too little free space`),
    absence: `${node} still measures free space on its disk`,
  };
  return {
    injection: { find, absence: 'the nodes do not report the fault' },
    effect: command.word === 'fill' ? fullDisk : defineLostLeaderSign(expected, before, group),
    findEnd: (now) =>
      observable(now).some((each) => !isListed(now, each)) || now.processes?.has(node) === false ? '' : null,
  };
}

/** Connections take seconds to time out, so a partition first shows in followers that lose their leader. */
function defineLostLeaderSign(
  expected: readonly NodeFault[],
  before: ClusterObservation,
  group: string,
): FaultSign | undefined {
  const leader = findLeader(before.status, group);
  if (leader === undefined) return undefined;
  const followers = expected
    .filter(({ fault }) => fault.fault === 'partition' && fault.peer === leader.id && fault.way !== 'out')
    .map(({ node }) => node)
    .filter((id) => leader.state.voters.includes(id));
  if (followers.length === 0) return undefined;
  return {
    find(now) {
      const lost = followers.filter((id) => (stateOf(now, id)?.groups[group]?.leader ?? leader.id) !== leader.id);
      return lost.length === 0 ? null : `${formatList(lost)} stopped following ${leader.id}`;
    },
    absence: `${leader.id} still reaches its followers in ${group}`,
  };
}

function findLostContact(now: ClusterObservation, node: string): string | null {
  const peers = listStates(now).filter((state) => state.node !== node);
  const lost = peers.filter(({ members }) => !members.some(({ id, connected }) => id === node && connected));
  if (peers.length === 0) return '';
  return lost.length === 0 ? null : `${formatList(lost.map((state) => state.node))} lost contact with it`;
}

function listMembers(observation: ClusterObservation): string[] {
  return [...new Set(listStates(observation).flatMap(({ members }) => members.map(({ id }) => id)))];
}

/** Describes replicas that need a snapshot: the progress of the transfer, or why they are not catching up. Pure. */
import type { GroupState, IncomingSnapshotState } from '../../protocol/schema/node-state.js';
import { formatSize } from '../format/format.js';
import type { HealthProblem, ReportedReplicas } from './integrity-problems.js';

/** A leader change interrupts a transfer, so a few interruptions are no sign of a problem. */
const INTERRUPTIONS_TOLERATED = 2;

type SnapshotProblem = NonNullable<IncomingSnapshotState['problem']>;

const PROBLEM_TEXTS: Readonly<Record<SnapshotProblem, { cause: string; remedy: (node: string) => string }>> = {
  space: {
    cause: 'its snapshot does not fit on the disk',
    remedy: (node) => `add disk space on ${node}, or delete data from the cluster: ${node} then retries automatically`,
  },
  unreadable: {
    cause: 'its snapshot has the format of a newer release',
    remedy: (node) => `upgrade ${node}`,
  },
  interrupted: {
    cause: 'its snapshot transfers keep failing',
    remedy: (node) => `see \`snapshot failed\` in the log of the leader, and check the link to ${node}`,
  },
};

function problemOf({ incoming }: GroupState): SnapshotProblem | null {
  if (incoming?.problem === 'interrupted' && incoming.failures <= INTERRUPTIONS_TOLERATED) return null;
  return incoming?.problem ?? null;
}

/** Returns why a replica's snapshots fail, or '' if they do not. */
export function describeSnapshotFailure(replica: GroupState): string {
  const problem = problemOf(replica);
  return problem === null ? '' : PROBLEM_TEXTS[problem].cause;
}

/** Describes the transfer to node `id`, as in `12 MB of at most 46 MB sent, 1.0 MB/s`; '' if none is running. */
export function describeTransfer(id: string, replicas: ReportedReplicas): string {
  const transfer = replicas.flatMap(({ state }) => state.outgoing ?? []).find(({ to }) => to === id);
  if (transfer === undefined || transfer.bytes === 0) return '';
  const { bytes, store_bytes, since_ms } = transfer;
  const rate = `${formatSize(Math.round((1000 * bytes) / Math.max(1000, since_ms)))}/s`;
  return bytes > store_bytes
    ? `${formatSize(bytes)} sent, ${rate}; now sending the data that changed during the transfer`
    : `${formatSize(bytes)} of at most ${formatSize(store_bytes)} sent, ${rate}`;
}

interface SnapshotLag {
  readonly id: string;
  readonly cause: SnapshotProblem | 'receiving' | 'waiting';
}

/** Returns the replicas of one Raft group that need a snapshot to catch up. */
export function findSnapshotLags(replicas: ReportedReplicas): SnapshotLag[] {
  const leader = replicas.find(({ state }) => state.role === 'leader')?.state;
  return replicas.flatMap(({ id, state }): SnapshotLag[] => {
    const problem = problemOf(state);
    // A replica that was removed while its node was down does not know that, and needs nothing.
    const isVoter = (leader ?? state).voters.includes(id);
    if (problem !== null && (isVoter || leader?.learners.includes(id))) return [{ id, cause: problem }];
    // A snapshot is the normal way to fill a new replica, which has no vote yet.
    if (!isVoter) return [];
    if (state.installing) return [{ id, cause: 'receiving' }];
    const isWaiting = leader !== undefined && state.last < leader.first - 1 && !state.repairing;
    return isWaiting ? [{ id, cause: 'waiting' }] : [];
  });
}

/** `lackingSpace` lists the nodes that cannot catch up until they get disk space. */
export function snapshotProblems(
  group: string,
  replicas: ReportedReplicas,
  lackingSpace: readonly string[] = [],
): HealthProblem[] {
  return findSnapshotLags(replicas).map(({ id, cause }) => {
    if (cause !== 'receiving' && cause !== 'waiting') {
      const texts = PROBLEM_TEXTS[cause];
      return { description: `${id} is not catching up in ${group}: ${texts.cause}`, remedy: texts.remedy(id) };
    }
    const remedy = lackingSpace.includes(id)
      ? PROBLEM_TEXTS.space.remedy(id)
      : `no action needed: ${id} catches up automatically`;
    if (cause === 'waiting') return { description: `${id} is far behind and waits for a snapshot of ${group}`, remedy };
    const transfer = describeTransfer(id, replicas);
    const description = `${id} is far behind and is receiving a snapshot of ${group}${transfer && ` (${transfer})`}`;
    return { description, remedy };
  });
}

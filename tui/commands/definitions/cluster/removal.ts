/** The steps of `remove` that can fail: checking that a member can leave, marking it, and waiting for it to leave. */

import { setTimeout as sleep } from 'node:timers/promises';
import { listMembers } from '../../../../protocol/client/admin/listings.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { ConcordError, type ErrorCode } from '../../../../protocol/errors.js';
import { isLeaving, replicasOf } from '../../../../protocol/schema/cluster-reports.js';
import { MEMBER_ROW, SHARD_ROW } from '../../../../protocol/schema/services/cluster.js';
import type { CommandCall } from '../../../connection/command-call.js';
import { adminQuery, type ClusterStatus, fetchStatusOnce, queryMembers } from '../../../health/cluster-status.js';
import { describeSnapshotFailure } from '../../../health/snapshot-problems.js';
import { AdviceError, advice, suggest, suggestInShell, type Text } from '../../../syntax/advice.js';
import { formatList } from '../../../syntax/names.js';
import {
  canFilesBlockRemoval,
  countAbandonedFiles,
  findAbsentHolderObstacle,
  findFileObstacle,
  findGroupObstacle,
  findLastCopyObstacle,
  type RemovalObstacle,
} from './removal-obstacles.js';

interface Removal {
  readonly node: string;
  /** True if the node stays while it has the last copy of a file, even if it is down. */
  readonly keepsFiles: boolean;
}

export interface RemovalTiming {
  /** Reads a monotonic clock, in ms. */
  readonly now: () => number;
  readonly mapPoll_ms: number;
  readonly statusPoll_ms: number;
  /** Time without progress after which a known obstacle ends the wait. Longer than a node restart. */
  readonly blocked_ms: number;
  /** Time without progress after which the wait ends even if no obstacle is known. */
  readonly stalled_ms: number;
}

const DEFAULT_TIMING: RemovalTiming = {
  now: () => performance.now(),
  mapPoll_ms: 200,
  statusPoll_ms: 2000,
  blocked_ms: 10_000,
  stalled_ms: 60_000,
};

export function fetchRemovalStatus(node: string, isForced: boolean, call: CommandCall): Promise<ClusterStatus> {
  return fetchStatusOnce(call, isForced ? [node] : []).catch((error: unknown) => {
    // `--force` did not query the node to remove. Retry including that node, as it may be the only one that responds.
    if (!isForced || !(error instanceof ConcordError) || error.code !== 'UNREACHABLE') throw error;
    return fetchStatusOnce(call);
  });
}

/**
 * Checks, without changing anything, that the node's removal could finish. Returns the number of files that it loses.
 * @throws ConcordError if it could not
 */
export async function requireRemovable(node: string, isForced: boolean, call: CommandCall): Promise<number> {
  const status = await fetchRemovalStatus(node, isForced, call);
  const member = status.members.find(({ id }) => id === node);
  // The caller handles a node ID that is not a member.
  if (member === undefined || !isMember(status, node)) return 0;
  const isKilled = isForced && member.hasProcess === true;
  const obstacle =
    findGroupObstacle(status, node, isKilled) ??
    (isKilled ? findLastCopyObstacle(status, node) : await findBlockingFile(status, node, call));
  // If two lost members block each other, rejecting both removals would make recovery impossible.
  if (obstacle === null || obstacle.isBlockedByDownPeers) return isForced ? countAbandonedFiles(status, node) : 0;
  const { code, reason, nextStep, groups } = obstacle;
  const leaving = isLeaving(status, node);
  const state = leaving
    ? `${node} stays marked as leaving from an earlier \`remove\``
    : `${node} is not marked as leaving`;
  throw new AdviceError(
    code,
    advice`cannot remove ${node}: ${reason}. Nothing was changed: ${state}.${nextStep && ' '}${nextStep}`,
    {
      details: { node, leaving, groups },
    },
  );
}

function isMember({ members }: ClusterStatus, node: string): boolean {
  return members.some(({ state }) => state?.members.some(({ id }) => id === node));
}

/** Awaits a step of a removal. @throws ConcordError that also states whether the node was marked as leaving */
export async function withRemovalError<T>(node: string, step: Promise<T>): Promise<T> {
  try {
    return await step;
  } catch (error) {
    const codes = ['NO_LEADER', 'DEADLINE', 'TIMEOUT', 'UNREACHABLE'];
    if (!(error instanceof ConcordError) || !codes.includes(error.code)) throw error;
    const { code, message, definite, details } = error;
    const state = definite ? `This command did not mark ${node}` : `${node} may or may not be marked`;
    const text = advice`cannot remove ${node}: ${message}. ${state} as leaving. Run ${suggestInShell('doctor')} in a shell, then retry`;
    throw new AdviceError(code, text, { definite, details });
  }
}

/** Waits until the node has left. Returns the number of moved shards. @throws ConcordError TIMEOUT, CANCELLED */
export async function awaitRemoval(
  removal: Removal,
  initialShards: number,
  call: CommandCall,
  timing = DEFAULT_TIMING,
): Promise<number> {
  try {
    return await pollUntilRemoved(removal, initialShards, call, timing);
  } catch (error) {
    if (!(error instanceof ConcordError) || error.code !== 'CANCELLED') throw error;
    throw stillLeavingError(
      removal.node,
      'the wait was interrupted',
      advice`${suggest('nodes')} shows when it has left`,
      'CANCELLED',
    );
  }
}

async function pollUntilRemoved(
  removal: Removal,
  initialShards: number,
  call: CommandCall,
  timing: RemovalTiming,
): Promise<number> {
  const { node } = removal;
  const cluster = await call.cluster();
  const startedAt = timing.now();
  let total = initialShards;
  let remaining = initialShards;
  let moving = 0;
  let progressAt = startedAt;
  let observedAt = startedAt;
  let observed: RemovalProgress | null = null;
  for (;;) {
    // The cluster map can be briefly unavailable while the coordination group's leader leaves.
    const counts = await nullOnError(countShards(node, cluster, call));
    if (counts === 'removed') return total;
    if (counts !== null && counts.onLeavingNode !== remaining)
      [remaining, progressAt] = [counts.onLeavingNode, timing.now()];
    moving = counts?.moving ?? moving;
    // A recently added node may have been assigned more shards before it was marked as leaving.
    total = Math.max(total, remaining);
    if (timing.now() - observedAt >= timing.statusPoll_ms) {
      const next: RemovalProgress | null = await nullOnError(observeRemoval(removal, remaining === 0, call));
      observedAt = timing.now();
      if (next?.isTransferring || (next && observed && next.fingerprint !== observed.fingerprint))
        progressAt = observedAt;
      observed = next ?? observed;
    }
    // The cluster map reassigns a shard before its data has moved, so count moving shards as pending.
    const pending = Math.min(total, remaining + moving);
    const moved =
      pending > 0 ? `${total - pending} of ${total} shards have moved` : 'other nodes are copying its files';
    const progress = moved + describeDownNodes(cluster, node);
    call.reportProgress(`removing ${node}: ${progress}`);

    // Measure the time without progress up to the last status poll, because later progress is not known yet.
    const idle_ms = (observed === null ? timing.now() : observedAt) - progressAt;
    const obstacle = observed?.obstacle ?? null;
    if (obstacle !== null && idle_ms > timing.blocked_ms)
      throw stillLeavingError(node, obstacle.reason, obstacle.nextStep);
    if (idle_ms > timing.stalled_ms)
      throw stillLeavingError(node, `no progress for ${timing.stalled_ms / 1000} s (${progress})`, STALLED_ADVICE);
    if (timing.now() - startedAt > (call.explicit_timeout_ms ?? Number.POSITIVE_INFINITY))
      throw stillLeavingError(node, progress, 'To wait longer, run the command again');
    await call.awaitOrCancel(sleep(timing.mapPoll_ms), false);
  }
}

const STALLED_ADVICE = advice`Run ${suggestInShell('doctor')} in a shell; ${suggest('groups')} shows the shards that are moving, and ${suggest('verify')} finds corrupt files`;

function stillLeavingError(node: string, reason: string, nextStep: Text, code: ErrorCode = 'TIMEOUT'): ConcordError {
  const state = 'It stays marked as leaving, and the cluster finishes the removal when it can';
  return new AdviceError(code, advice`${node} is still leaving: ${reason}. ${state}.${nextStep && ' '}${nextStep}`, {
    details: { node, leaving: true },
  });
}

interface ShardCounts {
  readonly onLeavingNode: number;
  /** Number of shards that are not assigned to the leaving node and are still moving. */
  readonly moving: number;
}

async function countShards(node: string, cluster: Cluster, call: CommandCall): Promise<ShardCounts | 'removed'> {
  const { members, shards } = await readClusterMap(cluster, call);
  if (members.get(node) === 'removed') return 'removed';
  const others = shards.filter(({ replicas }) => !replicas.includes(node));
  return { onLeavingNode: shards.length - others.length, moving: others.filter(({ isSettled }) => !isSettled).length };
}

interface RemovalProgress {
  readonly obstacle: RemovalObstacle | null;
  /** True while a snapshot is being transferred. Nodes do not report the progress of the transfer. */
  readonly isTransferring: boolean;
  /** Changes when a new replica receives entries, a Raft group changes its voters, or a node fetches file data. */
  readonly fingerprint: string;
}

async function observeRemoval(
  { node, keepsFiles }: Removal,
  isWaitingForFiles: boolean,
  call: CommandCall,
): Promise<RemovalProgress> {
  const status = await fetchStatusOnce(call);
  const obstacle =
    findGroupObstacle(status, node, false) ??
    (keepsFiles ? findAbsentHolderObstacle(status, node) : null) ??
    (await findBlockingFile(status, node, call));
  const replicas = status.groups.flatMap((group) => replicasOf(status, group));
  const positions = replicas.flatMap(({ state: { role, voters, aim, match } }) =>
    role === 'leader' ? [[voters, aim?.filter((id) => !voters.includes(id)).map((id) => match[id])]] : [],
  );
  // Ignore fetched bytes while the removal is blocked, because nodes also fetch the files that clients upload.
  const fetched = isWaitingForFiles && obstacle === null ? await readFetchedFileBytes(call) : [];
  const isTransferring = replicas.some(({ state }) => state.installing && describeSnapshotFailure(state) === '');
  return { obstacle, isTransferring, fingerprint: JSON.stringify([positions, fetched]) };
}

async function readFetchedFileBytes(call: CommandCall): Promise<unknown[]> {
  const argument = { pattern: 'file_fetched_bytes_total', from: 0 };
  const responses = await queryMembers(call, adminQuery('metrics', argument));
  return responses.map(({ response }) => (response instanceof ConcordError ? null : response));
}

async function findBlockingFile(
  status: ClusterStatus,
  node: string,
  call: CommandCall,
): Promise<RemovalObstacle | null> {
  if (!canFilesBlockRemoval(status, node)) return null;
  for await (const file of (await call.cluster()).files.list('', call.callOptions(undefined))) {
    const obstacle = findFileObstacle(status, node, file);
    if (obstacle !== null) return obstacle;
  }
  return null;
}

function describeDownNodes(cluster: Cluster, node: string): string {
  const down = cluster.members.filter(({ id, connected }) => id !== node && !connected).map(({ id }) => id);
  return down.length === 0 ? '' : `, and ${formatList(down)} ${down.length === 1 ? 'is' : 'are'} down`;
}

async function nullOnError<T>(attempt: Promise<T>): Promise<T | null> {
  try {
    return await attempt;
  } catch (error) {
    if (!(error instanceof ConcordError) || error.code === 'CANCELLED') throw error;
    return null;
  }
}

/** Reads the state of every member, including removed members, and the placement of each shard. */
export async function readClusterMap(cluster: Cluster, call: CommandCall) {
  const options = call.callOptions(undefined);
  const [members, map] = await Promise.all([listMembers(cluster, options), cluster.read('shard.map', [], options)]);
  return {
    members: new Map(members.rows.map(MEMBER_ROW.toFields).map(({ id, state }) => [id, state])),
    shards: map.value.map(SHARD_ROW.toFields).map(({ replicas, isSettled }) => ({ replicas, isSettled })),
  };
}

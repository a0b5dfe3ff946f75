/** The first step of `compact --purge`: removes the names of deleted keys and released locks from the Raft groups. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../../../protocol/client/types.js';
import { ConcordError } from '../../../../protocol/errors.js';
import type { CommandCall } from '../../../connection/command-call.js';
import { formatList } from '../../../syntax/names.js';
import { isNodeUnreachable } from '../files/file-repair.js';

const RETRY_DELAY_MS = 100;

/** Returns why names can remain, or null. A failure must not stop the compaction, which may have to free a full disk. */
export async function dropTraces(call: CommandCall): Promise<string | null> {
  const cluster = await call.cluster();
  const results = await Promise.allSettled([
    pruneTokens(cluster, call),
    ...listKeyOfEachShard(cluster).map((key) => dropKeyNames(cluster, key, call)),
  ]);
  const [error] = results.flatMap((result) => (result.status === 'rejected' ? [result.reason] : []));
  if (error === undefined) return null;
  if (!(error instanceof ConcordError) || error.code === 'CANCELLED') throw error;
  const cause = error.code === 'UNKNOWN_COMMAND' ? 'a node runs an earlier release: upgrade all nodes' : error.message;
  return `the erasure is incomplete: the names of deleted keys and released locks can remain (${cause})`;
}

/** A command selects its shard by a key. */
function listKeyOfEachShard(cluster: Cluster): string[] {
  const keyByShard = new Map<string, string>();
  for (let i = 0; keyByShard.size < cluster.groups.length - 1; i++) keyByShard.set(cluster.groupOf(`${i}`), `${i}`);
  return [...keyByShard.values()];
}

async function dropKeyNames(cluster: Cluster, key: string, call: CommandCall): Promise<void> {
  for (const operation of ['watch.trim', 'line.recall_absent'] as const)
    for (let from: string | null = ''; from !== null;)
      from = (await cluster.command(operation, [from], { ...call.callOptions(undefined), key })).value;
}

/** Each node prunes the Raft groups that it leads, so a group whose leader changes needs another round. */
async function pruneTokens(cluster: Cluster, call: CommandCall): Promise<void> {
  const remaining = new Set(cluster.groups);
  const deadline = performance.now() + call.timeout_ms;
  const pruneOn = async (node: string) => {
    try {
      const { value } = await cluster.admin('prune_tokens', {}, call.callOptions(node));
      for (const group of value as string[]) remaining.delete(group);
    } catch (error) {
      if (!isNodeUnreachable(error)) throw error;
    }
  };
  for (;;) {
    await Promise.all(cluster.members.map(({ id }) => pruneOn(id)));
    if (remaining.size === 0) return;
    if (performance.now() > deadline)
      throw new ConcordError(
        'NO_LEADER',
        `no leader has pruned the fencing tokens of ${formatList([...remaining])} in time: check \`health\`, then retry`,
      );
    await call.awaitOrCancel(sleep(RETRY_DELAY_MS), false);
  }
}

/** Sends a snapshot over a slow link while jobs flow through a constant backlog, and bounds the space that it takes. */

import type { SimulatedCluster } from '../../cluster/cluster.js';
import { leaderOf } from '../../scenarios/scenario-helpers.js';
import type { OverloadConfig } from './overload-config.js';
import { checkAtMost, readByNode, SHARD } from './readings.js';

const QUEUE = 'backlog';
const BACKLOG_BYTES = 3_000_000;
/** The jobs of one step. The backlog varies by this much. */
const BATCH_BYTES = 60_000;
const STEP_MS = 20;
/** The rows that a follower has received can be behind the leader's deletions by the chunks in flight. */
const SPACE_PER_STATE_BYTE_MAX = 1.15;
/** The bytes sent for a snapshot, relative to the state and the jobs that were added during the transfer. */
const SENT_PER_STORED_BYTE_MAX = 1.3;
/** The time to catch up, relative to the time that the link needs for the backlog and the new jobs. */
const DURATION_RATIO_MAX = 2;

/** @throws InvariantViolation */
export async function runSnapshotEpisode(cluster: SimulatedCluster, config: OverloadConfig): Promise<void> {
  const { job_bytes, bytes_per_ms, snapshotLoad } = config;
  const client = await cluster.result(cluster.client('backlog', { timeout_ms: 60_000 }));
  const queue = client.queue(QUEUE);
  const n = Math.ceil(BATCH_BYTES / job_bytes);
  const add = () => Promise.all(Array.from({ length: n }, () => queue.produce(Buffer.alloc(job_bytes))));
  const complete = async () => Promise.all((await queue.consume({ n })).map((job) => job.ack()));

  const follower = cluster.ids.find((id) => id !== leaderOf(cluster, SHARD)) ?? '';
  const others = cluster.ids.filter((id) => id !== follower);
  cluster.kill(follower);
  for (let bytes = 0; bytes < BACKLOG_BYTES; bytes += n * job_bytes) await cluster.result(add());
  for (const id of others) cluster.network.throttle(id, follower, bytes_per_ms);
  const missedIndex = cluster.raftChecker.committed(SHARD);
  const isInstalled = () => (cluster.replica(follower, SHARD)?.applied ?? 0) >= missedIndex;
  const readSent = () => readByNode(cluster, 'snapshot_sent_bytes_total').reduce((sum, bytes) => sum + bytes);
  const [startedAt, sentBefore] = [cluster.time.now(), readSent()];
  const duration_ms_max = (DURATION_RATIO_MAX * BACKLOG_BYTES) / (bytes_per_ms * (1 - snapshotLoad));
  cluster.start(follower);

  let [addedBytes, stateBytes, receivedBytes] = [0, 0, 0];
  while (!isInstalled() && cluster.time.now() <= startedAt + duration_ms_max) {
    if (addedBytes < (cluster.time.now() - startedAt) * bytes_per_ms * snapshotLoad) {
      await cluster.result(Promise.all([complete(), add()]));
      addedBytes += n * job_bytes;
    } else await cluster.advance(STEP_MS);
    stateBytes = Math.max(stateBytes, ...others.map((id) => cluster.machine(id).largestSpaceBytes()));
    receivedBytes = Math.max(receivedBytes, cluster.machine(follower).largestSpaceBytes());
  }
  checkAtMost(cluster, 'space of a snapshot per byte of state', receivedBytes / stateBytes, SPACE_PER_STATE_BYTE_MAX);
  checkAtMost(cluster, 'ms to install a snapshot', cluster.time.now() - startedAt, duration_ms_max);
  const sentPerByte = (readSent() - sentBefore) / (BACKLOG_BYTES + addedBytes);
  checkAtMost(cluster, 'bytes of snapshots sent per byte stored', sentPerByte, SENT_PER_STORED_BYTE_MAX);
  if (sentPerByte > 0) cluster.count('snapshot sent under load');
  cluster.heal();
  await cluster.result(queue.purge());
  await cluster.result(client.close());
}

/** Verifies a backup by restoring it into a scratch directory and loading the result as a node would. */

import { findMissingContents, type MissingContents } from '../../../protocol/backup/backup-chunks.js';
import { type BackupContents, identifiesCluster } from '../../../protocol/backup/backup-format.js';
import { ConcordError } from '../../../protocol/errors.js';
import { COORDINATION_GROUP } from '../../../protocol/schema/routing.js';
import type { Environment } from '../../environment/environment.js';
import type { StateStore } from '../../environment/state-store.js';
import { listFileRoots } from '../../replication/checkpoints/backup-exporter.js';
import { errorText } from '../../replication/replicas/stop.js';
import { hashToString } from '../../services/files/rows.js';
import { type CheckpointMetadata, readCheckpointMetadata } from '../../storage/checkpoint-metadata.js';
import { fromCallbackNonNull } from '../startup/join.js';
import { OfflineStateMachine } from '../startup/offline-machine.js';
import { type RestoreResult, restoreBackup } from '../startup/restore-backup.js';
import { ChunkReader } from './chunk-reader.js';

export async function restoreToScratch(env: Environment, from: string, data: string): Promise<RestoreResult> {
  const node = { id: 'n1', cluster: 'trial', advertisedAddress: '127.0.0.1:1' };
  const result = await restoreBackup(env, { ...node, data, from, isScratch: true });
  if (result === null) throw new ConcordError('LOCAL_FILE', `${data} is not empty`);
  return result;
}

/** `data` must be an empty directory, which the caller deletes afterwards. @throws ConcordError LOCAL_FILE */
export async function trialRestore(env: Environment, from: string, data: string): Promise<BackupContents> {
  const result = await restoreToScratch(env, from, data);
  const store = await fromCallbackNonNull<StateStore>((done) => env.stores.open(`${data}/base`, done));
  try {
    const checkpoints = readCheckpointMetadata(store);
    const counts = { queues: 0, messages: 0, keys: 0, files: 0, users: 0 };
    let lastEntryAt = 0;
    for (const [group, metadata] of checkpoints) {
      const machine = await loadGroup(env, store, group, metadata, checkpoints.size - 1);
      const { queues, queue_messages, cache_keys, files, users } = machine.resourceUsage();
      counts.queues += queues?.held ?? 0;
      counts.messages += queue_messages?.held ?? 0;
      counts.keys += cache_keys?.held ?? 0;
      counts.files += files?.held ?? 0;
      counts.users += users?.held ?? 0;
      lastEntryAt = Math.max(lastEntryAt, machine.timeline.wallAt(metadata.time));
    }
    const missing = await checkChunks(
      store,
      checkpoints.get(COORDINATION_GROUP) as CheckpointMetadata,
      `${data}/files`,
    );
    const date = new Date(result.date ?? lastEntryAt);
    return {
      date: date.getTime() > 0 ? date.toISOString() : null,
      bytes: result.bytes,
      shards: checkpoints.size - 1,
      ...counts,
      missing_shards: result.missingShards,
      missing_chunks: missing.chunks.size,
      missing_files: missing.files,
      half_restored_queues: result.halfRestoredQueues,
      cluster: identifiesCluster(result.cluster) ? result.cluster : null,
    };
  } finally {
    await new Promise<void>((resolve) => store.close(resolve));
  }
}

async function loadGroup(
  env: Environment,
  store: StateStore,
  group: string,
  metadata: CheckpointMetadata,
  shardCount: number,
) {
  try {
    const offline = await OfflineStateMachine.load(env, store, group, metadata, shardCount);
    offline.decodeRows();
    return offline.machine;
  } catch (error) {
    throw new ConcordError('LOCAL_FILE', `the state of ${group} in the backup does not load: ${errorText(error)}`);
  }
}

async function checkChunks(
  store: StateStore,
  { space }: CheckpointMetadata,
  directory: string,
): Promise<MissingContents> {
  const reader = await ChunkReader.open(directory);
  try {
    return await findMissingContents([...listFileRoots(store, space)], (hash) => reader.read(hashToString(hash)));
  } finally {
    await reader.close();
  }
}

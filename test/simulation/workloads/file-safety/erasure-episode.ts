/**
 * Purges some files and lets others expire, beside an upload, downloads, a backup and the failure of a node. None of
 * those may lose a chunk. Then searches the disks for the bytes of the purged files.
 */
import { ERASURE_GRACE_PERIODS_MAX } from '../../../../node/files/chunk-eraser.js';
import { hashChunk } from '../../../../node/files/chunks.js';
import { ChunkCollector, type FileRoot } from '../../../../protocol/backup/backup-chunks.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { COORDINATION_GROUP } from '../../../../protocol/schema/routing.js';
import { findOnDisk } from '../../checkers/disk-chunks.js';
import { RestoredCluster } from '../../checkers/features/restored-cluster.js';
import { InvariantViolation } from '../../checkers/invariant-violation.js';
import { takeBackup } from '../../cluster/backup.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { compactWithPurge, FileClient, sha256, splitIntoChunks } from '../../scenarios/files/file-client.js';
import type { CheckedCluster } from './checked-cluster.js';
import { contentsOf, ErasureModel, EXPIRE_MS } from './erasure-model.js';

/** With a longer grace period, the episode erases with `compact --purge` instead of waiting. */
const AWAITED_KEEP_MS_MAX = 60_000;
/** How long the upload, the downloads and the backup pause after the purges, in ms. */
const PAUSE_MS_MAX = 12_000;
/** Covers the work of the passes, which the bound of an erasure excludes. */
const PASSES_MS_MAX = 2000;
const POLL_INTERVAL_MS = 1000;
const RESTORE_SHARE = 0.3;

/** `keep_ms` is the grace period of the cluster's chunks. @throws InvariantViolation */
export async function runErasureEpisode(run: CheckedCluster, keep_ms: number): Promise<void> {
  const { cluster, dice } = run;
  const model = new ErasureModel(dice);
  const client = await cluster.result(cluster.client('eraser', { timeout_ms: 20_000, ttl_ms: 600_000 }));
  cluster.note('episode: files are purged and expire');
  await cluster.result(model.createFiles(cluster, client));
  const createdAt = cluster.time.now();
  const finishUpload = await beginUpload(run, model);
  const finishBackup = await beginBackup(run, client, model);
  const finishDownloads = beginDownloads(run, model);
  const restartNode = failNode(run);
  await cluster.result(purgeFiles(run, client, model));
  await cluster.advance(dice.fraction() * PAUSE_MS_MAX);
  await restartNode();
  await finishUpload();
  await finishDownloads();
  const backup = await finishBackup();
  const usedAt = cluster.time.now();
  if (dice.happens(RESTORE_SHARE)) await checkRestore(cluster, backup, model);
  const expiredAt = createdAt + EXPIRE_MS;
  await cluster.advance(Math.max(0, expiredAt + POLL_INTERVAL_MS - cluster.time.now()));
  if (keep_ms > AWAITED_KEEP_MS_MAX) await eraseAtOnce(run, client, model);
  else await awaitErasure(run, model, keep_ms, { usedAt, expiredAt });
  await cluster.result(checkFiles(run, client, model));
}

/** Stages the contents of a file that will be purged, which the returned function commits under another path. */
async function beginUpload({ cluster, dice, members }: CheckedCluster, model: ErasureModel) {
  const source = model.files[dice.below(model.files.length)];
  if (source === undefined || dice.happens(0.3)) return async () => {};
  const file = { path: 'erasure/late', fate: 'kept', versions: source.versions.slice(-1) } as const;
  const uploader = await FileClient.connect(cluster, 'late-uploader');
  const staged = await uploader.stageChunks(contentsOf(file), members[0] ?? '', 'all');
  return async () => {
    await uploader.commit(file.path, contentsOf(file), staged).catch(({ message }: Error) => {
      throw new InvariantViolation(`an upload failed beside the deletion of other files: ${message}`);
    });
    model.files.push(file);
    cluster.count(`upload with the chunks of a file that is ${source.fate}`);
  };
}

/** Exports the Raft groups. The returned function reads the chunks of the model's files, and returns the archive. */
async function beginBackup({ cluster }: CheckedCluster, client: Cluster, model: ErasureModel) {
  const { promise: resumed, resolve: resume } = withResolvers();
  const { promise: exported, resolve: onExported } = withResolvers();
  const readChunks = async (files: readonly FileRoot[]) => {
    onExported();
    await resumed;
    const roots = model.files.map((file) => splitIntoChunks(contentsOf(file)).root);
    const collector = new ChunkCollector(async (chunk) => {
      const response = await client.admin('backup', { chunk }).catch(() => null);
      return response && (response.value as Buffer);
    });
    const chunks: Buffer[] = [];
    for await (const chunk of collector.collect(files.filter(([root]) => roots.some((other) => other.equals(root)))))
      chunks.push(chunk);
    const { size } = collector.missing.chunks;
    if (size > 0) throw new InvariantViolation(`a backup has lost ${size} chunks of files that were deleted meanwhile`);
    return chunks;
  };
  const backup = takeBackup(client, cluster.groups, readChunks);
  await cluster.result(Promise.race([exported, backup]));
  return () => {
    resume();
    return cluster.result(backup);
  };
}

function withResolvers(): { readonly promise: Promise<void>; readonly resolve: () => void } {
  let resolve = () => {};
  const promise = new Promise<void>((onResolved) => {
    resolve = onResolved;
  });
  return { promise, resolve };
}

/** In some seeds, cuts the power of a node that the purges do not need. The returned function starts that node. */
function failNode(run: CheckedCluster): () => Promise<void> {
  const { cluster, dice, members } = run;
  const id = members[dice.below(members.length)] ?? '';
  if (cluster.groupMembers(COORDINATION_GROUP).length < 3 || dice.happens(0.5)) return async () => {};
  cluster.cutPower(id);
  cluster.count('node down during a purge');
  return async () => {
    cluster.start(id);
    await run.waitFor(() => cluster.machine(id).node?.notReadyReason() ?? run.findPlacementChange());
  };
}

async function purgeFiles({ cluster, dice }: CheckedCluster, { files }: Cluster, model: ErasureModel): Promise<void> {
  for (const { path } of model.withFate('purged')) {
    if (dice.happens(0.3)) await files.remove(path);
    await files.remove(path, { purge: true });
    cluster.count('file purged');
  }
}

/** Looks files up. The returned function reads their chunks, from the node's own copy if it had one at the lookup. */
function beginDownloads({ cluster, dice, members }: CheckedCluster, model: ErasureModel): () => Promise<void> {
  const reads = model.files.flatMap((file) => {
    const node = members[dice.below(members.length)] ?? '';
    const { store } = cluster.node(node).files;
    const chunks = dice.happens(0.5) ? splitIntoChunks(contentsOf(file)).chunks : [];
    return chunks.map((chunk) => ({ file, node, chunk, isLocal: store.locate(hashChunk(chunk)) !== undefined }));
  });
  return async () => {
    const reader = await FileClient.connect(cluster, 'late-reader');
    for (const { file, node, chunk, isLocal } of reads) {
      await reader.readChunk(sha256(chunk), node, !isLocal).catch(({ message }: Error) => {
        throw new InvariantViolation(`a download of ${file.path}, which is ${file.fate}, failed: ${message}`);
      });
      cluster.count(`download of a file that is ${file.fate}`);
    }
  };
}

/** A restored cluster has the files that were purged after the export, and lets the others expire. */
async function checkRestore(cluster: SimulatedCluster, backup: Buffer, model: ErasureModel): Promise<void> {
  const restored = await RestoredCluster.from(cluster, backup);
  await restored.advance(2 * EXPIRE_MS);
  const { files } = await restored.result(restored.client('auditor'));
  for (const file of model.withFate('purged'))
    if (!Buffer.concat(await restored.result(files.get(file.path).toArray())).equals(contentsOf(file)))
      throw new InvariantViolation(`the backup has other contents of ${file.path}`);
  for (const { path } of model.withFate('expired'))
    if ((await restored.result(files.versions(path))).length > 0)
      throw new InvariantViolation(`${path} did not expire after a restore`);
  cluster.count('expiry after a restore');
}

async function eraseAtOnce(run: CheckedCluster, client: Cluster, model: ErasureModel): Promise<void> {
  const { cluster, members } = run;
  for (const id of members) {
    const error = await compactWithPurge(cluster, client, id);
    if (error !== null) throw new InvariantViolation(`compact --purge failed on ${id}: ${error}`);
    searchDisk(cluster, id, model);
    if (isErasing(cluster, id)) throw new InvariantViolation(`${id} reports an erasure after compact --purge`);
  }
  cluster.count('erased by compact --purge');
}

/**
 * Searches the disk of each member as soon as that member reports no pending erasure, or the erasure is due. The bound
 * for the purged bytes begins at their last use. The metric also waits for other chunks that became unused around the
 * same time, so its bound begins no earlier than the expiry of the other files.
 */
async function awaitErasure(
  { cluster, members }: CheckedCluster,
  model: ErasureModel,
  keep_ms: number,
  { usedAt, expiredAt }: { readonly usedAt: number; readonly expiredAt: number },
): Promise<void> {
  const isOverdue = (since: number) => cluster.time.now() > since + ERASURE_GRACE_PERIODS_MAX * keep_ms + PASSES_MS_MAX;
  for (let pending = members; pending.length > 0;) {
    if (isOverdue(usedAt)) for (const id of pending) searchDisk(cluster, id, model);
    if (isOverdue(Math.max(usedAt, expiredAt)))
      throw new InvariantViolation(`${pending} did not report the end of the erasure in time`);
    await cluster.advance(POLL_INTERVAL_MS);
    for (const id of pending) if (!isErasing(cluster, id)) searchDisk(cluster, id, model);
    pending = pending.filter((id) => isErasing(cluster, id));
  }
  cluster.count('erased after the grace period');
}

function isErasing(cluster: SimulatedCluster, id: string): boolean {
  return cluster.node(id).metrics.rows('file_erasure_pending_seconds')[0]?.[2] !== 0;
}

function searchDisk(cluster: SimulatedCluster, id: string, model: ErasureModel): void {
  const [path] = findOnDisk(cluster.disk(id), `/${id}/files`, ...model.erasedMarkers);
  if (path !== undefined) throw new InvariantViolation(`${path} still holds bytes of a purged file`);
}

async function checkFiles({ members }: CheckedCluster, { files }: Cluster, model: ErasureModel): Promise<void> {
  for (const file of model.files) {
    const { path, fate } = file;
    const { length } = await files.versions(path);
    if (length !== (fate === 'kept' ? file.versions.length : 0))
      throw new InvariantViolation(`${path}, which is ${fate}, has ${length} versions`);
    for (const node of fate === 'kept' ? members : [])
      if (!Buffer.concat(await files.get(path, { node }).toArray()).equals(contentsOf(file)))
        throw new InvariantViolation(`${node} returns other contents of ${path}`);
  }
}

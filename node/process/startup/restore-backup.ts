/** Starts a new single-node cluster from a backup. The identity is written last, so a partial restore is never used. */
import { dirname } from 'node:path';
import { describeMissingFiles, findMissingContents } from '../../../protocol/backup/backup-chunks.js';
import {
  type BackupRecord,
  decodeClusterRecord,
  decodeMissingShard,
  decodeStartTimeMs,
  decodeTlsName,
  RECORD_KIND,
} from '../../../protocol/backup/backup-format.js';
import { decode } from '../../../protocol/encoding/codec.js';
import { bytes, text, tuple } from '../../../protocol/encoding/fields.js';
import { ConcordError } from '../../../protocol/errors.js';
import { LIMITS } from '../../../protocol/limits.js';
import type { Scheduler } from '../../../protocol/platform/env.js';
import { allGroupNames, COORDINATION_GROUP } from '../../../protocol/schema/routing.js';
import { shardGroupName, shardGroupNames } from '../../../protocol/schema/shards.js';
import { keyPrefixOf } from '../../engine/tables/checkpoint-view.js';
import { stringKey } from '../../engine/tables/table-keys.js';
import { type FileError, isOutOfSpace } from '../../environment/callbacks.js';
import type { Environment } from '../../environment/environment.js';
import { forEachPackedRow, RowPacker } from '../../environment/packed-rows.js';
import type { StateStore } from '../../environment/state-store.js';
import { ChunkStore } from '../../files/chunk-store.js';
import { hashChunk } from '../../files/chunks.js';
import { Bootstrap } from '../../network/bootstrap.js';
import { listFileRoots } from '../../replication/checkpoints/backup-exporter.js';
import { describeEntryBatch, type RecoveredEntryBatch } from '../../replication/groups/create-raft-group.js';
import { RowAssembler } from '../../replication/snapshots/chunks.js';
import { hashToString } from '../../services/files/rows.js';
import {
  type CheckpointMetadata,
  decodeCheckpointMetadata,
  encodeCheckpointMetadata,
} from '../../storage/checkpoint-metadata.js';
import { type Identity, newIdentity, readIdentity, writeIdentity } from '../../storage/identity.js';
import { type OpenedLog, openLog } from '../../storage/write-ahead-log.js';
import { BackupSource } from './backup-source.js';
import { failIfDiskFull } from './disk-full.js';
import { fromCallback, fromCallbackNonNull } from './join.js';
import { generateIncarnation, startError } from './load-identity.js';
import {
  createRowTransform,
  type EncodedRow,
  emptyShardRows,
  initialRows,
  newCheckpointMetadata,
  RESTORE_COUNTER_OFFSET,
  type RestoredCluster,
} from './new-cluster.js';
import { discardRestore, markRestoring, requireRestorable, unmarkRestoring } from './restore-marker.js';
import { checkShardCount, ShardSplitter } from './split-shards.js';

const TRANSACTION_BYTES = 4 << 20;
const CONCURRENT_CHUNK_WRITES_MAX = 16;
const USER_ROW_PREFIX = keyPrefixOf('users');

const GROUP_RECORD_SCHEMA = tuple(text(LIMITS.group_length_max), bytes(LIMITS.frame_bytes_max));

export interface RestoreOptions {
  readonly id: string;
  readonly cluster: string;
  readonly advertisedAddress: string;
  /** Absolute path of the data directory. */
  readonly data: string;
  /** The backup: a file, a pipe, or `-` for standard input. */
  readonly from: string;
  /** The number of shards of the new cluster, a multiple of the backup's. Default: the backup's. */
  readonly shards?: number | undefined;
}

export interface RestoreResult {
  /** The names of all restored users, including any that were removed after the backup. */
  readonly users: readonly string[];
  /** Shards that are missing from the backup. They are empty in the new cluster. */
  readonly missingShards: readonly string[];
  /** The number of files whose contents are missing from the backup. They are unreadable in the new cluster. */
  readonly missingFiles: number;
  /** When the backup began, in ms since 1970, or null if it has no timestamp. */
  readonly date: number | null;
  /** The name that the secrets of the restored users expect in a certificate, or '' if the backup has none. */
  readonly tlsName: string;
  readonly bytes: number;
  readonly sha256: string;
}

/** Describes a completed restore for the operator, including missing shards, missing files and restored users. */
export function describeRestore({ users, missingShards, missingFiles }: RestoreResult): string {
  const usersText =
    users.length === 0 ? '' : `; restored users, including any that were removed after the backup: ${users.join(', ')}`;
  const missingText =
    missingShards.length === 0 ? '' : `; shards missing from the backup, and now empty: ${missingShards.join(', ')}`;
  const warning =
    missingFiles === 0
      ? ''
      : `\nwarning: the backup is incomplete: it lacks ${describeMissingFiles(missingFiles)}. Run \`concord lost\` to list the unreadable files, and upload them again or remove them`;
  return `the backup was restored as a new single-node cluster${missingText}${usersText}${warning}`;
}

/**
 * Restores a backup into the data directory. Does nothing and returns null if the directory already has an identity, so
 * that a node can be restarted with the same arguments.
 * @throws ConcordError START_FAILED, BAD_CONFIG for the number of shards, or LOCAL_FILE if the backup is incomplete,
 * which leaves the directory empty
 */
export async function restoreBackup(env: Environment, options: RestoreOptions): Promise<RestoreResult | null> {
  const { files } = env;
  const { data } = options;
  if ((await fromCallback<Identity | null>((done) => readIdentity(files, data, done))) !== null) return null;
  await requireRestorable(files, data);
  const source = new BackupSource(options.from, data);
  try {
    const summary = await verifyArchive(source);
    const { shards: shardCount = summary.shards } = options;
    checkShardCount(summary.shards, shardCount);
    await markRestoring(files, data);
    const identity = bootstrapIdentity(env, options, shardCount);
    const { cluster, node, incarnation } = identity;
    const lowestToken = summary.coordination.index + RESTORE_COUNTER_OFFSET;
    const shards = shardCount === summary.shards ? undefined : shardCount;
    const newCluster = { cluster, node, incarnation, address: options.advertisedAddress, lowestToken, shards };
    const users: string[] = [];
    let contents: RestoredContents;
    try {
      // The caller may have created the data directory without syncing its name.
      await fromCallback<void>((done) => files.syncDirectory(dirname(data), done));
      contents = await writeBackupContents(env, data, source, summary, newCluster, users);
      await createLog(env, data, contents.checkpoints);
      await unmarkRestoring(files, data);
    } catch (error) {
      // If the cleanup fails too, the restore marker remains, and the first error is the one to report.
      await discardRestore(files, data).catch(() => {});
      if (!isOutOfSpace(error as FileError)) throw error;
      throw new ConcordError(
        'START_FAILED',
        `the backup does not fit in ${data} (${(error as Error).message}). Nothing was restored: add disk space, then retry`,
        { details: { cause: 'space' } },
      );
    }
    await fromCallback<void>((done) => writeIdentity(files, data, identity, done));
    const { missingFiles } = contents;
    const { date, tlsName } = summary;
    const missingShards = shardGroupNames(shardCount).filter((_, shard) =>
      summary.missingShards.includes(shardGroupName(shard % summary.shards)),
    );
    return { users, missingShards, missingFiles, date, tlsName, bytes: source.bytes, sha256: source.sha256 };
  } finally {
    await source.close();
  }
}

interface BackupSummary extends Pick<RestoreResult, 'missingShards' | 'date' | 'tlsName'> {
  readonly shards: number;
  readonly coordination: CheckpointMetadata;
}

/** Reads the whole backup before anything is written. @throws ConcordError LOCAL_FILE */
async function verifyArchive(source: BackupSource): Promise<BackupSummary> {
  let shards: number | undefined;
  let date: number | null = null;
  let tlsName = '';
  let lastGroup: ReturnType<typeof decodeGroupRecord> | undefined;
  const groups: string[] = [];
  const missingShards: string[] = [];
  for await (const record of source.records()) {
    shards ??= decodeClusterRecord(record).shards;
    if (record.kind === RECORD_KIND.date) date = decodeStartTimeMs(record);
    if (record.kind === RECORD_KIND.tlsName) tlsName = decodeTlsName(record);
    if (record.kind === RECORD_KIND.missing) missingShards.push(decodeMissingShard(record));
    if (record.kind !== RECORD_KIND.group) continue;
    lastGroup = decodeGroupRecord(record);
    groups.push(lastGroup.group);
  }
  const present = [...groups, ...missingShards];
  const expected = allGroupNames(shards ?? 0);
  if (
    lastGroup?.group !== COORDINATION_GROUP ||
    present.length !== expected.length ||
    !expected.every((group) => present.includes(group))
  )
    throw source.createError('the backup is incomplete: some Raft groups are missing', { cause: 'archive' });
  return { shards: shards ?? 0, coordination: lastGroup.metadata, missingShards, date, tlsName };
}

/** Returns the identity of a node that has just bootstrapped a single-node cluster. */
function bootstrapIdentity({ random }: Environment, { cluster, id }: RestoreOptions, shards: number): Identity {
  const bootstrap = new Bootstrap(newIdentity(cluster, id, generateIncarnation(random)), [id], shards);
  bootstrap.start();
  return bootstrap.identity;
}

interface RestoredContents extends Pick<RestoreResult, 'missingFiles'> {
  readonly checkpoints: ReadonlyMap<string, CheckpointMetadata>;
}

/** Writes the rows and file chunks, and adds user names to `users`. */
async function writeBackupContents(
  env: Environment,
  data: string,
  source: BackupSource,
  { coordination, missingShards, shards }: BackupSummary,
  cluster: RestoredCluster,
  users: string[],
): Promise<RestoredContents> {
  const checkpoints = new Map<string, CheckpointMetadata>();
  const store = await fromCallbackNonNull<StateStore>((done) => env.stores.open(`${data}/base`, done));
  const chunks = new ChunkStore(env.files, `${data}/files`, env.scheduler);
  const writes = new Set<Promise<void>>();
  let group: RestoredGroupWriter | null = null;
  try {
    for await (const record of source.records()) {
      if (record.kind === RECORD_KIND.rows) await group?.add(record.body);
      else {
        await group?.end();
        group = null;
      }
      if (record.kind === RECORD_KIND.group) {
        const { group: name, metadata: oldMetadata } = decodeGroupRecord(record);
        const metadata = newCheckpointMetadata(oldMetadata, cluster, checkpoints.size + 1);
        checkpoints.set(name, metadata);
        group = new RestoredGroupWriter(
          env.scheduler,
          store,
          name,
          metadata,
          cluster,
          users,
          initialRows(name, cluster),
        );
      }
      if (record.kind === RECORD_KIND.chunk) {
        const { body } = record;
        const write = fromCallback<void>((done) => chunks.write(hashChunk(body), body, done));
        // A failure surfaces when all writes are awaited. Until then it must not count as an unhandled rejection.
        write.catch(() => {});
        writes.add(write);
        if (writes.size === CONCURRENT_CHUNK_WRITES_MAX) {
          await Promise.all(writes);
          writes.clear();
        }
      }
    }
    await group?.end();
    await Promise.all(writes);
    for (const shard of missingShards) {
      const metadata = newCheckpointMetadata(coordination, cluster, checkpoints.size + 1);
      checkpoints.set(shard, metadata);
      await new RestoredGroupWriter(
        env.scheduler,
        store,
        shard,
        metadata,
        cluster,
        users,
        emptyShardRows(cluster),
      ).end();
    }
    if (cluster.shards !== undefined) {
      const splitter = new ShardSplitter(env, store, checkpoints, shards, cluster.shards);
      for (let shard = 0; shard < shards; shard++) await splitter.split(shard);
    }
    const { space } = checkpoints.get(COORDINATION_GROUP) as CheckpointMetadata;
    return { checkpoints, missingFiles: await countMissingFiles(store, space, chunks) };
  } finally {
    await Promise.allSettled(writes);
    await new Promise<void>((resolve) => chunks.close(resolve));
    await new Promise<void>((resolve) => store.close(resolve));
  }
}

/** No release marks a backup as lacking files, so this compares the restored files with the restored chunks. */
async function countMissingFiles(store: StateStore, space: number, chunks: ChunkStore): Promise<number> {
  const readIndexOrCheckPresence = (hash: Buffer, isIndex: boolean) =>
    new Promise<Buffer | null>((resolve) => {
      if (isIndex) chunks.read(hashToString(hash), (_, data) => resolve(data));
      else chunks.has(hashToString(hash), (isPresent) => resolve(isPresent ? Buffer.alloc(0) : null));
    });
  return (await findMissingContents([...listFileRoots(store, space)], readIndexOrCheckPresence)).files;
}

class RestoredGroupWriter {
  readonly #scheduler: Scheduler;
  readonly #store: StateStore;
  readonly #group: string;
  readonly #metadata: CheckpointMetadata;
  readonly #transform: ReturnType<typeof createRowTransform>;
  readonly #rowAssembler = new RowAssembler();
  readonly #packer = new RowPacker(TRANSACTION_BYTES);

  readonly #userNames: string[];

  constructor(
    scheduler: Scheduler,
    store: StateStore,
    group: string,
    metadata: CheckpointMetadata,
    cluster: RestoredCluster,
    users: string[],
    initial: Iterable<EncodedRow>,
  ) {
    this.#userNames = users;
    this.#scheduler = scheduler;
    this.#store = store;
    this.#group = group;
    this.#metadata = metadata;
    this.#transform = createRowTransform(cluster, metadata.index);
    for (const [key, value] of initial) this.#packer.put(key, value);
  }

  async add(packed: Buffer): Promise<void> {
    forEachPackedRow(this.#rowAssembler.add(packed), (key, value) => {
      const row = value && this.#transform(key, value);
      if (row !== null) this.#packer.put(...row);
      if (key.subarray(0, USER_ROW_PREFIX.length).equals(USER_ROW_PREFIX))
        this.#userNames.push(stringKey.decode(key.subarray(USER_ROW_PREFIX.length)));
    });
    if (this.#packer.isFull) await this.#commit(null);
  }

  async end(): Promise<void> {
    if (!this.#rowAssembler.isAtRowBoundary)
      throw startError(`the last row of ${this.#group} in the backup is truncated`);
    await this.#commit({ group: this.#group, bytes: encodeCheckpointMetadata(this.#metadata) });
  }

  #commit(metadata: { readonly group: string; readonly bytes: Buffer } | null): Promise<void> {
    const write = this.#store.begin();
    if (this.#packer.length > 0) write.add(this.#metadata.space, this.#packer.take());
    const committed = fromCallback<void>((done) => write.commit(metadata, done));
    return failIfDiskFull(this.#scheduler, () => this.#store.isDiskFull, committed);
  }
}

/** Creates a write-ahead log that continues after the checkpoints, as it would after a snapshot. */
async function createLog(
  { files, scheduler }: Environment,
  data: string,
  checkpoints: ReadonlyMap<string, CheckpointMetadata>,
): Promise<void> {
  let fail = (_: Error) => {};
  const failure = new Promise<never>((_, reject) => {
    fail = reject;
  });
  const options = {
    files,
    scheduler,
    directory: `${data}/log`,
    checkpoints: new Map(),
    decodeHeader: describeEntryBatch,
  };
  const { log } = await fromCallbackNonNull<OpenedLog<RecoveredEntryBatch>>((done) =>
    openLog({ ...options, fatal: (error) => fail(error) }, done),
  );
  const entries = [...checkpoints];
  const hardStates = entries.map(([group, { term }]) => ({ group, term, vote: '' }));
  const starts = entries.map(([group, { index, term }]) => ({ group, index, term }));
  const written = new Promise<void>((resolve) => log.append({ hardStates, starts, entryBatches: [] }, () => resolve()));
  await Promise.race([failIfDiskFull(scheduler, () => log.spaceStatus() === 'full', written), failure]);
  await new Promise<void>((resolve) => log.close(resolve));
}

function decodeGroupRecord({ body }: BackupRecord): { readonly group: string; readonly metadata: CheckpointMetadata } {
  const [group, metadata] = GROUP_RECORD_SCHEMA.check(decode(body));
  return { group, metadata: decodeCheckpointMetadata(metadata) };
}

/** Starts a new single-node cluster from a backup. The identity is written last, so a partial restore is never used. */
import { dirname } from 'node:path';
import { findMissingContents } from '../../../protocol/backup/backup-chunks.js';
import {
  type BackupRecord,
  decodeClusterRecord,
  decodeMissingShard,
  decodeStartTimeMs,
  decodeTlsName,
  RECORD_KIND,
} from '../../../protocol/backup/backup-format.js';
import { type BackupGaps, describeGaps } from '../../../protocol/backup/backup-gaps.js';
import { counterLevelAt, raiseCounter } from '../../../protocol/backup/counter-level.js';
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
import { halfRestoredQueueOf } from '../../replication/checkpoints/half-restored-queues.js';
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
  /** True for a copy that is only read. Its counters are exactly `RESTORE_COUNTER_OFFSET` above the backup's. */
  readonly isScratch?: boolean;
}

export interface RestoreResult extends BackupGaps {
  /** The identity of the backed-up cluster, if `identifiesCluster` is true for it. */
  readonly cluster: string;
  /** The names of all restored users, including any that were removed after the backup. */
  readonly users: readonly string[];
  /** When the backup began, in ms since 1970, or null if it has no timestamp. */
  readonly date: number | null;
  /** The name that the secrets of the restored users expect in a certificate, or '' if the backup has none. */
  readonly tlsName: string;
  readonly bytes: number;
  readonly sha256: string;
  /** The backup's `end` record in hexadecimal, by which a later start recognizes the file. */
  readonly fingerprint: string;
}

/** Describes a completed restore for the operator, including the restored users and what the backup lacks. */
export function describeRestore(result: RestoreResult): string {
  const { users, missingFiles, halfRestoredQueues } = result;
  const usersText =
    users.length === 0 ? '' : `; restored users, including any that were removed after the backup: ${users.join(', ')}`;
  const lines = describeGaps(result).map((gap) => `warning: the backup is incomplete: it ${gap}`);
  if (halfRestoredQueues.length > 0)
    lines.push('Repeat the `concord restore` of those queues, with the backup that it had begun with');
  if (missingFiles > 0)
    lines.push('Run `concord lost` to list the unreadable files, and upload them again or remove them');
  return [`the backup was restored as a new single-node cluster${usersText}`, ...lines].join('\n');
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
    const level = options.isScratch ? 0 : counterLevelAt(env.wall());
    const lowestToken = raiseCounter(summary.coordination.index, level);
    const shards = shardCount === summary.shards ? undefined : shardCount;
    const newCluster = { cluster, node, incarnation, address: options.advertisedAddress, level, lowestToken, shards };
    const names: RestoredNames = { users: [], halfRestoredQueues: [] };
    let contents: RestoredContents;
    try {
      // The caller may have created the data directory without syncing its name.
      await fromCallback<void>((done) => files.syncDirectory(dirname(data), done));
      contents = await writeBackupContents(env, data, source, summary, newCluster, names);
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
    const gaps = { missingShards, missingFiles, halfRestoredQueues: names.halfRestoredQueues.toSorted() };
    const archive = { bytes: source.bytes, sha256: source.sha256, fingerprint: source.fingerprint };
    return { cluster: summary.cluster, users: names.users, date, tlsName, ...gaps, ...archive };
  } finally {
    await source.close();
  }
}

interface BackupSummary extends Pick<RestoreResult, 'cluster' | 'missingShards' | 'date' | 'tlsName'> {
  readonly shards: number;
  readonly coordination: CheckpointMetadata;
}

/** Reads the whole backup before anything is written. @throws ConcordError LOCAL_FILE */
async function verifyArchive(source: BackupSource): Promise<BackupSummary> {
  let header: ReturnType<typeof decodeClusterRecord> | undefined;
  let date: number | null = null;
  let tlsName = '';
  let lastGroup: ReturnType<typeof decodeGroupRecord> | undefined;
  const groups: string[] = [];
  const missingShards: string[] = [];
  for await (const record of source.records()) {
    header ??= decodeClusterRecord(record);
    if (record.kind === RECORD_KIND.date) date = decodeStartTimeMs(record);
    if (record.kind === RECORD_KIND.tlsName) tlsName = decodeTlsName(record);
    if (record.kind === RECORD_KIND.missing) missingShards.push(decodeMissingShard(record));
    if (record.kind !== RECORD_KIND.group) continue;
    lastGroup = decodeGroupRecord(record);
    groups.push(lastGroup.group);
  }
  const present = [...groups, ...missingShards];
  const { cluster = '', shards = 0 } = header ?? {};
  const expected = allGroupNames(shards);
  if (
    lastGroup?.group !== COORDINATION_GROUP ||
    present.length !== expected.length ||
    !expected.every((group) => present.includes(group))
  )
    throw source.createError('the backup is incomplete: some Raft groups are missing', { cause: 'archive' });
  return { cluster, shards, coordination: lastGroup.metadata, missingShards, date, tlsName };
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

interface RestoredNames {
  readonly users: string[];
  readonly halfRestoredQueues: string[];
}

/** Writes the rows and file chunks, and adds the names that the rows contain to `names`. */
async function writeBackupContents(
  env: Environment,
  data: string,
  source: BackupSource,
  { coordination, missingShards, shards }: BackupSummary,
  cluster: RestoredCluster,
  names: RestoredNames,
): Promise<RestoredContents> {
  const checkpoints = new Map<string, CheckpointMetadata>();
  const backupIndexes = new Map<string, number>();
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
        backupIndexes.set(name, oldMetadata.index);
        group = new RestoredGroupWriter(
          env.scheduler,
          store,
          name,
          metadata,
          createRowTransform(cluster, metadata.index, oldMetadata.index),
          names,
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
        () => null,
        names,
        emptyShardRows(cluster),
      ).end();
    }
    if (cluster.shards !== undefined) {
      const splitter = new ShardSplitter(env, store, checkpoints, shards, cluster.shards);
      for (let shard = 0; shard < shards; shard++)
        await splitter.split(shard, backupIndexes.get(shardGroupName(shard)) ?? coordination.index);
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

  readonly #names: RestoredNames;

  constructor(
    scheduler: Scheduler,
    store: StateStore,
    group: string,
    metadata: CheckpointMetadata,
    transform: ReturnType<typeof createRowTransform>,
    names: RestoredNames,
    initial: Iterable<EncodedRow>,
  ) {
    this.#names = names;
    this.#scheduler = scheduler;
    this.#store = store;
    this.#group = group;
    this.#metadata = metadata;
    this.#transform = transform;
    for (const [key, value] of initial) this.#packer.put(key, value);
  }

  async add(packed: Buffer): Promise<void> {
    forEachPackedRow(this.#rowAssembler.add(packed), (key, value) => {
      const row = value && this.#transform(key, value);
      if (row !== null) this.#packer.put(...row);
      if (key.subarray(0, USER_ROW_PREFIX.length).equals(USER_ROW_PREFIX))
        this.#names.users.push(stringKey.decode(key.subarray(USER_ROW_PREFIX.length)));
      const queue = value === null ? undefined : halfRestoredQueueOf(key, value);
      if (queue !== undefined) this.#names.halfRestoredQueues.push(queue);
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

/** Reads selected queues, keys and files from a backup for `concord restore`. No log entry is applied, so no timer fires. */

import { randomBytes } from 'node:crypto';
import { findMissingContents, listFileChunks } from '../../../protocol/backup/backup-chunks.js';
import { RESTORE_COUNTER_OFFSET } from '../../../protocol/backup/counter-level.js';
import type { ExportedFile, ExportMessage, ExportRequest, Selection } from '../../../protocol/backup/export-stream.js';
import { ConcordError } from '../../../protocol/errors.js';
import { COORDINATION_GROUP } from '../../../protocol/schema/routing.js';
import { parseBullMQKey } from '../../../protocol/schema/services/queues/bullmq-format.js';
import { VALUE_ID_LENGTH } from '../../../protocol/schema/services/queues/job-chunks.js';
import { QUEUE_RESTORE_SERVICE } from '../../../protocol/schema/services/queues/queue-restore.js';
import { hashedPart, shardGroupName, shardOf } from '../../../protocol/schema/shards.js';
import { compileGlob, literalPrefixOf } from '../../engine/glob.js';
import type { Instant } from '../../engine/service.js';
import type { Environment } from '../../environment/environment.js';
import type { StateStore } from '../../environment/state-store.js';
import { CoherenceService } from '../../services/cache/coherence-service.js';
import { FileService } from '../../services/files/file-service.js';
import { decodeDescription, hashToBuffer, hashToString, type VersionRow } from '../../services/files/rows.js';
import { BullMQService } from '../../services/queues/bullmq/bullmq-service.js';
import { isDeclared } from '../../services/queues/bullmq/queue-keys.js';
import { ShardQueueService } from '../../services/queues/queues.js';
import { QueueExporter } from '../../services/queues/restore/queue-exporter.js';
import type { GroupMachine } from '../../state-machine/group-machine.js';
import { type CheckpointMetadata, readCheckpointMetadata } from '../../storage/checkpoint-metadata.js';
import { fromCallbackNonNull } from '../startup/join.js';
import { OfflineStateMachine } from '../startup/offline-machine.js';
import type { RestoreResult } from '../startup/restore-backup.js';
import { ChunkReader } from './chunk-reader.js';
import { restoreToScratch } from './trial-restore.js';

const UNREADABLE_PATHS_MAX = 100;
const IDS_PER_MESSAGE = QUEUE_RESTORE_SERVICE.limits.restore_records_max.value;

interface LoadedGroup {
  readonly machine: GroupMachine;
  readonly takenAt: Instant & { readonly wall: number };
}

/** `data` must be an empty directory, which the caller deletes afterwards. @throws ConcordError LOCAL_FILE */
export async function* exportBackup(
  env: Environment,
  from: string,
  data: string,
  request: ExportRequest,
): AsyncGenerator<ExportMessage> {
  const restored = await restoreToScratch(env, from, data);
  const store = await fromCallbackNonNull<StateStore>((done) => env.stores.open(`${data}/base`, done));
  const chunks = await ChunkReader.open(`${data}/files`);
  try {
    yield* new BackupExport(env, store, chunks, restored, request).messages();
  } finally {
    await chunks.close();
    await new Promise<void>((resolve) => store.close(resolve));
  }
}

/** Loads one Raft group at a time, and again for each pass, so that its memory use is that of the largest group. */
class BackupExport {
  readonly #env: Environment;
  readonly #store: StateStore;
  readonly #chunks: ChunkReader;
  readonly #restored: RestoreResult;
  readonly #checkpoints: ReadonlyMap<string, CheckpointMetadata>;
  readonly #patterns: { kind: keyof Selection; text: string; matches(name: string): boolean; isUsed: boolean }[];
  readonly #isMerge: boolean;
  /** All passes must agree on what has expired. */
  readonly #now = Date.now();
  readonly #omitted = { expired_keys: 0, ephemeral_keys: 0, expired_files: 0, earlier_versions: 0 };
  readonly #unreadable = new Set<string>();

  constructor(
    env: Environment,
    store: StateStore,
    chunks: ChunkReader,
    restored: RestoreResult,
    request: ExportRequest,
  ) {
    this.#env = env;
    this.#store = store;
    this.#chunks = chunks;
    this.#restored = restored;
    this.#isMerge = request.merge;
    this.#checkpoints = readCheckpointMetadata(store);
    this.#patterns = (['queue', 'key', 'file'] as const).flatMap((kind) =>
      request[kind].map((text) => ({ kind, text, matches: compileGlob(text), isUsed: false })),
    );
  }

  async *messages(): AsyncGenerator<ExportMessage> {
    const shards = [...this.#checkpoints.keys()].filter((group) => group !== COORDINATION_GROUP);
    const queuesByShard = new Map<string, Set<string>>();
    const partial_queues: string[] = [];
    for (const shard of this.#selects('queue') || this.#selects('key') ? shards : []) {
      const group = await this.#load(shard);
      const exporter = this.#exporterOf(group);
      const queues = new Set([...exporter.queueNames()].filter((queue) => this.#matches('queue', queue)).sort());
      // The jobs of a partial queue can lack their flows, so they must not run.
      for (const queue of queues) if (exporter.isPartial(queue) && queues.delete(queue)) partial_queues.push(queue);
      queuesByShard.set(shard, queues);
      for (const queue of queues) {
        const outline = exporter.outline(queue);
        // The scratch copy has the counters of a new cluster.
        yield ['queue', { ...outline, last_id: outline.last_id - RESTORE_COUNTER_OFFSET }, this.#restored.sha256];
        if (this.#isMerge) yield* listJobs(exporter, queue);
      }
      // The check of a BullMQ queue's key depends on that of its queue.
      yield ['barrier'];
      yield* this.#keysOf(group, queues, 'all');
    }
    for (const [file, version] of await this.#listFiles()) {
      const missing = await findMissingContents([[hashToBuffer(version.root), version.size]], this.#readChunk);
      if (missing.files === 0) yield ['file', file];
      else this.#unreadable.add(file.path);
    }
    const { sha256: archive, cluster, date } = this.#restored;
    const missing_shards = [...new Set(this.#patterns.flatMap((pattern) => this.#missingShardsOf(pattern)))].sort();
    // Only a pattern that names something can have a typing error.
    const unmatched = this.#patterns
      .filter((pattern) => !pattern.isUsed && pattern.text !== '*' && this.#missingShardsOf(pattern).length === 0)
      .map(({ kind, text }) => `--${kind} ${text}`);
    const unreadable = {
      unreadable_files: this.#unreadable.size,
      unreadable_paths: [...this.#unreadable].slice(0, UNREADABLE_PATHS_MAX),
    };
    yield [
      'summary',
      { archive, cluster, date, missing_shards, partial_queues, unmatched, ...this.#omitted, ...unreadable },
    ];
    // The queues go first, because they refuse other writes until they have ended.
    for (const [shard, queues] of queuesByShard)
      if (queues.size > 0) {
        const group = await this.#load(shard);
        yield* this.#isMerge ? this.#exportForMerge(group, queues) : this.#exportQueues(group, queues);
      }
    for (const [shard, queues] of this.#selects('key') ? queuesByShard : [])
      yield* this.#keysOf(await this.#load(shard), queues, 'others');
    yield ['barrier'];
    for (const [file, { root, size }] of await this.#listFiles()) {
      if (this.#unreadable.has(file.path)) continue;
      yield ['file', file];
      for (const hash of await listFileChunks(hashToBuffer(root), size, this.#readChunk)) {
        const chunk = await this.#readChunk(hash);
        if (chunk === null) throw new ConcordError('LOCAL_FILE', `the temporary copy of ${file.path} is corrupt`);
        yield ['chunk', chunk];
      }
    }
    yield ['done'];
  }

  *#exportQueues(group: LoadedGroup, queues: ReadonlySet<string>): Iterable<ExportMessage> {
    const exporter = this.#exporterOf(group);
    for (const stage of ['jobs', 'links'] as const) {
      for (const queue of queues) {
        yield ['steps', queue];
        yield* exporter.steps(queue, stage);
      }
      yield ['barrier'];
    }
    yield* this.#keysOf(group, queues, 'bullmq');
    yield ['barrier'];
    for (const queue of queues) yield ['end', queue];
  }

  /** The keys go first, because a scheduler's job can run at once, and then needs its scheduler. */
  *#exportForMerge(group: LoadedGroup, queues: ReadonlySet<string>): Iterable<ExportMessage> {
    const exporter = this.#exporterOf(group);
    yield* this.#keysOf(group, queues, 'bullmq');
    yield ['barrier'];
    for (const queue of queues) {
      yield ['steps', queue];
      yield* exporter.mergeSteps(queue);
    }
    yield ['barrier'];
  }

  /** Returns the shards that the backup lacks, and that can have a name which matches the pattern. */
  #missingShardsOf({ kind, text }: { kind: keyof Selection; text: string }): readonly string[] {
    const { missingShards } = this.#restored;
    if (kind === 'file') return [];
    const prefix = literalPrefixOf(text);
    if (prefix !== text && hashedPart(prefix) === prefix) return missingShards;
    return missingShards.filter((shard) => shard === shardGroupName(shardOf(prefix, this.#checkpoints.size - 1)));
  }

  /** Yields the keys of the selected BullMQ `queues`, the other selected keys, or all of them. */
  *#keysOf({ machine, takenAt }: LoadedGroup, queues: ReadonlySet<string>, part: 'bullmq' | 'others' | 'all') {
    const { keys, bindings } = (machine.service(CoherenceService) as CoherenceService).arbiter.directory;
    const { jobs } = machine.service(BullMQService) as BullMQService;
    const bullMQQueues = new Set([...queues].filter((queue) => isDeclared(jobs, queue)));
    if (bullMQQueues.size === 0 && (part === 'bullmq' || !this.#selects('key'))) return;
    for (const [key, value] of keys.entries()) {
      const { queue = '', kind } = (bullMQQueues.size > 0 && parseBullMQKey(key)) || {};
      // A merge leaves the metadata alone, which has the queue's settings.
      const isOfQueue =
        bullMQQueues.has(queue) && kind !== 'client' && kind !== 'worker' && !(this.#isMerge && kind === 'meta');
      const isSelected = this.#matches('key', key) || isOfQueue;
      const row = isSelected && part !== (isOfQueue ? 'others' : 'bullmq') ? keys.find(key) : undefined;
      if (row === undefined) continue;
      const expires_at = toUnix(row.expires, takenAt);
      const owner = {
        queue: isOfQueue ? queue : null,
        is_optional: isOfQueue && (kind === 'meta' || kind === 'metrics'),
      };
      if (bindings.has(key)) this.#omitted.ephemeral_keys++;
      else if (expires_at > 0 && expires_at <= this.#now) this.#omitted.expired_keys++;
      else yield ['key', { key, value, expires_at, is_evictable: row.rank !== undefined, ...owner }] as const;
    }
  }

  async #listFiles(): Promise<Iterable<readonly [ExportedFile, VersionRow]>> {
    return this.#selects('file') ? this.#filesOf(await this.#load(COORDINATION_GROUP)) : [];
  }

  *#filesOf({ machine, takenAt }: LoadedGroup): Iterable<readonly [ExportedFile, VersionRow]> {
    const files = machine.service(FileService) as FileService;
    for (let next = files.fileAfter(''); next !== undefined; next = files.fileAfter(next[0])) {
      const [path, { versions, expiresAt }] = next;
      const version = files.newest(path);
      if (version === undefined || !this.#matches('file', path)) continue;
      const expires_at = toUnix(expiresAt, takenAt);
      if (expires_at > 0 && expires_at <= this.#now) {
        this.#omitted.expired_files++;
        continue;
      }
      this.#omitted.earlier_versions += versions.length - 1;
      const [type, metadata] = decodeDescription(files.descriptionOf(version.number));
      const sha256 = hashToBuffer(version.sha256 || version.root).toString('hex');
      yield [{ path, size: version.size, sha256, type, metadata, expires_at }, version];
    }
  }

  readonly #readChunk = (hash: Buffer) => this.#chunks.read(hashToString(hash));

  #selects(kind: keyof Selection): boolean {
    return this.#patterns.some((pattern) => pattern.kind === kind);
  }

  #matches(kind: keyof Selection, name: string): boolean {
    const matching = this.#patterns.filter((pattern) => pattern.kind === kind && pattern.matches(name));
    for (const pattern of matching) pattern.isUsed = true;
    return matching.length > 0;
  }

  #exporterOf({ machine, takenAt }: LoadedGroup): QueueExporter {
    const createValueId = () => randomBytes(VALUE_ID_LENGTH / 2).toString('hex');
    return new QueueExporter(
      machine.service(ShardQueueService) as ShardQueueService,
      takenAt,
      this.#now,
      createValueId,
    );
  }

  async #load(group: string): Promise<LoadedGroup> {
    const metadata = this.#checkpoints.get(group) as CheckpointMetadata;
    const { machine } = await OfflineStateMachine.load(
      this.#env,
      this.#store,
      group,
      metadata,
      this.#checkpoints.size - 1,
    );
    const { timeline, rules, time } = machine;
    // A group that has never logged the time of day continues from the time of the backup, or else from now.
    const wall = timeline.wallAt(time) || (this.#restored.date ?? this.#now);
    return {
      machine,
      takenAt: {
        time,
        date: timeline.dateAt(time),
        wall,
        hasTimestamp: timeline.hasTimestamp,
        rulesVersion: rules.version,
      },
    };
  }
}

function* listJobs(exporter: QueueExporter, queue: string): Iterable<ExportMessage> {
  let [ids, idsInFlows]: [number[], number[]] = [[], []];
  for (const [id, isInFlow] of exporter.mergeCandidates(queue)) {
    if (isInFlow) idsInFlows.push(id);
    if (ids.push(id) < IDS_PER_MESSAGE) continue;
    yield ['jobs', queue, ids, idsInFlows];
    [ids, idsInFlows] = [[], []];
  }
  yield ['jobs', queue, ids, idsInFlows];
}

/** 0 means never on both clocks. */
function toUnix(date: number, takenAt: LoadedGroup['takenAt']): number {
  return date === 0 ? 0 : Math.max(1, Math.min(takenAt.wall + (date - takenAt.date), Number.MAX_SAFE_INTEGER));
}

/** Reads the state of a running cluster and encodes it as a backup archive. */
import { ChunkCollector, type FileRoot, type MissingContents } from '../../../../protocol/backup/backup-chunks.js';
import { BackupWriter, RECORD_KIND } from '../../../../protocol/backup/backup-format.js';
import type { BackupGaps } from '../../../../protocol/backup/backup-gaps.js';
import type { Cluster } from '../../../../protocol/client/index.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import { freeMemory } from '../../../../protocol/encoding/free-memory.js';
import { COORDINATION_GROUP } from '../../../../protocol/schema/routing.js';
import type { CommandCall } from '../../../connection/command-call.js';
import { advice, suggest } from '../../../syntax/advice.js';
import { ProgressMeter } from '../progress-meter.js';
import { BackupError } from './backup-error.js';
import { BackupRequester, type FilesExport } from './backup-requester.js';

/** The coordination group is exported at most this often, so that a backup ends even if files are purged constantly. */
const COORDINATION_EXPORTS_MAX = 10;

interface BackupStartResponse {
  readonly reading: number;
  readonly head: Buffer;
}
interface BackupPartResponse {
  readonly rows: Buffer;
  readonly files: readonly FileRoot[];
  /** Nodes of release 0.10.0 omit this, and only `--verify` then finds such queues. */
  readonly half_restored?: readonly string[];
}

/** A record of the archive that is not yet encoded. It is the only holder of its body. */
type PendingRecord = readonly [kind: number, body: Buffer];

export class ClusterBackupReader {
  bytes = 0;
  groups = 0;
  chunks = 0;
  readonly unflushedNodes: string[] = [];
  readonly #missingShards: string[] = [];
  readonly #halfRestoredQueues: string[] = [];
  readonly #cluster: Cluster;
  readonly #call: CommandCall;
  readonly #requester: BackupRequester;
  readonly #allowsMissingShards: boolean;
  readonly #writer = new BackupWriter();
  readonly #takenAt = Date.now();
  readonly #collector = new ChunkCollector((hash) => this.#requester.readChunk(hash, this.#filesExport));
  readonly #meter = new ProgressMeter(performance.now());
  #filesExport: FilesExport | undefined;

  constructor(cluster: Cluster, call: CommandCall, allowsMissingShards: boolean) {
    this.#cluster = cluster;
    this.#call = call;
    this.#requester = new BackupRequester(cluster, call);
    this.#allowsMissingShards = allowsMissingShards;
  }

  /** Valid once the archive has been read. */
  get missing(): MissingContents {
    return this.#collector.missing;
  }

  /** Valid once the archive has been read. */
  get gaps(): BackupGaps {
    const halfRestoredQueues = this.#halfRestoredQueues.toSorted();
    return { missingShards: this.#missingShards, halfRestoredQueues, missingFiles: this.missing.files };
  }

  /**
   * Flushes caches and probes all Raft groups concurrently, before any output. Returns the cluster's identity.
   * @throws ConcordError NO_LEADER
   */
  async prepare(): Promise<string> {
    const { groups, members } = this.#cluster;
    const leaders = Promise.all(groups.map((group) => this.#requester.findLeader(group)));
    const isServing = leaders.then((found) => !found.includes(null));
    const [found, isFlushed] = await Promise.all([
      leaders,
      Promise.all(members.map(({ id }) => this.#requester.flushCache(id, isServing))),
      isServing,
    ]);
    this.unflushedNodes.push(...members.flatMap(({ id }, i) => (isFlushed[i] ? [] : [id])).sort());
    this.#omitGroups(groups.filter((_, i) => found[i] === null));
    return this.#requester.waitForIdentity();
  }

  /** The caller becomes the only holder of each piece. */
  async *readArchive(identity: string): AsyncGenerator<Buffer, void, undefined> {
    const shards = this.#cluster.groups.filter((group) => group !== COORDINATION_GROUP);
    yield this.#count(this.#writer.begin(identity, shards.length));
    yield this.#count(this.#writer.addDate(this.#takenAt));
    const { secretTemplate } = this.#call;
    if (secretTemplate !== null) yield this.#count(this.#writer.addTlsName(secretTemplate.tls_name));
    for (const shard of shards) {
      for await (const record of this.#readGroup(shard, [])) yield this.#encode(record);
      if (this.#missingShards.includes(shard)) yield this.#count(this.#writer.addMissingShard(shard));
      else this.groups++;
    }
    // Read the coordination group last, so that it includes every session and lock that the shards refer to.
    for await (const record of this.#readFilesAndCoordination()) yield this.#encode(record);
    this.groups++;
    yield this.#count(this.#writer.end());
  }

  /**
   * A file's chunks can be deleted after the export that lists the file, as by a purge. The coordination group's rows
   * are therefore held back until their chunks are read, and are exported again if one is missing. A chunk that two
   * successive exports lack is not explained by a deletion.
   */
  async *#readFilesAndCoordination(): AsyncGenerator<PendingRecord, void, undefined> {
    for (let exports = 1; ; exports++) {
      const files: FileRoot[] = [];
      const records: PendingRecord[] = [];
      for await (const record of this.#readGroup(COORDINATION_GROUP, files)) records.push(record);
      const missedBefore = this.missing.chunks;
      for await (const chunk of this.#collector.collect(files)) {
        this.chunks++;
        yield [RECORD_KIND.chunk, chunk];
      }
      const isFinal = [...this.missing.chunks].every((hash) => missedBefore.has(hash));
      if (isFinal || exports === COORDINATION_EXPORTS_MAX) return yield* records;
      if (exports === 1) await this.#requester.waitForAllNodes();
    }
  }

  /** Omits unavailable Raft groups from the backup. @throws ConcordError NO_LEADER if that is not allowed */
  #omitGroups(groups: readonly string[]): void {
    const hasCoordination = groups.includes(COORDINATION_GROUP);
    if (!hasCoordination && (groups.length === 0 || this.#allowsMissingShards)) {
      this.#missingShards.push(...groups);
      return;
    }
    const outlook = hasCoordination
      ? 'No backup is possible without the coordination group (c)'
      : 'If they cannot be brought back, --allow-missing-shards writes only the other shards: keep your last complete backup too';
    const message = `cannot back up, because these Raft groups are unavailable: ${groups.join(', ')}. ${outlook}`;
    const hint = advice`Run ${suggest('health')} for the cause, start the nodes that are down, and run the backup again.`;
    throw new BackupError('NO_LEADER', message, hint, { groups });
  }

  /** Yields nothing for a shard that is omitted. Adds the file versions in the Raft group's rows to `files`. */
  async *#readGroup(group: string, files: FileRoot[]): AsyncGenerator<PendingRecord, void, undefined> {
    if (this.#missingShards.includes(group)) return;
    const response = await this.#requester.beginExport(group);
    if (response === null) return this.#omitGroups([group]);
    const { reading, head } = response.value as BackupStartResponse;
    if (group === COORDINATION_GROUP) this.#filesExport = { node: response.node, reading };
    yield [RECORD_KIND.group, encode([group, head])];
    const readPart = (part: number) => this.#requester.read({ reading, part }, response.node);
    for (let part = 0, next = readPart(part); ;) {
      const { rows, files: partFiles, half_restored = [] } = (await next) as BackupPartResponse;
      for (const queue of half_restored) this.#halfRestoredQueues.push(queue);
      if (rows.length === 0 && partFiles.length === 0) break;
      // The node reads the next part while this one is written. A failure surfaces in its turn.
      next = readPart(++part);
      next.catch(() => {});
      if (rows.length > 0) yield [RECORD_KIND.rows, rows];
      files.push(...partFiles);
    }
  }

  #encode([kind, body]: PendingRecord): Buffer {
    const piece = this.#writer.add(kind, body);
    freeMemory(body);
    return this.#count(piece);
  }

  /** Adds `piece` to the size of the archive, and reports progress. */
  #count(piece: Buffer): Buffer {
    this.bytes += piece.length;
    const text = this.#meter.update(performance.now(), { bytes: this.bytes, total: null });
    if (text !== null) this.#call.updateMeter(text);
    return piece;
  }
}

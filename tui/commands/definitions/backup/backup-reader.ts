/** Reads the state of a running cluster and encodes it as a backup archive. */
import { createHash } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { type FileRoot, readChunks } from '../../../../protocol/backup/backup-chunks.js';
import { BackupWriter, RECORD_KIND } from '../../../../protocol/backup/backup-format.js';
import type { Cluster } from '../../../../protocol/client/index.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { COORDINATION_GROUP } from '../../../../protocol/schema/routing.js';
import type { CommandCall } from '../../../connection/command-call.js';
import { advice, suggest } from '../../../syntax/advice.js';
import { ProgressMeter } from '../progress-meter.js';
import { BackupError } from './backup-error.js';
import { BackupRequester } from './backup-requester.js';

/** Backups are throttled so that they do not slow down client commands. */
const BACKUP_BYTES_PER_S_MAX = 24 << 20;

interface BackupStartResponse {
  readonly reading: number;
  readonly head: Buffer;
}
interface BackupPartResponse {
  readonly rows: Buffer;
  readonly files: readonly FileRoot[];
}

export class ClusterBackupReader {
  bytes = 0;
  groups = 0;
  chunks = 0;
  missingChunks = 0;
  readonly missingShards: string[] = [];
  readonly unflushedNodes: string[] = [];
  readonly #cluster: Cluster;
  readonly #call: CommandCall;
  readonly #requester: BackupRequester;
  readonly #allowsMissingShards: boolean;
  readonly #writer = new BackupWriter();
  readonly #takenAt = Date.now();
  #startedAt = performance.now();
  readonly #meter = new ProgressMeter(this.#startedAt);

  constructor(cluster: Cluster, call: CommandCall, allowsMissingShards: boolean) {
    this.#cluster = cluster;
    this.#call = call;
    this.#requester = new BackupRequester(cluster, call);
    this.#allowsMissingShards = allowsMissingShards;
  }

  /** Flushes caches and probes all Raft groups concurrently, before any output. @throws ConcordError NO_LEADER */
  async prepare(): Promise<void> {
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
  }

  async *readArchive(): AsyncGenerator<Buffer, void, undefined> {
    this.#startedAt = performance.now();
    const shards = this.#cluster.groups.filter((group) => group !== COORDINATION_GROUP);
    yield await this.#throttle(this.#writer.begin('concord', shards.length));
    yield await this.#throttle(this.#writer.addDate(this.#takenAt));
    const files: FileRoot[] = [];
    // Read the coordination group last, so that it includes every session and lock that the shards refer to.
    for (const group of [...shards, COORDINATION_GROUP])
      for await (const piece of this.#readGroup(group, files)) yield await this.#throttle(piece);
    for await (const chunk of readChunks(files, (hash) => this.#fetchChunk(hash))) {
      if (chunk === null) this.missingChunks++;
      else {
        yield await this.#throttle(this.#writer.add(RECORD_KIND.chunk, chunk));
        this.chunks++;
      }
    }
    yield await this.#throttle(this.#writer.end());
  }

  /** Omits unavailable Raft groups from the backup. @throws ConcordError NO_LEADER if that is not allowed */
  #omitGroups(groups: readonly string[]): void {
    const hasCoordination = groups.includes(COORDINATION_GROUP);
    if (!hasCoordination && (groups.length === 0 || this.#allowsMissingShards)) {
      this.missingShards.push(...groups);
      return;
    }
    const outlook = hasCoordination
      ? 'No backup is possible without the coordination group (c)'
      : 'If they cannot be brought back, --allow-missing-shards saves only the other shards: write that backup to a new file, and keep your last complete one';
    const message = `cannot back up, because these Raft groups are unavailable: ${groups.join(', ')}. ${outlook}`;
    const hint = advice`Run ${suggest('health')} for the cause, start the nodes that are down, and run the backup again.`;
    throw new BackupError('NO_LEADER', message, hint, { groups });
  }

  async *#readGroup(group: string, files: FileRoot[]): AsyncGenerator<Buffer, void, undefined> {
    const isMissing = this.missingShards.includes(group);
    const requestedAt = performance.now();
    const response = isMissing ? null : await this.#requester.beginExport(group);
    // The time of a long checkpoint must not be made up for by exceeding the rate limit.
    this.#startedAt += performance.now() - requestedAt;
    if (response === null) {
      if (!isMissing) this.#omitGroups([group]);
      yield this.#writer.addMissingShard(group);
      return;
    }
    const { reading, head } = response.value as BackupStartResponse;
    yield this.#writer.add(RECORD_KIND.group, encode([group, head]));
    for (let part = 0; ; part++) {
      const { rows, files: partFiles } = (await this.#requester.read(
        { reading, part },
        response.node,
      )) as BackupPartResponse;
      if (rows.length > 0) yield this.#writer.add(RECORD_KIND.rows, rows);
      else if (partFiles.length === 0) break;
      files.push(...partFiles);
    }
    this.groups++;
  }

  /** Returns null if no node has the chunk. Tries every member, because some may be unable to reach its holder. */
  async #fetchChunk(hash: Buffer): Promise<Buffer | null> {
    const members = this.#cluster.members.filter(({ connected }) => connected).map(({ id }) => id);
    for (const node of [undefined, ...members]) {
      const data = (await this.#requester.read({ chunk: hash }, node).catch((error: unknown) => {
        if (error instanceof ConcordError && error.code === 'NO_COPY') return null;
        throw error;
      })) as Buffer | null;
      if (data === null) continue;
      if (createHash('sha256').update(data).digest().equals(hash)) return data;
      throw new ConcordError('NO_COPY', `file chunk ${hash.toString('hex')} arrived corrupt`);
    }
    return null;
  }

  /** Delays `piece` of the archive as needed to stay below `BACKUP_BYTES_PER_S_MAX`, and reports progress. */
  async #throttle(piece: Buffer): Promise<Buffer> {
    this.bytes += piece.length;
    const ahead_ms = (this.bytes / BACKUP_BYTES_PER_S_MAX) * 1000 - (performance.now() - this.#startedAt);
    if (ahead_ms > 1) await sleep(ahead_ms);
    const text = this.#meter.update(performance.now(), { bytes: this.bytes, total: null });
    if (text !== null) this.#call.updateMeter(text);
    return piece;
  }
}

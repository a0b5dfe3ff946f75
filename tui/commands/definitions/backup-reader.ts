/** Reads the state of a running cluster and encodes it as a backup archive. */
import { createHash } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { type FileRoot, readChunks } from '../../../protocol/backup/backup-chunks.js';
import { BackupWriter, RECORD_KIND } from '../../../protocol/backup/backup-format.js';
import type { Cluster, Receipt } from '../../../protocol/client/index.js';
import { encode } from '../../../protocol/encoding/codec.js';
import { ConcordError, type ErrorCode } from '../../../protocol/errors.js';
import { COORDINATION_GROUP } from '../../../protocol/schema/routing.js';
import type { CommandCall } from '../../connection/command-call.js';
import { ProgressMeter } from './progress-meter.js';

/** Backups are throttled so that they do not slow down client commands. */
const BACKUP_BYTES_PER_S_MAX = 24 << 20;
const RETRY_DELAY_MS = 100;
const UNAVAILABLE_CODES: ReadonlySet<ErrorCode> = new Set([
  'NOT_LEADER',
  'NO_LEADER',
  'MOVED',
  'UNREACHABLE',
  'STOPPING',
  'DEADLINE',
  'TIMEOUT',
]);
/** An unanswered probe is resent after this time, because another node may have become the leader. */
const LEADER_PROBE_TIMEOUT_MS = 2000;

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
  readonly #allowsMissingShards: boolean;
  readonly #writer = new BackupWriter();
  readonly #takenAt = Date.now();
  #startedAt = performance.now();
  readonly #meter = new ProgressMeter(this.#startedAt);

  constructor(cluster: Cluster, call: CommandCall, allowsMissingShards: boolean) {
    this.#cluster = cluster;
    this.#call = call;
    this.#allowsMissingShards = allowsMissingShards;
  }

  /** Flushes caches and probes all Raft groups concurrently, before any output. @throws ConcordError NO_LEADER */
  async prepare(): Promise<void> {
    const { groups, members } = this.#cluster;
    const [isAvailable] = await Promise.all([
      Promise.all(groups.map((group) => this.#isAvailable(group))),
      Promise.all(members.map(({ id }) => this.#flushCache(id))),
    ]);
    this.unflushedNodes.sort();
    this.#omitGroups(groups.filter((_, i) => !isAvailable[i]));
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

  /** Makes the node write the cache values that it has only in memory to the Raft log. */
  async #flushCache(node: string): Promise<void> {
    await this.#cluster.admin('cache', { flush: true }, this.#call.callOptions(node)).catch((error: unknown) => {
      if (!(error instanceof ConcordError) || error.code === 'CANCELLED' || error.code === 'FORBIDDEN') throw error;
      this.unflushedNodes.push(node);
    });
  }

  async #isAvailable(group: string): Promise<boolean> {
    try {
      return (await this.#callLeader(group, { probe: group }, LEADER_PROBE_TIMEOUT_MS)) !== null;
    } catch (error) {
      // Release 0.2.0 has no probes, so an unavailable Raft group is only detected when it is read.
      if (error instanceof ConcordError && error.code === 'INVALID') return true;
      throw error;
    }
  }

  /** Omits unavailable Raft groups from the backup. @throws ConcordError NO_LEADER if that is not allowed */
  #omitGroups(groups: readonly string[]): void {
    const hasCoordination = groups.includes(COORDINATION_GROUP);
    if (!hasCoordination && (groups.length === 0 || this.#allowsMissingShards)) {
      this.missingShards.push(...groups);
      return;
    }
    const advice = hasCoordination
      ? 'No backup is possible while the coordination group (c) is unavailable: start the nodes that are down, or use `concord-node recover` if they are lost'
      : 'Start the nodes that are down, or pass --allow-missing-shards to back up the other shards';
    const message = `cannot back up, because these Raft groups are unavailable: ${groups.join(', ')}. ${advice}`;
    throw new ConcordError('NO_LEADER', message, { details: { groups } });
  }

  async *#readGroup(group: string, files: FileRoot[]): AsyncGenerator<Buffer, void, undefined> {
    const isMissing = this.missingShards.includes(group);
    const response = isMissing ? null : await this.#callLeader(group, { group }, this.#call.timeout_ms);
    if (response === null) {
      if (!isMissing) this.#omitGroups([group]);
      yield this.#writer.addMissingShard(group);
      return;
    }
    const { reading, head } = response.value as BackupStartResponse;
    yield this.#writer.add(RECORD_KIND.group, encode([group, head]));
    for (let part = 0; ; part++) {
      const { rows, files: partFiles } = (await this.#callNode({ reading, part }, response.node)) as BackupPartResponse;
      if (rows.length > 0) yield this.#writer.add(RECORD_KIND.rows, rows);
      else if (partFiles.length === 0) break;
      files.push(...partFiles);
    }
    this.groups++;
  }

  /** Sends a backup request to a group's current leader. Null if no leader responds within the command's timeout. */
  async #callLeader(group: string, argument: object, attempt_ms: number): Promise<Receipt | null> {
    const deadline = performance.now() + this.#call.timeout_ms;
    for (let left_ms = this.#call.timeout_ms; left_ms > 0; left_ms = Math.floor(deadline - performance.now())) {
      const options = this.#call.callOptions(this.#cluster.leaderOf(group) || undefined);
      try {
        return await this.#cluster.admin('backup', argument, { ...options, timeout_ms: Math.min(left_ms, attempt_ms) });
      } catch (error) {
        if (!(error instanceof ConcordError) || !UNAVAILABLE_CODES.has(error.code)) throw error;
      }
      await sleep(RETRY_DELAY_MS);
    }
    return null;
  }

  /** Returns null if no node has the chunk. Tries every member, because some may be unable to reach its holder. */
  async #fetchChunk(hash: Buffer): Promise<Buffer | null> {
    const members = this.#cluster.members.filter(({ connected }) => connected).map(({ id }) => id);
    for (const node of [undefined, ...members]) {
      const data = (await this.#callNode({ chunk: hash }, node).catch((error: unknown) => {
        if (error instanceof ConcordError && error.code === 'NO_COPY') return null;
        throw error;
      })) as Buffer | null;
      if (data === null) continue;
      if (createHash('sha256').update(data).digest().equals(hash)) return data;
      throw new ConcordError('NO_COPY', `file chunk ${hash.toString('hex')} arrived corrupt: run the backup again`);
    }
    return null;
  }

  async #callNode(argument: object, node: string | undefined): Promise<unknown> {
    return (await this.#cluster.admin('backup', argument, this.#call.callOptions(node))).value;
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

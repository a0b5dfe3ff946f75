/** Builds a backup from the data directories of stopped nodes, for a cluster that has lost its majority. */

import { ChunkCollector, type MissingContents } from '../../../protocol/backup/backup-chunks.js';
import { BackupWriter, RECORD_KIND } from '../../../protocol/backup/backup-format.js';
import type { BackupGaps } from '../../../protocol/backup/backup-gaps.js';
import { encode } from '../../../protocol/encoding/codec.js';
import { ConcordError } from '../../../protocol/errors.js';
import { COORDINATION_GROUP } from '../../../protocol/schema/routing.js';
import { shardGroupNames } from '../../../protocol/schema/shards.js';
import { readStoredTlsName } from '../../../protocol/tls/certificate-files.js';
import type { LogPosition } from '../../engine/service.js';
import type { Environment } from '../../environment/environment.js';
import type { Configuration } from '../../raft/types.js';
import { listFileRoots } from '../../replication/checkpoints/backup-exporter.js';
import { collectHalfRestoredQueues } from '../../replication/checkpoints/half-restored-queues.js';
import { errorText, isConfinedToReplica } from '../../replication/replicas/stop.js';
import { SnapshotChunker } from '../../replication/snapshots/chunks.js';
import { ClusterMap } from '../../services/cluster/cluster-map.js';
import type { Placement } from '../../services/cluster/placements.js';
import { hashToString } from '../../services/files/rows.js';
import { withoutRemovedBodies } from '../../services/messages/removed-bodies.js';
import { type CheckpointMetadata, encodeCheckpointMetadata } from '../../storage/checkpoint-metadata.js';
import { ChunkReader } from './chunk-reader.js';
import { identifyDirectories, requireStopped } from './directories.js';
import { type ReplayResult, replayReplica } from './replay-replica.js';
import { isDataLossError, SurvivingNode, type SurvivingReplica } from './survivor.js';

export interface ClusterRecoveryOptions {
  readonly directories: readonly string[];
  /** An empty directory for copies of the state stores. */
  readonly scratch: string;
  readonly allowMissingShards: boolean;
  readonly warn: (text: string) => void;
}

export interface ReplayedGroup {
  readonly group: string;
  readonly survivor: SurvivingNode;
  readonly metadata: CheckpointMetadata;
  /** When the last entry was logged, in ms since 1970, or 0 if unknown. */
  readonly lastEntryAt: number;
}

/** Recovers a cluster's data as a backup. Call `prepare`, then consume `archive`, and always call `close`. */
export class ClusterRecovery {
  /** The replayed Raft groups, starting with the coordination group `c`. */
  readonly groups: ReplayedGroup[] = [];
  readonly missingShards: string[] = [];
  readonly #halfRestoredQueues: string[] = [];
  readonly #env: Environment;
  readonly #options: ClusterRecoveryOptions;
  readonly #survivors: SurvivingNode[] = [];
  readonly #chunkReaders: ChunkReader[] = [];
  readonly #collector = new ChunkCollector((hash) => this.#readChunk(hash));

  constructor(env: Environment, options: ClusterRecoveryOptions) {
    this.#env = env;
    this.#options = options;
  }

  /** The file contents of which no surviving node has an intact copy. Valid once the archive is written. */
  get missing(): MissingContents {
    return this.#collector.missing;
  }

  /** Valid once the archive is written. */
  get gaps(): BackupGaps {
    const halfRestoredQueues = this.#halfRestoredQueues.toSorted();
    return { missingShards: this.missingShards, halfRestoredQueues, missingFiles: this.missing.files };
  }

  /** The identity of the cluster to which the directories belong. Valid after `prepare`. */
  get cluster(): string {
    return this.#survivors[0]?.identity.cluster ?? '';
  }

  /** Replays every group, so that an impossible recovery fails before it writes output. @throws ConcordError */
  async prepare(): Promise<void> {
    const { directories, scratch, allowMissingShards, warn } = this.#options;
    for (const [i, { directory, identity }] of (await identifyDirectories(directories, warn)).entries()) {
      const survivor = new SurvivingNode(this.#env, directory, identity, `${scratch}/${i}`);
      this.#survivors.push(survivor);
      await survivor.open();
      for (const problem of survivor.problems) warn(`${directory}: ${problem}`);
      this.#chunkReaders.push(await ChunkReader.open(`${directory}/files`));
    }
    const map = (await this.#recoverGroup(COORDINATION_GROUP, () => true))?.machine.service(ClusterMap);
    if (map?.info === undefined)
      throw new ConcordError(
        'INVALID',
        'no directory has an intact replica of Raft group c, which holds the cluster map, the users and the file names: add the directory of another node, or restore a backup',
      );
    for (const shard of shardGroupNames(map.info.shards)) {
      const isCurrent = ({ survivor, configuration }: SurvivingReplica) =>
        isCurrentReplica(survivor.identity.node, configuration, map.placement(shard));
      if ((await this.#recoverGroup(shard, isCurrent)) === null) this.missingShards.push(shard);
    }
    // A service manager may have restarted a node during the replay.
    for (const { directory } of this.#survivors) await requireStopped(directory);
    if (this.missingShards.length === 0 || allowMissingShards) return;
    const shards = this.missingShards.map((shard) => `${shard} (on ${map.placement(shard)?.replicas.join(' ')})`);
    throw new ConcordError(
      'INVALID',
      `these shards have no current, intact replica in the directories: ${shards.join(', ')}. Add the directory of one of those nodes, or pass --allow-missing-shards to discard their queues and keys`,
    );
  }

  async *archive(): AsyncGenerator<Buffer, void, undefined> {
    const writer = new BackupWriter();
    const [coordination, ...shards] = this.groups as [ReplayedGroup, ...ReplayedGroup[]];
    yield writer.begin(this.cluster, shards.length + this.missingShards.length);
    const tlsName = readStoredTlsName(coordination.survivor.directory);
    if (tlsName !== '') yield writer.addTlsName(tlsName);
    for (const shard of this.missingShards) yield writer.addMissingShard(shard);
    for (const { group, survivor, metadata } of [...shards, coordination]) {
      yield writer.add(RECORD_KIND.group, encode([group, encodeCheckpointMetadata(metadata)]));
      const reader = withoutRemovedBodies(survivor.scratchStore.read(metadata.space, null));
      const chunks = new SnapshotChunker(collectHalfRestoredQueues(reader, this.#halfRestoredQueues));
      try {
        for (let rows = chunks.next(); rows !== null; rows = chunks.next()) yield writer.add(RECORD_KIND.rows, rows);
      } finally {
        chunks.close();
      }
    }
    const files = listFileRoots(coordination.survivor.scratchStore, coordination.metadata.space);
    for await (const chunk of this.#collector.collect([...files])) yield writer.add(RECORD_KIND.chunk, chunk);
    yield writer.end();
  }

  async close(): Promise<void> {
    for (const resource of [...this.#chunkReaders, ...this.#survivors]) await resource.close();
  }

  /** Replays the best replica that turns out to be intact. Returns null if there is none. */
  async #recoverGroup(group: string, isCurrent: (replica: SurvivingReplica) => boolean): Promise<ReplayResult | null> {
    const { warn } = this.#options;
    // Merge the skipped entries of all survivors, because a node that was down during a skip has no record of it.
    const skipped = this.#survivors
      .flatMap(({ identity }) => identity.skipped ?? [])
      .filter(([skippedGroup]) => skippedGroup === group);
    const isSkipped = (position: LogPosition) =>
      skipped.some(([, index, term]) => index === position.index && term === position.term);
    const candidates = rankReplicas(this.#survivors.flatMap(({ replicas }) => replicas.get(group) ?? []));
    // A former replica qualifies only if its log is at least as recent as that of a current one.
    for (const replica of candidates.slice(0, candidates.findLastIndex(isCurrent) + 1)) {
      const { survivor } = replica;
      try {
        const replayed = await replayReplica(this.#env, replica, isSkipped);
        const { metadata, machine, faultyEntries } = replayed;
        for (const { index, operation, error } of faultyEntries)
          warn(`entry ${index} of ${group} (${operation}) is skipped, because it hit a bug in Concord: ${error}`);
        this.groups.push({ group, survivor, metadata, lastEntryAt: machine.timeline.wallAt(metadata.time) });
        return replayed;
      } catch (error) {
        if (!isConfinedToReplica(error) && !isDataLossError(error)) throw error;
        warn(`${survivor.directory}: the replica of ${group} is corrupt, and not used: ${errorText(error)}`);
      }
    }
    return null;
  }

  async #readChunk(hash: Buffer): Promise<Buffer | null> {
    for (const reader of this.#chunkReaders) {
      const data = await reader.read(hashToString(hash));
      if (data !== null) return data;
    }
    return null;
  }
}

interface RankedReplica {
  readonly lastTerm: number;
  readonly lastIndex: number;
  readonly checkpoint: { readonly index: number };
}

/** Sorts a Raft group's surviving replicas: most up-to-date log first, then least to replay. Logs are never merged. */
export function rankReplicas<C extends RankedReplica>(replicas: readonly C[]): C[] {
  return replicas.toSorted(
    (a, b) => b.lastTerm - a.lastTerm || b.lastIndex - a.lastIndex || b.checkpoint.index - a.checkpoint.index,
  );
}

/**
 * False for a former replica. A node keeps the log of a shard that has moved away, and that log can be arbitrarily old.
 * A node that was down during the move is still in its own configuration, so the cluster map is checked too.
 */
export function isCurrentReplica(
  node: string,
  { voters, outgoing, learners }: Configuration,
  placement: Pick<Placement, 'replicas' | 'settled'> | undefined,
): boolean {
  if (![...voters, ...outgoing, ...learners].includes(node)) return false;
  return placement === undefined || !placement.settled || placement.replicas.includes(node);
}

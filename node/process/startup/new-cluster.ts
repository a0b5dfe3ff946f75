/**
 * Pure transformations of a Raft group's state for a new cluster that starts from a backup. The old cluster and its
 * clients may still be running, and nothing that they remember must be valid here. All numbers that clients see
 * therefore jump far past any that the old cluster can have issued since the backup, and past those of earlier
 * restores.
 */

import { RESTORE_COUNTER_OFFSET, raiseCounter } from '../../../protocol/backup/counter-level.js';
import { decode, encode } from '../../../protocol/encoding/codec.js';
import { COORDINATION_GROUP } from '../../../protocol/schema/routing.js';
import { LEASE_SESSION } from '../../../protocol/schema/services/locks.js';
import { shardGroupNames } from '../../../protocol/schema/shards.js';
import { keyPrefixOf } from '../../engine/tables/checkpoint-view.js';
import { ROWS_VERSION } from '../../engine/tables/row-store.js';
import { numberRow, type RowCodec } from '../../engine/tables/stored-table.js';
import { type KeyCodec, numberKey, stringKey } from '../../engine/tables/table-keys.js';
import { KEY_ROW, LINE_ROW, VERSION_ROW } from '../../services/cache/rows.js';
import { CLUSTER_INFO_ROW } from '../../services/cluster/cluster-map.js';
import { MEMBER_ROW } from '../../services/cluster/members.js';
import { PLACEMENT_ROW } from '../../services/cluster/placements.js';
import { FILE_ROW } from '../../services/files/rows.js';
import { HOLD_KEY, HOLD_ROW, LOCK_ROW } from '../../services/locks/row-formats.js';
import { SESSION_ROW } from '../../services/sessions/sessions.js';
import type { CheckpointMetadata } from '../../storage/checkpoint-metadata.js';

export interface RestoredCluster {
  /** The cluster's name, including its digest. */
  readonly cluster: string;
  readonly node: string;
  readonly address: string;
  readonly incarnation: string;
  /** The number of shards, if it differs from the backup's. */
  readonly shards?: number | undefined;
  /** The result of `counterLevelAt`. With the default of 0, each counter jumps by `RESTORE_COUNTER_OFFSET`. */
  readonly level?: number;
  /** The lowest valid fencing token: the new checkpoint index of group `c`, which exceeds every old token. */
  readonly lowestToken: number;
}

export type EncodedRow = readonly [key: Buffer, value: Buffer];
/** Transforms a row, whose key has no table prefix. Returns null to drop the row. */
type RowTransform = (key: Buffer, value: Buffer) => EncodedRow | null;

export function newCheckpointMetadata(
  metadata: CheckpointMetadata,
  { node, level = 0 }: RestoredCluster,
  space: number,
): CheckpointMetadata {
  return {
    ...metadata,
    space,
    index: raiseCounter(metadata.index, level),
    configuration: { voters: [node], outgoing: [], learners: [] },
    // A restore writes a `floor` row (the minimum for new IDs and versions), which needs the newest row version.
    rows: ROWS_VERSION.newest,
  };
}

/** Default rows that are written before the backup's rows, which can overwrite them. */
export function* initialRows(
  group: string,
  { node, address, incarnation, level = 0, lowestToken, shards = 0 }: RestoredCluster,
): IterableIterator<EncodedRow> {
  if (group === COORDINATION_GROUP) {
    const member = { id: node, address, incarnation, state: 'member', since: RESTORE_COUNTER_OFFSET } as const;
    yield tableRow('cluster.members', stringKey.encode(node), encode(MEMBER_ROW.pack(member)));
    for (const shard of shardGroupNames(shards)) {
      const placement = { group: shard, replicas: [node], leader: '', epoch: 1, settled: true };
      yield tableRow('cluster.shards', stringKey.encode(shard), encode(PLACEMENT_ROW.pack(placement)));
    }
    yield tableRow('files.changes', stringKey.encode('last'), encode(raiseCounter(0, level)));
    return;
  }
  yield tableRow('floor', stringKey.encode('floor'), encode(raiseCounter(0, level)));
  yield tableRow('floor', stringKey.encode('receipts'), encode(1));
  yield tableRow('fences.numbers', stringKey.encode('floor'), encode(lowestToken));
}

/**
 * The rows of a shard that is missing from the backup. Its message IDs and key versions are unknown, and include one
 * jump per earlier restore. The index of `c` includes those jumps too, so the new numbers begin at `lowestToken`.
 */
export function* emptyShardRows({ lowestToken }: RestoredCluster): IterableIterator<EncodedRow> {
  yield tableRow('floor', stringKey.encode('floor'), encode(lowestToken));
  yield tableRow('fences.numbers', stringKey.encode('floor'), encode(lowestToken));
}

/**
 * Returns a function that adapts a backup's row to the new cluster, or drops it. `index` is the Raft group's checkpoint
 * index in the new cluster, and `backupIndex` that in the backup.
 */
export function createRowTransform(
  cluster: RestoredCluster,
  index: number,
  backupIndex = index - RESTORE_COUNTER_OFFSET,
): (key: Buffer, value: Buffer) => EncodedRow | null {
  const { node, level = 0, lowestToken } = cluster;
  const raise = (counter: number) => raiseCounter(counter, level);
  // File versions must stay distinct and in order, so they all move by the same distance.
  const shift = (version: number) => version + (index - backupIndex);
  const raiseLastVersion = mapRowValue(stringKey, numberRow, (last) => Math.max(shift(last), raise(last)));
  const transforms: Readonly<Record<string, RowTransform>> = {
    cluster: mapRowValue(stringKey, CLUSTER_INFO_ROW, (facts) => ({
      ...facts,
      cluster: cluster.cluster,
      shards: cluster.shards ?? facts.shards,
      initialMembers: [node],
      changedIndex: index,
    })),
    'cluster.members': () => null,
    'cluster.keep_files': () => null,
    'cluster.avoidances': () => null,
    // Each node of the new cluster reports its own zone. The replication factor is kept, in the `cluster` row.
    'cluster.zones': () => null,
    'cluster.shards': mapRowValue(stringKey, PLACEMENT_ROW, ({ group, epoch }) => {
      return { group, replicas: [node], leader: '', epoch: epoch + 1, settled: true };
    }),
    // With a TTL of 0, the leader immediately expires the old sessions and releases what they hold.
    sessions: mapRowValue(numberKey, SESSION_ROW, (session) => ({ ...session, ttl_ms: 0 })),
    // `c` derives its lowest valid fencing token from the held locks, and a client that joins a shared lock gets the
    // lock's current token. Neither must depend on how soon the old sessions expire.
    locks: mapRowValue(stringKey, LOCK_ROW, (lock) => ({ ...lock, token: lowestToken })),
    // A lease has no session whose expiry would end it.
    'locks.holds': mapRowValue(HOLD_KEY, HOLD_ROW, (hold) =>
      hold.owner.session === LEASE_SESSION ? { ...hold, expiresAt: 1, revokedAt: 1 } : hold,
    ),
    'fences.numbers': mapRowValue(stringKey, numberRow, () => lowestToken),
    'fences.exempt': () => null,
    files: mapRowValue(stringKey, FILE_ROW, ({ versions, deletionNumber, ...dates }) => ({
      versions: versions.map((row) => ({ ...row, number: shift(row.number), nodes: node })),
      deletionNumber: deletionNumber === 0 ? 0 : shift(deletionNumber),
      ...dates,
    })),
    // The table's other rows are times, which continue in the new cluster.
    'files.changes': (key, value) => (stringKey.decode(key) === 'last' ? raiseLastVersion(key, value) : [key, value]),
    'files.descriptions': (key, value) => [numberKey.encode(shift(numberKey.decode(key))), value],
    'files.holders': () => null,
    floor: mapRowValue(stringKey, numberRow, raise),
    'queues.ids': mapRowValue(numberKey, numberRow, raise),
    'cache.versions': mapRowValue(numberKey, VERSION_ROW, raise),
    'cache.keys': mapRowValue(stringKey, KEY_ROW, (row) => ({ ...row, version: raise(row.version) })),
    // Without a backup replica, the end of the old owner's session is no loss. The jump covers its unflushed versions.
    'cache.lines': mapRowValue(stringKey, LINE_ROW, (line) => (line.isOrphaned ? line : { ...line, backup: 0 })),
    'cache.losses': () => null,
    'cache.losses.expiry': () => null,
  };
  return (key, value) => {
    const nameEnd = key.indexOf(0);
    const table = key.toString('utf8', 0, nameEnd);
    const transform = Object.hasOwn(transforms, table) ? transforms[table] : undefined;
    // A table's empty key stores its row count, which does not change.
    if (transform === undefined || nameEnd === key.length - 1) return [key, value];
    const row = transform(key.subarray(nameEnd + 1), value);
    return row && tableRow(table, ...row);
  };
}

function tableRow(table: string, key: Buffer, value: Buffer): EncodedRow {
  return [Buffer.concat([keyPrefixOf(table), key]), value];
}

function mapRowValue<K, V>(
  keyCodec: KeyCodec<K>,
  rowCodec: RowCodec<NoInfer<K>, V>,
  transform: (value: V) => V,
): RowTransform {
  return (key, value) => [key, encode(rowCodec.pack(transform(rowCodec.unpack(decode(value), keyCodec.decode(key)))))];
}

/**
 * What changes in the state of a group when a new cluster begins with it. The old cluster may live on, and so may programs that knew it: nothing that they
 * remember may fit here. So all numbers that clients are given go on far behind those that the old cluster can have given since the backup. Pure.
 */
import { decode, encode } from '../../protocol/codec.js';
import { COORDINATION_GROUP } from '../../protocol/groups.js';
import { KEY_ROW, VERSION_ROW } from '../services/cache/rows.js';
import { CLUSTER_INFO_ROW } from '../services/cluster/cluster-map.js';
import { MEMBER_ROW } from '../services/cluster/members.js';
import { PLACEMENT_ROW } from '../services/cluster/placements.js';
import { keyPrefixOf } from '../services/cut.js';
import { FILE_ROW } from '../services/files/rows.js';
import { type KeyCodec, numberKey, stringKey } from '../services/keys.js';
import { LOCK_ROW } from '../services/locks/tables.js';
import { ROWS_VERSION } from '../services/part.js';
import { SESSION_ROW } from '../services/sessions.js';
import { numberRow, type RowCodec } from '../services/stored-table.js';
import type { CheckpointMetadata } from '../storage/checkpoint-head.js';

/** How far logs and counters leap: at 50,000 a second the old cluster would need 700 days. */
export const RESTORE_JUMP = 2 ** 40;

/** The new cluster and its only node. */
export interface NewCluster {
  /** With its digest. */
  readonly cluster: string;
  readonly node: string;
  readonly address: string;
  readonly incarnation: string;
  /** The index of the new head of `c`. Tokens are indexes of `c`, so every token of the old cluster is below it. */
  readonly lowestToken: number;
}

export type EncodedRow = readonly [key: Buffer, value: Buffer];
/** Gets a row without the name of its table; null drops it. */
type RowTransform = (key: Buffer, value: Buffer) => EncodedRow | null;

/** The head of the group's first checkpoint. */
export function newCheckpointMetadata(
  metadata: CheckpointMetadata,
  { node }: NewCluster,
  space: number,
): CheckpointMetadata {
  return {
    ...metadata,
    space,
    index: metadata.index + RESTORE_JUMP,
    configuration: { voters: [node], outgoing: [], learners: [] },
    // That of the floor.
    rows: ROWS_VERSION.newest,
  };
}

/** Rows that the group has before those of the backup, which may replace them. */
export function* initialRows(
  group: string,
  { node, address, incarnation, lowestToken }: NewCluster,
): IterableIterator<EncodedRow> {
  if (group === COORDINATION_GROUP) {
    const member = { id: node, address, incarnation, state: 'member', since: RESTORE_JUMP } as const;
    yield tableRow('cluster.members', stringKey.encode(node), encode(MEMBER_ROW.pack(member)));
    yield tableRow('files.changes', stringKey.encode('last'), encode(RESTORE_JUMP));
    return;
  }
  yield tableRow('floor', stringKey.encode('floor'), encode(RESTORE_JUMP));
  yield tableRow('fences.numbers', stringKey.encode('floor'), encode(lowestToken));
}

/**
 * The rows of a shard that the backup lacks. Its message ids and key versions are unknown, and include a leap for each
 * earlier restore. So does the index of `c`, which is why the new ones begin at `lowestToken`.
 */
export function* emptyShardRows({ lowestToken }: NewCluster): IterableIterator<EncodedRow> {
  yield tableRow('floor', stringKey.encode('floor'), encode(lowestToken));
  yield tableRow('fences.numbers', stringKey.encode('floor'), encode(lowestToken));
}

/** Returns what becomes of each row of a group; null: it is dropped. `index`: that of the new head. */
export function createRowTransform(
  cluster: NewCluster,
  index: number,
): (key: Buffer, value: Buffer) => EncodedRow | null {
  const { node, lowestToken } = cluster;
  const jumpByName = mapRowValue(stringKey, numberRow, (number) => number + RESTORE_JUMP);
  const jumpByNumber = mapRowValue(numberKey, numberRow, (number) => number + RESTORE_JUMP);
  const transforms: Readonly<Record<string, RowTransform>> = {
    cluster: mapRowValue(stringKey, CLUSTER_INFO_ROW, (facts) => ({
      ...facts,
      cluster: cluster.cluster,
      initialMembers: [node],
      changedIndex: index,
    })),
    'cluster.members': () => null,
    // Each node of the new cluster reports its own zone. The replication factor is in the facts, and stays.
    'cluster.zones': () => null,
    'cluster.shards': mapRowValue(stringKey, PLACEMENT_ROW, ({ group, epoch }) => {
      return { group, replicas: [node], leader: '', epoch: epoch + 1, settled: true };
    }),
    // The leader ends them at once, with all that they hold.
    sessions: mapRowValue(numberKey, SESSION_ROW, (session) => ({ ...session, ttl_ms: 0 })),
    // `c` derives its fence floor from the held locks, and a client that joins a shared lock gets the present token.
    // Neither may depend on how soon the old sessions end.
    locks: mapRowValue(stringKey, LOCK_ROW, (lock) => ({ ...lock, token: lowestToken })),
    'fences.numbers': mapRowValue(stringKey, numberRow, () => lowestToken),
    files: mapRowValue(stringKey, FILE_ROW, ({ versions, removed, removedAt }) => ({
      versions: versions.map((version) => ({ ...version, number: version.number + RESTORE_JUMP, nodes: node })),
      removed: removed === 0 ? 0 : removed + RESTORE_JUMP,
      removedAt,
    })),
    'files.changes': jumpByName,
    'files.descriptions': (key, value) => [numberKey.encode(numberKey.decode(key) + RESTORE_JUMP), value],
    'files.holders': () => null,
    floor: jumpByName,
    'queues.ids': jumpByNumber,
    'cache.versions': mapRowValue(numberKey, VERSION_ROW, (version) => version + RESTORE_JUMP),
    'cache.keys': mapRowValue(stringKey, KEY_ROW, (entry) => ({ ...entry, version: entry.version + RESTORE_JUMP })),
  };
  return (key, value) => {
    const nameEnd = key.indexOf(0);
    const table = key.toString('utf8', 0, nameEnd);
    const transform = Object.hasOwn(transforms, table) ? transforms[table] : undefined;
    // The empty key has the number of rows, which stays the same.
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

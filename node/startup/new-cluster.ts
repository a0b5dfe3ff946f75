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
import type { CheckpointHead } from '../storage/checkpoint-head.js';

/** How far logs and counters leap: at 50,000 a second the old cluster would need 700 days. */
export const LEAP = 2 ** 40;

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

export type Row = readonly [key: Buffer, value: Buffer];
/** Gets a row without the name of its table; null drops it. */
type Change = (key: Buffer, value: Buffer) => Row | null;

/** The head of the group's first checkpoint. */
export function newHead(head: CheckpointHead, { node }: NewCluster, space: number): CheckpointHead {
  return {
    ...head,
    space,
    index: head.index + LEAP,
    configuration: { voters: [node], outgoing: [], learners: [] },
    // That of the floor.
    rows: ROWS_VERSION.newest,
  };
}

/** Rows that the group has before those of the backup, which may replace them. */
export function* firstRows(
  group: string,
  { node, address, incarnation, lowestToken }: NewCluster,
): IterableIterator<Row> {
  if (group === COORDINATION_GROUP) {
    const member = { id: node, address, incarnation, state: 'member', since: LEAP } as const;
    yield rowOf('cluster.members', stringKey.encode(node), encode(MEMBER_ROW.pack(member)));
    yield rowOf('files.changes', stringKey.encode('last'), encode(LEAP));
    return;
  }
  yield rowOf('floor', stringKey.encode('floor'), encode(LEAP));
  yield rowOf('fences.numbers', stringKey.encode('floor'), encode(lowestToken));
}

/**
 * The rows of a shard that the backup lacks. Its message ids and key versions are unknown, and include a leap for each
 * earlier restore. So does the index of `c`, which is why the new ones begin at `lowestToken`.
 */
export function* emptyShardRows({ lowestToken }: NewCluster): IterableIterator<Row> {
  yield rowOf('floor', stringKey.encode('floor'), encode(lowestToken));
  yield rowOf('fences.numbers', stringKey.encode('floor'), encode(lowestToken));
}

/** Returns what becomes of each row of a group; null: it is dropped. `index`: that of the new head. */
export function changesFor(cluster: NewCluster, index: number): (key: Buffer, value: Buffer) => Row | null {
  const { node, lowestToken } = cluster;
  const leap = changed(stringKey, numberRow, (number) => number + LEAP);
  const leapBy = changed(numberKey, numberRow, (number) => number + LEAP);
  const changes: Readonly<Record<string, Change>> = {
    cluster: changed(stringKey, CLUSTER_INFO_ROW, (facts) => ({
      ...facts,
      cluster: cluster.cluster,
      initialMembers: [node],
      changedIndex: index,
    })),
    'cluster.members': () => null,
    // Each node of the new cluster reports its own zone. The replication factor is in the facts, and stays.
    'cluster.zones': () => null,
    'cluster.shards': changed(stringKey, PLACEMENT_ROW, ({ group, epoch }) => {
      return { group, replicas: [node], leader: '', epoch: epoch + 1, settled: true };
    }),
    // The leader ends them at once, with all that they hold.
    sessions: changed(numberKey, SESSION_ROW, (session) => ({ ...session, ttl_ms: 0 })),
    // `c` derives its fence floor from the held locks, and a client that joins a shared lock gets the present token.
    // Neither may depend on how soon the old sessions end.
    locks: changed(stringKey, LOCK_ROW, (lock) => ({ ...lock, token: lowestToken })),
    'fences.numbers': changed(stringKey, numberRow, () => lowestToken),
    files: changed(stringKey, FILE_ROW, ({ versions, removed, removedAt }) => ({
      versions: versions.map((version) => ({ ...version, number: version.number + LEAP, nodes: node })),
      removed: removed === 0 ? 0 : removed + LEAP,
      removedAt,
    })),
    'files.changes': leap,
    'files.descriptions': (key, value) => [numberKey.encode(numberKey.decode(key) + LEAP), value],
    'files.holders': () => null,
    floor: leap,
    'queues.ids': leapBy,
    'cache.versions': changed(numberKey, VERSION_ROW, (version) => version + LEAP),
    'cache.keys': changed(stringKey, KEY_ROW, (entry) => ({ ...entry, version: entry.version + LEAP })),
  };
  return (key, value) => {
    const end = key.indexOf(0);
    const name = key.toString('utf8', 0, end);
    const change = Object.hasOwn(changes, name) ? changes[name] : undefined;
    // The empty key has the number of rows, which stays the same.
    if (change === undefined || end === key.length - 1) return [key, value];
    const row = change(key.subarray(end + 1), value);
    return row && rowOf(name, ...row);
  };
}

function rowOf(table: string, key: Buffer, value: Buffer): Row {
  return [Buffer.concat([keyPrefixOf(table), key]), value];
}

function changed<K, V>(keys: KeyCodec<K>, form: RowCodec<NoInfer<K>, V>, change: (value: V) => V): Change {
  return (key, value) => [key, encode(form.pack(change(form.unpack(decode(value), keys.decode(key)))))];
}

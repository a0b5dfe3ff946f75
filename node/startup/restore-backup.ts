/**
 * Begins a new cluster with a backup: fills an empty data folder as if its node had been the only member, with all that the backup holds. The identity is
 * written last, so a folder that was not filled to the end belongs to no node.
 */
import {
  type BackupRecord,
  decodeClusterRecord,
  decodeDate,
  decodeMissingShard,
  RECORD_KIND,
} from '../../protocol/backup.js';
import { decode } from '../../protocol/codec.js';
import { ConcordError } from '../../protocol/errors.js';
import { bytes, text, tuple } from '../../protocol/fields.js';
import { allGroupNames, COORDINATION_GROUP } from '../../protocol/groups.js';
import { LIMITS } from '../../protocol/limits.js';
import { ChunkStore } from '../files/chunk-store.js';
import { hashChunk } from '../files/chunks.js';
import { describeEntryBatch, type RecoveredEntryBatch } from '../groups/group-core.js';
import { Bootstrap } from '../network/bootstrap.js';
import { keyPrefixOf } from '../services/cut.js';
import { stringKey } from '../services/keys.js';
import { RowAssembler } from '../snapshots/chunks.js';
import { type CheckpointHead, decodeHead, encodeHead } from '../storage/checkpoint-head.js';
import { type Identity, newIdentity, readIdentity, writeIdentity } from '../storage/identity.js';
import { type OpenedLog, openLog } from '../storage/log.js';
import { eachPackedRow, RowPacker } from '../world/packed-rows.js';
import type { StateStore } from '../world/state-store.js';
import type { World } from '../world/world.js';
import { BackupSource } from './backup-source.js';
import { called, required } from './join.js';
import { changesFor, emptyShardRows, firstRows, LEAP, type NewCluster, newHead, type Row } from './new-cluster.js';
import { drawIncarnation, startError } from './own-identity.js';
import { discardRestore, markRestoring, requireRestorable, unmarkRestoring } from './restore-marker.js';

/** Bytes of rows in one transaction. */
const WRITE_BYTES = 4 << 20;
/** Chunks that are written at a time. */
const CHUNKS_MAX = 16;
const USERS = keyPrefixOf('users');

const GROUP = tuple(text(LIMITS.group_length_max), bytes(LIMITS.frame_bytes_max));

export interface RestoreOptions {
  readonly id: string;
  /** Name of the new cluster. */
  readonly cluster: string;
  /** Where others will reach the node. */
  readonly address: string;
  /** Absolute path of the data folder. */
  readonly data: string;
  /** The backup: a file, a pipe, or `-` for standard input. */
  readonly from: string;
}

/** What came out of the backup. */
export interface Restored {
  /** Names of all users, those among them that were removed since the backup. */
  readonly users: readonly string[];
  /** Shards that the backup lacks. They are empty in the new cluster. */
  readonly missingShards: readonly string[];
  /** When the backup began, ms since 1970; null if it does not record that. */
  readonly date: number | null;
  /** The size of the backup. */
  readonly bytes: number;
}

/** Tells people what they have to think of now. */
export function restoredText({ users, missingShards }: Restored): string {
  const back =
    users.length === 0 ? '' : `; restored users, including any that were removed after the backup: ${users.join(', ')}`;
  const lost =
    missingShards.length === 0 ? '' : `; shards missing from the backup, and now empty: ${missingShards.join(', ')}`;
  return `the backup was restored as a new single-node cluster${lost}${back}`;
}

/**
 * Fills the data folder. Returns null, and does nothing, when a node has it already: so a node can be started again as it was started first.
 * @throws ConcordError START_FAILED, or LOCAL_FILE when the backup is not whole: then the folder is still empty
 */
export async function restoreBackup(world: World, options: RestoreOptions): Promise<Restored | null> {
  const { files } = world;
  const { data } = options;
  if ((await called<Identity | null>((done) => readIdentity(files, data, done))) !== null) return null;
  await requireRestorable(files, data);
  const source = new BackupSource(options.from, data);
  try {
    const summary = await check(source);
    await markRestoring(files, data);
    const identity = identityOf(world, options, summary.shards);
    const { cluster, node, incarnation } = identity;
    const lowestToken = summary.coordination.index + LEAP;
    const newCluster = { cluster, node, incarnation, address: options.address, lowestToken };
    const users: string[] = [];
    try {
      await beginLog(world, data, await fill(world, data, source, summary, newCluster, users));
      await unmarkRestoring(files, data);
    } catch (error) {
      // If this fails too, the marker remains, and the first error is the one to report.
      await discardRestore(files, data).catch(() => {});
      throw error;
    }
    await called<void>((done) => writeIdentity(files, data, identity, done));
    return { users, missingShards: summary.missingShards, date: summary.date, bytes: source.bytes };
  } finally {
    await source.close();
  }
}

/** What the first pass learns about a backup. */
interface Summary extends Pick<Restored, 'missingShards' | 'date'> {
  readonly shards: number;
  readonly coordination: CheckpointHead;
}

/** Reads all of it before anything is written. @throws ConcordError LOCAL_FILE */
async function check(source: BackupSource): Promise<Summary> {
  let shards: number | undefined;
  let date: number | null = null;
  let last: ReturnType<typeof groupIn> | undefined;
  const groups: string[] = [];
  const missingShards: string[] = [];
  for await (const record of source.records()) {
    shards ??= decodeClusterRecord(record).shards;
    if (record.kind === RECORD_KIND.date) date = decodeDate(record);
    if (record.kind === RECORD_KIND.missing) missingShards.push(decodeMissingShard(record));
    if (record.kind !== RECORD_KIND.group) continue;
    last = groupIn(record);
    groups.push(last.group);
  }
  const named = [...groups, ...missingShards];
  const wanted = allGroupNames(shards ?? 0);
  if (
    last?.group !== COORDINATION_GROUP ||
    named.length !== wanted.length ||
    !wanted.every((one) => named.includes(one))
  )
    throw new ConcordError('LOCAL_FILE', `${source.name}: the backup is incomplete: some Raft groups are missing`);
  return { shards: shards ?? 0, coordination: last.head, missingShards, date };
}

/** The identity of a node that has just begun a cluster by itself. */
function identityOf({ random }: World, { cluster, id }: RestoreOptions, shards: number): Identity {
  const bootstrap = new Bootstrap(newIdentity(cluster, id, drawIncarnation(random)), [id], shards);
  bootstrap.start();
  return bootstrap.identity;
}

/** Writes rows and chunks. Returns the head of each group, and adds the names of users to `users`. */
async function fill(
  world: World,
  data: string,
  source: BackupSource,
  { coordination, missingShards }: Summary,
  cluster: NewCluster,
  users: string[],
): Promise<Map<string, CheckpointHead>> {
  const heads = new Map<string, CheckpointHead>();
  const store = await required<StateStore>((done) => world.stores.open(`${data}/base`, done));
  const chunks = new ChunkStore(world.files, `${data}/files`, world.scheduler);
  const writes = new Set<Promise<void>>();
  let group: GroupWriter | null = null;
  try {
    for await (const record of source.records()) {
      if (record.kind === RECORD_KIND.rows) await group?.add(record.body);
      else {
        await group?.end();
        group = null;
      }
      if (record.kind === RECORD_KIND.group) {
        const { group: name, head: before } = groupIn(record);
        const head = newHead(before, cluster, heads.size + 1);
        heads.set(name, head);
        group = new GroupWriter(store, name, head, cluster, users, firstRows(name, cluster));
      }
      if (record.kind === RECORD_KIND.chunk) {
        const { body } = record;
        const write = called<void>((done) => chunks.write(hashChunk(body), body, done));
        // A failure surfaces when the batch is awaited; until then it must not count as an unhandled rejection.
        write.catch(() => {});
        writes.add(write);
        if (writes.size === CHUNKS_MAX) {
          await Promise.all(writes);
          writes.clear();
        }
      }
    }
    await group?.end();
    await Promise.all(writes);
    for (const shard of missingShards) {
      const head = newHead(coordination, cluster, heads.size + 1);
      heads.set(shard, head);
      await new GroupWriter(store, shard, head, cluster, users, emptyShardRows(cluster)).end();
    }
  } finally {
    await Promise.allSettled(writes);
    await new Promise<void>((resolve) => chunks.close(resolve));
    await new Promise<void>((resolve) => store.close(resolve));
  }
  return heads;
}

/** Writes the rows of one group as the new cluster has them. */
class GroupWriter {
  readonly #store: StateStore;
  readonly #group: string;
  readonly #head: CheckpointHead;
  readonly #change: ReturnType<typeof changesFor>;
  readonly #joiner = new RowAssembler();
  readonly #packer = new RowPacker(WRITE_BYTES);

  readonly #users: string[];

  constructor(
    store: StateStore,
    group: string,
    head: CheckpointHead,
    cluster: NewCluster,
    users: string[],
    first: Iterable<Row>,
  ) {
    this.#users = users;
    this.#store = store;
    this.#group = group;
    this.#head = head;
    this.#change = changesFor(cluster, head.index);
    for (const [key, value] of first) this.#packer.put(key, value);
  }

  async add(packed: Buffer): Promise<void> {
    eachPackedRow(this.#joiner.add(packed), (key, value) => {
      const row = value && this.#change(key, value);
      if (row !== null) this.#packer.put(...row);
      if (key.subarray(0, USERS.length).equals(USERS)) this.#users.push(stringKey.decode(key.subarray(USERS.length)));
    });
    if (this.#packer.full) await this.#commit(null);
  }

  async end(): Promise<void> {
    if (!this.#joiner.isAtRowBoundary) throw startError(`the last row of ${this.#group} in the backup is truncated`);
    await this.#commit({ group: this.#group, bytes: encodeHead(this.#head) });
  }

  #commit(head: { readonly group: string; readonly bytes: Buffer } | null): Promise<void> {
    const write = this.#store.begin();
    if (this.#packer.length > 0) write.add(this.#head.space, this.#packer.take());
    return called<void>((done) => write.commit(head, done));
  }
}

/** A log that goes on behind the checkpoints, as after a snapshot. */
async function beginLog(
  { files, scheduler }: World,
  data: string,
  heads: ReadonlyMap<string, CheckpointHead>,
): Promise<void> {
  let fail = (_: Error) => {};
  const failed = new Promise<never>((_, reject) => {
    fail = reject;
  });
  const options = { files, scheduler, folder: `${data}/log`, checkpoints: new Map(), describe: describeEntryBatch };
  const { log } = await required<OpenedLog<RecoveredEntryBatch>>((done) =>
    openLog({ ...options, fatal: (error) => fail(error) }, done),
  );
  const all = [...heads];
  const states = all.map(([group, { term }]) => ({ group, term, vote: '' }));
  const starts = all.map(([group, { index, term }]) => ({ group, index, term }));
  const written = new Promise<void>((resolve) => log.append({ states, starts, runs: [] }, () => resolve()));
  await Promise.race([written, failed]);
  await new Promise<void>((resolve) => log.close(resolve));
}

function groupIn({ body }: BackupRecord): { readonly group: string; readonly head: CheckpointHead } {
  const [group, head] = GROUP.check(decode(body));
  return { group, head: decodeHead(head) };
}

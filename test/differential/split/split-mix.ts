/** Splits a random shard on a real state store, and compares the new shards with the original. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { RowPacker } from '../../../node/environment/packed-rows.js';
import { rowsAfter, type StateStore } from '../../../node/environment/state-store.js';
import { fromCallback, fromCallbackNonNull } from '../../../node/process/startup/join.js';
import { createScratchEnvironment } from '../../../node/process/startup/real-environment.js';
import { ShardSplitter } from '../../../node/process/startup/split-shards.js';
import { CoherenceService } from '../../../node/services/cache/coherence-service.js';
import type { CheckpointMetadata } from '../../../node/storage/checkpoint-metadata.js';
import { RESTORE_COUNTER_OFFSET } from '../../../protocol/backup/counter-level.js';
import { encode } from '../../../protocol/encoding/codec.js';
import { shardGroupName, shardOf } from '../../../protocol/schema/shards.js';
import { QUEUES } from '../job-mix.js';
import type { ReplicaPair } from '../replica-pair.js';
import { describeQueue, drain } from '../restore/queue-views.js';
import { restoreQueues } from '../restore/repair-commands.js';
import { buildRandomQueues, type Snapshot, settle } from '../restore/restore-mix.js';
import { createExporter, ShardDriver } from '../restore/shard-driver.js';
import type { Row } from '../row-store.js';

/** Of 16 shards, each tag has its own. Of 4 shards, the first two share one. */
const TAGS = ['{t}', '{v}', '{h}'];
const KEYS = Array.from({ length: 12 }, (_, i) => `key-${i}.`);
/** The sessions that a split ends, and those that `settle` opens, have lower IDs than the bound plus this. */
const SESSIONS_ADDED_MAX = 10;

/** Registers hooks that open a state store for the enclosing suite. Returns a function that splits a shard in it. */
export function useSplitter() {
  const env = createScratchEnvironment();
  let directory: string;
  let store: StateStore;
  before(async () => {
    directory = mkdtempSync(join(tmpdir(), 'concord-split-'));
    store = await fromCallbackNonNull<StateStore>((done) => env.stores.open(join(directory, 'base'), done));
  });
  after(async () => {
    await new Promise<void>((resolve) => store.close(resolve));
    rmSync(directory, { recursive: true });
  });
  /** Returns the stored rows of each new shard. */
  return async (pair: ReplicaPair, count: number): Promise<Row[][]> => {
    const packer = new RowPacker(1 << 20);
    for (const [key, value] of pair.rows()) packer.put(key, value);
    const write = store.begin();
    write.add(1, packer.take());
    await fromCallback<void>((done) => write.commit(null, done));
    const { time, rowsVersion: rows } = pair.machine;
    const configuration = { voters: ['n1'], outgoing: [], learners: [] };
    const metadata = { space: 1, index: pair.index + RESTORE_COUNTER_OFFSET, term: 1, time, configuration, rows };
    const checkpoints = new Map<string, CheckpointMetadata>([['s0', metadata]]);
    try {
      await new ShardSplitter(env, store, checkpoints, 1, count).split(0, pair.index);
      return Array.from({ length: count }, (_, shard) => {
        const { space } = checkpoints.get(shardGroupName(shard)) as CheckpointMetadata;
        return Array.from(rowsAfter(store, space, Buffer.alloc(0)), ({ key, value }) => [key, value]);
      });
    } finally {
      const spaces = [...checkpoints.values()].map(({ space }) => space);
      await Promise.all(spaces.map((space) => fromCallback<void>((done) => store.drop(space, done))));
    }
  };
}

export type Split = ReturnType<typeof useSplitter>;

/** `counts` are the numbers of shards to split into. */
export async function runSplitMix(seed: number, split: Split, counts = [4, 16]): Promise<void> {
  const snapshots = buildRandomQueues(seed);
  const snapshot = snapshots[seed % snapshots.length] as Snapshot;
  const sessionIdBound = snapshot.sessionIdBound + SESSIONS_ADDED_MAX;
  await checkUnsettledSplit(snapshot.pair, split);

  const original = settle(snapshot);
  await addOtherNames(original);
  original.endSessions();
  original.pass();
  const expected = TAGS.map((tag) => observe(new ShardDriver(original.pair.copy(), sessionIdBound), tag));
  for (const count of counts) {
    const shards = await split(original.pair, count);
    checkNoRemains(shards);
    const load = (name: string) => original.pair.withRows(shards[shardOf(name, count)] ?? []);
    const actual = TAGS.map((tag) => observe(new ShardDriver(load(tag), sessionIdBound), tag));
    expect(actual, `the queues in ${count} shards`).to.deep.equal(expected);
    for (const key of KEYS) expect(describeKey(load(key), key), key).to.deep.equal(describeKey(original.pair, key));
  }
}

/** A backup has sessions, deliveries, unfinished work and possibly older rules. */
async function checkUnsettledSplit(pair: ReplicaPair, split: Split): Promise<void> {
  const [whole = []] = await split(pair, 1);
  const shards = await split(pair, 2);
  checkNoRemains(shards);
  const ofQueues = (rows: readonly Row[]) =>
    pair
      .withRows(rows)
      .rows()
      .filter(([key]) => /^(?!cache|fences)/.test(`${key}`));
  expect(ofQueues(shards[shardOf(QUEUES[0], 2)] ?? []), 'the rows that stay').to.deep.equal(ofQueues(whole));
  for (const rows of shards) pair.withRows(rows).checkInvariants();
}

/** Adds copies of the queues under the other tags, with events and deduplication IDs, and keys without a tag. */
async function addOtherNames(shard: ShardDriver): Promise<void> {
  const source = shard.pair.copy();
  const send = shard.send.bind(shard);
  for (const tag of TAGS.slice(1)) {
    shard.send = (operation, argument, name) => send(operation, retag(argument, tag), retag(name, tag));
    await restoreQueues(createExporter(source), shard);
  }
  shard.send = send;
  for (const tag of TAGS) {
    shard.send('queue.configure', [[['keep_ms', 60_000]]], `c${tag}`);
    shard.send('queue.produce', [[[encode(tag), 0, 4, 'once', 0]], 0], `c${tag}`);
  }
  for (const [i, key] of KEYS.entries())
    shard.send('line.write', [encode(key), i % 2 === 0 ? 0 : 60_000, null, i % 3 === 0], key);
}

function retag<T>(value: T, tag: string): T {
  if (Array.isArray(value)) return value.map((item) => retag(item, tag)) as T;
  return typeof value === 'string' ? (value.replace(/^([ab])\{t\}$/, `$1${tag}`) as T) : value;
}

function observe(shard: ShardDriver, tag: string) {
  const queues = [...retag([...QUEUES], tag), `c${tag}`];
  const listings = queues.map((queue) => describeQueue(shard, queue));
  const events = queues.map((queue) => shard.queues.lifecycle.events.eventRangeOf(queue));
  const duplicateId = shard.queues.lifecycle.dedupWindow.find(`c${tag}`, 'once', shard.pair.time);
  return { listings, events, duplicateId, deliveries: drain(shard, queues) };
}

function describeKey({ machine }: ReplicaPair, key: string) {
  const { keys } = (machine.service(CoherenceService) as CoherenceService).arbiter.directory;
  return { ...keys.find(key), position: 0, value: keys.valueOf(key) };
}

/** Searches the stored bytes, so that it also covers any table that is added later. */
function checkNoRemains(shards: readonly (readonly Row[])[]): void {
  const names = [...TAGS.flatMap((tag) => ['a', 'b', 'c'].map((queue) => queue + tag)), ...KEYS];
  for (const [shard, rows] of shards.entries()) {
    const moved = names.filter((name) => shardOf(name, shards.length) !== shard);
    // The data of a copied job can quote the name of the original's queue.
    const hasCopies = TAGS.slice(1).some((tag) => shardOf(tag, shards.length) === shard);
    const remains = rows.filter(([key, value]) =>
      moved.some((name) => key.includes(name) || (value.includes(name) && !(hasCopies && name.endsWith('{t}')))),
    );
    expect(
      remains.map(([key]) => key.toString('latin1')),
      `the remains in shard ${shard} of ${shards.length}`,
    ).to.deep.equal([]);
  }
}

/**
 * Soak test `backup`: backs up a large cluster while clients write. A cluster restored from the backup must have all
 * files, and a prefix of each Raft group's writes.
 */
import { execFile } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import { statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { type Cluster, connect } from '../../protocol/client/index.js';
import { findFreeAddresses } from '../../tui/supervisor/ports.js';
import { TestCluster } from '../support/processes/cluster.js';
import { ChildProgram } from '../support/processes/program.js';
import { RealNode } from '../support/processes/real-node.js';
import { formatCount, formatMib, formatSeconds, MIB, runConcurrently } from './measurements.js';
import { type ConfigOf, type CriterionResult, mebibytes } from './scenario.js';

export const BACKUP_OPTIONS = {
  bytes: mebibytes(512, 'total size of the files, and also of the messages'),
};
type BackupSoakConfig = ConfigOf<typeof BACKUP_OPTIONS>;

const CLI_PATH = fileURLToPath(new URL('../../tui/main.js', import.meta.url));
const SHARD_COUNT = 4;
const FILE_BYTES = 4 * MIB;
const MESSAGE_BYTES = 256 << 10;
const WRITES_IN_FLIGHT = 8;
/** The number of concurrent writers for each Raft group. */
const WRITERS_PER_GROUP = 2;
const WRITE_INTERVAL_MS = 5;
const LOAD_AROUND_BACKUP_MS = 1000;

/** A write that was acknowledged during the run, with the times of its request and its response. */
interface AcknowledgedWrite {
  readonly group: string;
  readonly name: string;
  readonly requested_ms: number;
  readonly acknowledged_ms: number;
}

export async function runBackup(
  { bytes }: BackupSoakConfig,
  report: (line: string) => void,
): Promise<CriterionResult[]> {
  const flags = ['--segment-bytes', `${16 * MIB}`];
  await using cluster = await TestCluster.make({ election_ms: null, shards: SHARD_COUNT, flags });
  await cluster.start();
  const client = await cluster.client({ timeout_ms: 60_000 });
  const hashes = await fillCluster(client, bytes);
  report(`stored ${formatMib(bytes)} of files and the same amount of messages`);

  const load = new BackupWriteLoad(client);
  await sleep(LOAD_AROUND_BACKUP_MS);
  const file = join(cluster.directory, 'all.backup');
  const startedAt = performance.now();
  const backup = new ChildProgram(CLI_PATH, '--connect', cluster.addresses.join(), 'backup', file);
  if ((await backup.ended) !== 0) throw new Error(backup.stderr);
  const backedUpAt = performance.now();
  const copy = `${file}.copy`;
  // Copy in a separate process, so that the clients in this process keep running.
  await promisify(execFile)('sh', ['-c', 'cp "$0" "$1" && sync "$1"', file, copy]);
  const copiedAt = performance.now();
  await sleep(LOAD_AROUND_BACKUP_MS);
  const writes = await load.stop();
  report(
    `backup of ${formatMib(statSync(file).size)}: ${formatSeconds(backedUpAt - startedAt)}; a plain copy of it: ${formatSeconds(copiedAt - backedUpAt)}`,
  );

  const [listen = ''] = await findFreeAddresses(1);
  const { plan } = cluster.node('n1');
  const identity = { id: 'm1', listen, data: join(cluster.directory, 'm1'), peers: `m1=${listen}` };
  const restored = new RealNode({ ...plan, ...identity, flags: [...plan.flags, '--from', file] });
  const restoreStartedAt = performance.now();
  await restored.start();
  try {
    await using restoredClient = await connect({ nodes: [listen], timeout_ms: 60_000 });
    const names = await readWrittenNames(restoredClient);
    report(`restored after ${formatSeconds(performance.now() - restoreStartedAt)}`);
    const groups = [...new Set(writes.map(({ group }) => group))].sort();
    const gaps = groups.flatMap((group) =>
      findMissingWrites(
        writes.filter((write) => write.group === group),
        names,
        startedAt,
      ),
    );
    const restoredCount = writes.filter(({ name }) => names.has(name)).length;
    const corruptCount = await countCorruptFiles(restoredClient, hashes);
    return [
      {
        criterion: 'each Raft group is restored as of a single instant after the backup was requested',
        observed: `${groups.join(' ')}: ${formatCount(restoredCount)} of ${formatCount(writes.length)} writes restored, ${gaps.length} missing ${gaps.slice(0, 3).join(', ')}`,
        passed: gaps.length === 0 && restoredCount > 0 && restoredCount < writes.length,
      },
      {
        criterion: 'all files are intact',
        observed: `${hashes.size} files, ${corruptCount} corrupt`,
        passed: corruptCount === 0,
      },
    ];
  } finally {
    await restored.kill();
  }
}

/** Fills the cluster with files and messages. Returns the hash of each file by its path. */
async function fillCluster(client: Cluster, bytes: number): Promise<ReadonlyMap<string, string>> {
  const hashes = new Map<string, string>();
  await runConcurrently(Math.ceil(bytes / FILE_BYTES), WRITES_IN_FLIGHT / 2, async (i) => {
    const data = randomBytes(FILE_BYTES);
    hashes.set(`large/${i}`, hashOf(data));
    await client.files.put(`large/${i}`, data, { timeout_ms: 60_000 });
  });
  await runConcurrently(Math.ceil(bytes / MESSAGE_BYTES), WRITES_IN_FLIGHT, async (i) => {
    await client.queue(`large-${i % 16}`).produce(randomBytes(MESSAGE_BYTES));
  });
  return hashes;
}

/** Writes continuously to every Raft group: messages to each shard, and file names to the coordination group. */
class BackupWriteLoad {
  readonly #writes: AcknowledgedWrite[] = [];
  #isStopped = false;
  readonly #writersDone: Promise<unknown>;

  constructor(client: Cluster) {
    const shards = new Map<string, string>();
    for (let i = 0; shards.size < SHARD_COUNT; i++) shards.set(client.groupOf(`{${i}}`), `{${i}}`);
    const writers: Promise<void>[] = [];
    for (let writer = 0; writer < WRITERS_PER_GROUP; writer++) {
      for (const [group, tag] of shards)
        writers.push(this.#writeRepeatedly(group, `${tag}${writer}`, (name) => client.queue(tag).produce(name)));
      writers.push(this.#writeRepeatedly('c', `new/${writer}`, (name) => client.files.put(name, Buffer.alloc(0))));
    }
    this.#writersDone = Promise.all(writers);
  }

  async stop(): Promise<readonly AcknowledgedWrite[]> {
    this.#isStopped = true;
    await this.#writersDone;
    return this.#writes;
  }

  async #writeRepeatedly(group: string, prefix: string, write: (name: string) => Promise<unknown>): Promise<void> {
    for (let n = 0; !this.#isStopped; n++) {
      const name = `${prefix}-${n}`;
      const requested_ms = performance.now();
      await write(name);
      this.#writes.push({ group, name, requested_ms, acknowledged_ms: performance.now() });
      await sleep(WRITE_INTERVAL_MS);
    }
  }
}

/** Returns the names of the files and messages from `BackupWriteLoad` that a cluster contains. */
async function readWrittenNames(cluster: Cluster): Promise<ReadonlySet<string>> {
  const names = new Set<string>();
  for await (const { path } of cluster.files.list('new/')) names.add(path);
  const queues = new Map<string, string>();
  for (let i = 0; queues.size < SHARD_COUNT; i++) queues.set(cluster.groupOf(`{${i}}`), `{${i}}`);
  for (const tag of queues.values())
    for (;;) {
      const message = await cluster.queue<string>(tag).dequeue();
      if (message === undefined) break;
      names.add(message.body);
    }
  return names;
}

/**
 * Returns the writes of one Raft group that are missing although they were acknowledged before the backup began, or
 * before a restored write was requested. Nothing is ever deleted, so this is all that a linearizable prefix requires.
 */
function findMissingWrites(
  writes: readonly AcknowledgedWrite[],
  names: ReadonlySet<string>,
  backupStart_ms: number,
): string[] {
  const last = writes.reduce(
    (last, { name, requested_ms }) => (names.has(name) ? Math.max(last, requested_ms) : last),
    backupStart_ms,
  );
  return writes
    .filter(({ name, acknowledged_ms }) => acknowledged_ms < last && !names.has(name))
    .map(({ name }) => name);
}

async function countCorruptFiles(cluster: Cluster, hashes: ReadonlyMap<string, string>): Promise<number> {
  let corruptCount = 0;
  for (const [path, hash] of hashes) {
    const actualHash = createHash('sha256');
    for await (const piece of cluster.files.get(path, { timeout_ms: 60_000 })) actualHash.update(piece);
    if (actualHash.digest('hex') !== hash) corruptCount++;
  }
  return corruptCount;
}

function hashOf(data: Buffer): string {
  return createHash('sha256').update(data).digest('hex');
}

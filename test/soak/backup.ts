/** `backup`: a cluster that holds much is backed up while programs write. A new one that begins with it has to have a prefix of what each group was told, and all files. */
import { execFile } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import { statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { type Cluster, connect } from '../../protocol/client/index.js';
import { findFreeAddresses } from '../../tui/cluster/ports.js';
import { TestCluster } from '../integration/cluster.js';
import { ChildProgram } from '../integration/program.js';
import { RealNode } from '../integration/real-node.js';
import { counted, inFlight, MIB, mib, seconds } from './figures.js';
import type { Finding } from './finding.js';

export interface BackupPlan {
  /** Bytes of all files, and as many of messages. */
  readonly bytes: number;
}

export const BACKUP: BackupPlan = { bytes: 512 * MIB };

const TERMINAL = fileURLToPath(new URL('../../tui/main.js', import.meta.url));
const SHARDS = 4;
const FILE_BYTES = 4 * MIB;
const MESSAGE_BYTES = 256 << 10;
const WINDOW = 8;
/** Of each group; they write at the same time. */
const WRITERS = 2;
const PAUSE_MS = 5;
const QUIET_MS = 1000;

/** Something that was written while the backup was made. */
interface Written {
  readonly group: string;
  readonly name: string;
  readonly asked_ms: number;
  readonly told_ms: number;
}

export async function runBackup({ bytes }: BackupPlan, tell: (line: string) => void): Promise<Finding[]> {
  const flags = ['--segment-bytes', `${16 * MIB}`];
  await using cluster = await TestCluster.make({ election_ms: null, shards: SHARDS, flags });
  await cluster.start();
  const client = await cluster.client({ timeout_ms: 60_000 });
  const hashes = await fill(client, bytes);
  tell(`stored ${mib(bytes)} of files and the same amount of messages`);

  const load = new Load(client);
  await sleep(QUIET_MS);
  const file = join(cluster.directory, 'all.backup');
  const begun = performance.now();
  const backup = new ChildProgram(TERMINAL, '--connect', cluster.addresses.join(), 'backup', file);
  if ((await backup.ended) !== 0) throw new Error(backup.stderr);
  const backed = performance.now();
  const copy = `${file}.copy`;
  // By a program of its own: clients go on meanwhile.
  await promisify(execFile)('sh', ['-c', 'cp "$0" "$1" && sync "$1"', file, copy]);
  const copied = performance.now();
  await sleep(QUIET_MS);
  const written = await load.stop();
  tell(
    `backup of ${mib(statSync(file).size)}: ${seconds(backed - begun)}; a plain copy of it: ${seconds(copied - backed)}`,
  );

  const [listen = ''] = await findFreeAddresses(1);
  const { plan } = cluster.node('n1');
  const own = { id: 'm1', listen, data: join(cluster.directory, 'm1'), peers: `m1=${listen}` };
  const restored = new RealNode({ ...plan, ...own, flags: [...plan.flags, '--from', file] });
  const started = performance.now();
  await restored.start();
  try {
    await using after = await connect({ nodes: [listen], timeout_ms: 60_000 });
    const names = await namesIn(after);
    tell(`restored after ${seconds(performance.now() - started)}`);
    const groups = [...new Set(written.map(({ group }) => group))].sort();
    const gaps = groups.flatMap((group) =>
      gapsOf(
        written.filter((one) => one.group === group),
        names,
        begun,
      ),
    );
    const there = written.filter(({ name }) => names.has(name)).length;
    const damaged = await damagedOf(after, hashes);
    return [
      {
        asked: 'each Raft group is restored as of a single instant after the backup was requested',
        found: `${groups.join(' ')}: ${counted(there)} of ${counted(written.length)} writes restored, ${gaps.length} missing ${gaps.slice(0, 3).join(', ')}`,
        kept: gaps.length === 0 && there > 0 && there < written.length,
      },
      { asked: 'all files are intact', found: `${hashes.size} files, ${damaged} corrupt`, kept: damaged === 0 },
    ];
  } finally {
    await restored.kill();
  }
}

/** Returns the hashes of all files by their paths. */
async function fill(client: Cluster, bytes: number): Promise<ReadonlyMap<string, string>> {
  const hashes = new Map<string, string>();
  await inFlight(Math.ceil(bytes / FILE_BYTES), WINDOW / 2, async (i) => {
    const data = randomBytes(FILE_BYTES);
    hashes.set(`large/${i}`, hashOf(data));
    await client.files.put(`large/${i}`, data, { timeout_ms: 60_000 });
  });
  await inFlight(Math.ceil(bytes / MESSAGE_BYTES), WINDOW, async (i) => {
    await client.queue(`large-${i % 16}`).produce(randomBytes(MESSAGE_BYTES));
  });
  return hashes;
}

/** Programs that write to every group: keys in each shard, and names of files, which `c` has. */
class Load {
  readonly #written: Written[] = [];
  #isOver = false;
  readonly #ended: Promise<unknown>;

  constructor(client: Cluster) {
    const shards = new Map<string, string>();
    for (let i = 0; shards.size < SHARDS; i++) shards.set(client.groupOf(`{${i}}`), `{${i}}`);
    const writers: Promise<void>[] = [];
    for (let writer = 0; writer < WRITERS; writer++) {
      for (const [group, tag] of shards)
        writers.push(this.#repeat(group, `${tag}${writer}`, (name) => client.queue(tag).produce(name)));
      writers.push(this.#repeat('c', `new/${writer}`, (name) => client.files.put(name, Buffer.alloc(0))));
    }
    this.#ended = Promise.all(writers);
  }

  async stop(): Promise<readonly Written[]> {
    this.#isOver = true;
    await this.#ended;
    return this.#written;
  }

  async #repeat(group: string, beginning: string, write: (name: string) => Promise<unknown>): Promise<void> {
    for (let n = 0; !this.#isOver; n++) {
      const name = `${beginning}-${n}`;
      const asked_ms = performance.now();
      await write(name);
      this.#written.push({ group, name, asked_ms, told_ms: performance.now() });
      await sleep(PAUSE_MS);
    }
  }
}

/** What a cluster has of all that the load has written. */
async function namesIn(cluster: Cluster): Promise<ReadonlySet<string>> {
  const names = new Set<string>();
  for await (const { path } of cluster.files.list('new/')) names.add(path);
  const queues = new Map<string, string>();
  for (let i = 0; queues.size < SHARDS; i++) queues.set(cluster.groupOf(`{${i}}`), `{${i}}`);
  for (const tag of queues.values())
    for (;;) {
      const message = await cluster.queue<string>(tag).dequeue();
      if (message === undefined) break;
      names.add(message.body);
    }
  return names;
}

/**
 * Writes of one group that are missing, though one that was asked for later is there, or the backup. Since nothing that was written goes away again, this is all
 * that a linearizable prefix demands.
 */
function gapsOf(written: readonly Written[], names: ReadonlySet<string>, begun_ms: number): string[] {
  const last = written.reduce(
    (last, { name, asked_ms }) => (names.has(name) ? Math.max(last, asked_ms) : last),
    begun_ms,
  );
  return written.filter(({ name, told_ms }) => told_ms < last && !names.has(name)).map(({ name }) => name);
}

async function damagedOf(cluster: Cluster, hashes: ReadonlyMap<string, string>): Promise<number> {
  let damaged = 0;
  for (const [path, hash] of hashes) {
    const found = createHash('sha256');
    for await (const piece of cluster.files.get(path, { timeout_ms: 60_000 })) found.update(piece);
    if (found.digest('hex') !== hash) damaged++;
  }
  return damaged;
}

function hashOf(data: Buffer): string {
  return createHash('sha256').update(data).digest('hex');
}

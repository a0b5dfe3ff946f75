/** `files-join`: a fourth node joins a cluster that has many files, while clients put, get and enqueue at their pace. It has to get each byte once. */
import { createHash, randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../protocol/client/index.js';
import { COORDINATION_GROUP } from '../../protocol/groups.js';
import { TestCluster } from '../integration/cluster.js';
import { until } from '../integration/until.js';
import { Bodies } from './bodies.js';
import { counted, inFlight, MIB, mib, seconds } from './figures.js';
import type { Finding } from './finding.js';
import { Peaks } from './memory.js';
import { hashAt } from './puts.js';
import { type Latencies, SteadyLoad } from './steady.js';
import { Stream } from './stream.js';

export interface FilesJoinPlan {
  /** Of all files that are there before. */
  readonly bytes: number;
  /** Puts and gets of small files, and of messages in and out of a queue. */
  readonly files_per_s: number;
  readonly commands_per_s: number;
  /** How long the load is measured before the node joins, s. */
  readonly seconds: number;
}

export const FILES_JOIN: FilesJoinPlan = { bytes: 2048 * MIB, files_per_s: 40, commands_per_s: 400, seconds: 10 };

/** A quarter of the bytes is in files of each of these sizes, or in one file. */
const SIZES = [256 * MIB, 16 * MIB, MIB, 64 << 10];
const PUTS_MAX = 4;
const GETS_MAX = 8;
/** Small files that the load puts again and again, and their sizes. */
const PATHS = 200;
const SMALL = { least: 100, most: 8192 } as const;
const MESSAGE = { least: 64, most: 1024 } as const;
const CALL_MS = 60_000;
const PATIENCE_MS = 900_000;
const LOOK_MS = 200;
/** What may be sent to the node, as a share of what it lacks; and the memory that a process may take, bytes. */
const SENT_MAX = 1.05;
const MEMORY_MAX = 200e6;

/** What a run came to. */
interface FilesJoinRun {
  readonly files: number;
  /** Of what the node got, and of what it has in the end. */
  readonly sent: number;
  readonly stored: number;
  readonly joined_ms: number;
  /** The first command that failed; '' when none did. */
  readonly failure: string;
  readonly before: readonly Latencies[];
  readonly during: readonly Latencies[];
  /** Files that are at the node what they were when they were put. */
  readonly right: number;
  /** What it says of its own chunks. */
  readonly checked: number;
  readonly bad: number;
  readonly memory: number;
}

/** Goes through it and tells how it goes on. */
export async function runFilesJoin(plan: FilesJoinPlan, tell: (line: string) => void): Promise<FilesJoinRun> {
  await using cluster = await TestCluster.make({ election_ms: null, name: 'soak' });
  using memory = Peaks.ofMemory(cluster);
  await cluster.start();
  await cluster.leader(COORDINATION_GROUP);
  const client = await cluster.client({ clientId: 'writer', timeout_ms: CALL_MS });
  const hashes = await fill(client, plan.bytes);
  tell(`${counted(hashes.size)} files, ${mib(plan.bytes)}; peak RssAnon ${memory}`);

  const loads = [
    new SteadyLoad(new SmallFiles(await cluster.client({ clientId: 'files' })), plan.files_per_s),
    new SteadyLoad(new Stream(await cluster.client(), new Bodies(MESSAGE.least, MESSAGE.most)), plan.commands_per_s),
  ];
  const measured = async (ends: Promise<unknown>) => {
    const latencies = loads.map((load) => load.begin());
    await ends;
    for (const load of loads) load.begin();
    return latencies;
  };
  const before = await measured(sleep(plan.seconds * 1000));
  tell(`before: files ${before[0]}, messages ${before[1]}`);
  memory.clear();
  const begun = performance.now();
  const during = await measured(join(cluster, client, 'n4', tell));
  const joined_ms = performance.now() - begun;
  tell(`n4 has all files after ${seconds(joined_ms)}; peak RssAnon ${memory}`);
  tell(`during the join: files ${during[0]}, messages ${during[1]}`);
  const failures = await Promise.all(loads.map((load) => load.stop().then(() => '', String)));
  const { fetched, brought, stored } = await bytesOf(client, 'n4');
  const { checked, bad } = await verified(client, 'n4');
  let right = 0;
  const all = [...hashes];
  await inFlight(all.length, GETS_MAX, async (i) => {
    const [path = '', hash] = all[i] ?? [];
    if ((await hashAt(client, path, 'n4')) === hash) right++;
  });
  const failure = failures.find((message) => message !== '') ?? '';
  const files = hashes.size;
  const sent = fetched + brought;
  return { files, sent, stored, joined_ms, failure, before, during, right, checked, bad, memory: memory.greatest };
}

/** The rows for a table. */
export function filesJoinFindings({ bytes }: FilesJoinPlan, run: FilesJoinRun): Finding[] {
  const { files, sent, stored, joined_ms, failure, before, during, right, checked, bad, memory } = run;
  const p99 = (some: readonly Latencies[]) => some.map(({ times }) => times.quantile(0.99).toFixed(1)).join(' and ');
  const commands = during.reduce((sum, { times }) => sum + times.count, 0);
  return [
    {
      asked: `no command fails while a fourth node joins a cluster with ${mib(bytes)} of files under constant load`,
      found:
        failure ||
        `${counted(commands)} commands in ${seconds(joined_ms)}; p99 for files and messages ${p99(before)} ms before, ${p99(during)} ms during the join`,
      kept: failure === '',
    },
    {
      asked: `the new node receives at most ${SENT_MAX} times the bytes that it lacks`,
      found: `${mib(sent)} received, ${mib(stored)} stored: ${(sent / stored).toFixed(3)}`,
      kept: sent <= stored * SENT_MAX,
    },
    {
      asked: 'every file is intact on the new node',
      found: `${counted(right)} of ${counted(files)} files read correctly; ${counted(bad)} of ${counted(checked)} chunks are missing or corrupt`,
      kept: right === files && bad === 0,
    },
    {
      asked: `no node uses more than ${mib(MEMORY_MAX)} of memory`,
      found: `peak ${mib(memory)}`,
      kept: memory > 0 && memory <= MEMORY_MAX,
    },
  ];
}

/** Puts so many bytes, in files of all sizes; the SHA-256 of each, by its path. */
async function fill(client: Cluster, bytes: number): Promise<Map<string, string>> {
  const hashes = new Map<string, string>();
  const part = bytes / SIZES.length;
  for (const size of SIZES.map((one) => Math.min(one, part)))
    await inFlight(part / size, size > MIB ? 1 : PUTS_MAX, async (i) => {
      const path = `store/${size}/${i}`;
      const hash = createHash('sha256');
      await client.files.put(
        path,
        noise(size, (piece) => hash.update(piece)),
      );
      hashes.set(path, hash.digest('hex'));
    });
  return hashes;
}

async function* noise(size: number, tell: (piece: Buffer) => void): AsyncGenerator<Buffer> {
  for (let left = size; left > 0; left -= MIB) {
    const piece = randomBytes(Math.min(left, MIB));
    tell(piece);
    yield piece;
  }
}

/** Resolves when the node has all that the others have. */
async function join(cluster: TestCluster, client: Cluster, id: string, tell: (line: string) => void): Promise<void> {
  await cluster.join(id);
  let told = 0;
  const hasAll = async () => {
    await sleep(LOOK_MS);
    const { stored, missing } = await bytesOf(client, id);
    if (Math.floor(stored / (256 * MIB)) > told) tell(`${id} has ${mib(stored)}`);
    told = Math.floor(stored / (256 * MIB));
    if (missing > 0) return false;
    for await (const file of client.files.list('store/')) if (file.missing.includes(id)) return false;
    return true;
  };
  await until(`${id} has all files`, hasAll, () => cluster.tail(), PATIENCE_MS);
}

/** Bytes of chunks that a node asked for and that others brought it, and of those that it has; and versions that it lacks. */
async function bytesOf(client: Cluster, node: string) {
  const { value } = await client.admin('metrics', { pattern: 'concord_*' }, { node });
  const rows = value as readonly (readonly [string, unknown, number])[];
  const of = (name: string) => rows.find(([one]) => one === `concord_${name}`)?.[2] ?? Number.NaN;
  return {
    fetched: of('file_fetched_bytes_total'),
    brought: of('client_received_bytes_total'),
    stored: of('file_chunk_bytes'),
    missing: of('file_versions_missing'),
  };
}

async function verified(client: Cluster, node: string): Promise<{ checked: number; bad: number }> {
  for (;;) {
    const { value } = await client.admin('verify', {}, { node, timeout_ms: CALL_MS });
    const found = value as { readonly checked: number; readonly bad: number; readonly done: boolean };
    if (found.done) return found;
  }
}

/** A few small files that are put again and again, and read. What comes out has to be something that went in there. */
class SmallFiles {
  readonly #bodies = new Bodies(SMALL.least, SMALL.most);
  readonly #client: Cluster;
  #sent = 0;
  /** Those that were put and not read since. */
  readonly #there: number[] = [];

  constructor(client: Cluster) {
    this.#client = client;
  }

  async put(): Promise<void> {
    const number = ++this.#sent;
    const place = number % PATHS;
    await this.#client.files.put(`load/${place}`, this.#bodies.of(number), { timeout_ms: CALL_MS });
    this.#there.push(place);
  }

  async take(): Promise<void> {
    const place = this.#there.shift();
    const pieces: Buffer[] = [];
    for await (const piece of this.#client.files.get(`load/${place}`, { timeout_ms: CALL_MS })) pieces.push(piece);
    const number = this.#bodies.read(Buffer.concat(pieces));
    if (number % PATHS !== place)
      throw new Error(`file ${place} has content that was written to file ${number % PATHS}`);
  }
}

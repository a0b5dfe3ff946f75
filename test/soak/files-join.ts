/**
 * Soak test `files-join`: a fourth node joins a cluster that has many files, under a steady load of puts, gets and
 * enqueues. The new node must receive each byte only once.
 */
import { createHash, randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ScrubProgress } from '../../node/files/file-admin.js';
import type { Cluster } from '../../protocol/client/index.js';
import type { MetricName, MetricRow } from '../../protocol/schema/metrics.js';
import { COORDINATION_GROUP } from '../../protocol/schema/routing.js';
import { TestCluster } from '../support/processes/cluster.js';
import { until } from '../support/until.js';
import { readFileHash } from './interrupted-puts.js';
import { formatCount, formatMib, formatSeconds, MIB, runConcurrently } from './measurements.js';
import { MessageBodies } from './message-bodies.js';
import { MessageStream } from './message-stream.js';
import { PeakUsage } from './peak-usage.js';
import { type ConfigOf, type CriterionResult, integer, mebibytes } from './scenario.js';
import { type PhaseLatencies, SteadyLoad } from './steady-load.js';

export const FILES_JOIN_OPTIONS = {
  bytes: mebibytes(2048, 'total size of the files that are stored before the node joins'),
  files_per_s: integer(40, 'puts and gets of small files per second'),
  commands_per_s: integer(400, 'enqueues and dequeues per second'),
  seconds: integer(10, 'duration of the latency measurement before the join'),
};
type FilesJoinConfig = ConfigOf<typeof FILES_JOIN_OPTIONS>;

/**
 * The sizes of the stored files, in bytes. Each size accounts for a quarter of the total, and is capped at that
 * quarter.
 */
const FILE_SIZES = [256 * MIB, 16 * MIB, MIB, 64 << 10];
const CONCURRENT_PUTS = 4;
const CONCURRENT_GETS = 8;
/** The number of small files that the load overwrites repeatedly. */
const SMALL_FILE_COUNT = 200;
const SMALL_FILE_BYTES = { min: 100, max: 8192 } as const;
const MESSAGE_BYTES = { min: 64, max: 1024 } as const;
const CALL_TIMEOUT_MS = 60_000;
const JOIN_TIMEOUT_MS = 900_000;
const POLL_INTERVAL_MS = 200;
const RECEIVED_TO_STORED_RATIO_MAX = 1.05;
const MEMORY_BYTES_MAX = 200e6;

/** Runs the soak test and reports its progress. */
export async function runFilesJoin(
  config: FilesJoinConfig,
  report: (line: string) => void,
): Promise<CriterionResult[]> {
  await using cluster = await TestCluster.make({ election_ms: null, name: 'soak' });
  using memory = PeakUsage.ofMemory(cluster);
  await cluster.start();
  await cluster.leader(COORDINATION_GROUP);
  const client = await cluster.client({ clientId: 'writer', timeout_ms: CALL_TIMEOUT_MS });
  const hashes = await storeFiles(client, config.bytes);
  report(`${formatCount(hashes.size)} files, ${formatMib(config.bytes)}; peak RssAnon ${memory}`);

  const loads = [
    new SteadyLoad(new SmallFileLoad(await cluster.client({ clientId: 'files' })), config.files_per_s),
    new SteadyLoad(
      new MessageStream(await cluster.client(), new MessageBodies(MESSAGE_BYTES.min, MESSAGE_BYTES.max)),
      config.commands_per_s,
    ),
  ];
  const measureUntil = async (finished: Promise<unknown>) => {
    const latencies = loads.map((load) => load.startPhase());
    await finished;
    for (const load of loads) load.startPhase();
    return latencies;
  };
  const before = await measureUntil(sleep(config.seconds * 1000));
  report(`before: files ${before[0]}, messages ${before[1]}`);
  memory.clear();
  const startedAt = performance.now();
  const during = await measureUntil(joinAndAwaitFiles(cluster, client, 'n4', report));
  const joined_ms = performance.now() - startedAt;
  report(`n4 has all files after ${formatSeconds(joined_ms)}; peak RssAnon ${memory}`);
  report(`during the join: files ${during[0]}, messages ${during[1]}`);
  const failures = await Promise.all(loads.map((load) => load.stop().then(() => '', String)));
  const { fetched, pushed, stored: storedBytes } = await readFileMetrics(client, 'n4');
  const { checked: checkedChunks, bad: badChunks } = await verifyChunks(client, 'n4');
  let intactFiles = 0;
  const all = [...hashes];
  await runConcurrently(all.length, CONCURRENT_GETS, async (i) => {
    const [path = '', hash] = all[i] ?? [];
    if ((await readFileHash(client, path, 'n4')) === hash) intactFiles++;
  });
  const failure = failures.find((message) => message !== '') ?? '';
  const files = hashes.size;
  const receivedBytes = fetched + pushed;
  const peakMemory = memory.max;
  const p99 = (latencies: readonly PhaseLatencies[]) =>
    latencies.map(({ histogram }) => histogram.quantile(0.99).toFixed(1)).join(' and ');
  const commands = during.reduce((sum, { histogram }) => sum + histogram.count, 0);
  return [
    {
      criterion: `no command fails while a fourth node joins a cluster with ${formatMib(config.bytes)} of files under constant load`,
      observed:
        failure ||
        `${formatCount(commands)} commands in ${formatSeconds(joined_ms)}; p99 for files and messages ${p99(before)} ms before, ${p99(during)} ms during the join`,
      passed: failure === '',
    },
    {
      criterion: `the new node receives at most ${RECEIVED_TO_STORED_RATIO_MAX} times the bytes that it lacks`,
      observed: `${formatMib(receivedBytes)} received, ${formatMib(storedBytes)} stored: ${(receivedBytes / storedBytes).toFixed(3)}`,
      passed: receivedBytes <= storedBytes * RECEIVED_TO_STORED_RATIO_MAX,
    },
    {
      criterion: 'every file is intact on the new node',
      observed: `${formatCount(intactFiles)} of ${formatCount(files)} files read correctly; ${formatCount(badChunks)} of ${formatCount(checkedChunks)} chunks are missing or corrupt`,
      passed: intactFiles === files && badChunks === 0,
    },
    {
      criterion: `no node uses more than ${formatMib(MEMORY_BYTES_MAX)} of memory`,
      observed: `peak ${formatMib(peakMemory)}`,
      passed: peakMemory > 0 && peakMemory <= MEMORY_BYTES_MAX,
    },
  ];
}

/** Stores `bytes` bytes in files of all sizes. Returns the SHA-256 of each file by its path. */
async function storeFiles(client: Cluster, bytes: number): Promise<Map<string, string>> {
  const hashes = new Map<string, string>();
  const bytesPerSize = bytes / FILE_SIZES.length;
  for (const size of FILE_SIZES.map((fileSize) => Math.min(fileSize, bytesPerSize)))
    await runConcurrently(bytesPerSize / size, size > MIB ? 1 : CONCURRENT_PUTS, async (i) => {
      const path = `store/${size}/${i}`;
      const hash = createHash('sha256');
      await client.files.put(
        path,
        randomChunks(size, (piece) => hash.update(piece)),
      );
      hashes.set(path, hash.digest('hex'));
    });
  return hashes;
}

async function* randomChunks(size: number, onChunk: (piece: Buffer) => void): AsyncGenerator<Buffer> {
  for (let left = size; left > 0; left -= MIB) {
    const piece = randomBytes(Math.min(left, MIB));
    onChunk(piece);
    yield piece;
  }
}

/** Adds the node to the cluster, and waits until it has all files. */
async function joinAndAwaitFiles(
  cluster: TestCluster,
  client: Cluster,
  id: string,
  report: (line: string) => void,
): Promise<void> {
  await cluster.join(id);
  let reportedSteps = 0;
  const hasAllFiles = async () => {
    await sleep(POLL_INTERVAL_MS);
    const { stored, missing } = await readFileMetrics(client, id);
    if (Math.floor(stored / (256 * MIB)) > reportedSteps) report(`${id} has ${formatMib(stored)}`);
    reportedSteps = Math.floor(stored / (256 * MIB));
    if (missing > 0) return false;
    for await (const file of client.files.list('store/')) if (file.missing.includes(id)) return false;
    return true;
  };
  await until(`${id} has all files`, hasAllFiles, () => cluster.tail(), JOIN_TIMEOUT_MS);
}

/** Reads a node's file metrics: chunk bytes fetched, bytes pushed to it, chunk bytes stored, and versions missing. */
async function readFileMetrics(client: Cluster, node: string) {
  const { value } = await client.admin('metrics', { pattern: 'concord_*' }, { node });
  const rows = value as readonly MetricRow[];
  const metric = (name: MetricName) => rows.find(([metricName]) => metricName === `concord_${name}`)?.[2] ?? Number.NaN;
  return {
    fetched: metric('file_fetched_bytes_total'),
    pushed: metric('client_received_bytes_total'),
    stored: metric('file_chunk_bytes'),
    missing: metric('file_versions_missing'),
  };
}

async function verifyChunks(client: Cluster, node: string): Promise<{ checked: number; bad: number }> {
  for (;;) {
    const { value } = await client.admin('verify', {}, { node, timeout_ms: CALL_TIMEOUT_MS });
    const progress = value as ScrubProgress;
    if (progress.done) return progress;
  }
}

/** Repeatedly overwrites and reads a few small files. Each read must return content that was written to that path. */
class SmallFileLoad {
  readonly #bodies = new MessageBodies(SMALL_FILE_BYTES.min, SMALL_FILE_BYTES.max);
  readonly #client: Cluster;
  #lastFileNumber = 0;
  /** The indexes of the files that were written and not yet read. */
  readonly #unreadFileIndexes: number[] = [];

  constructor(client: Cluster) {
    this.#client = client;
  }

  async put(): Promise<void> {
    const number = ++this.#lastFileNumber;
    const fileIndex = number % SMALL_FILE_COUNT;
    await this.#client.files.put(`load/${fileIndex}`, this.#bodies.generate(number), { timeout_ms: CALL_TIMEOUT_MS });
    this.#unreadFileIndexes.push(fileIndex);
  }

  async take(): Promise<void> {
    const fileIndex = this.#unreadFileIndexes.shift();
    const pieces: Buffer[] = [];
    for await (const piece of this.#client.files.get(`load/${fileIndex}`, { timeout_ms: CALL_TIMEOUT_MS }))
      pieces.push(piece);
    const number = this.#bodies.verify(Buffer.concat(pieces));
    if (number % SMALL_FILE_COUNT !== fileIndex)
      throw new Error(`file ${fileIndex} has content that was written to file ${number % SMALL_FILE_COUNT}`);
  }
}

/** `bench file`: writes one large file to all nodes and reads it back, then writes many small files. */
import { randomBytes } from 'node:crypto';
import type { Cluster } from '../../../protocol/client/types.js';
import type { BenchTarget } from './load/target.js';
import { LatencyHistogram } from './measurement/histogram.js';
import { CallPipeline } from './measurement/pipeline.js';
import { readPerNodeProcess, readRssAnon } from './measurement/proc.js';
import { type FileBenchResult, roundTo, sampleLoadAverage } from './measurement/results.js';

const PATH_PREFIX = 'bench/';
const SMALL_FILE_BYTES = 4096;
const CONCURRENT_FILES = 64;
const STREAM_PIECE_BYTES = 1 << 16;

type FileMeasurement = Omit<FileBenchResult, 'bench' | 'load_before' | 'load_after' | 'rss_anon_bytes'>;

/** Runs the measurements in sequence. Aborting the signal ends the benchmark early. @throws ConcordError */
export async function benchFiles(
  { cluster, pids }: Pick<BenchTarget, 'cluster' | 'pids'>,
  { size, files }: { readonly size: number; readonly files: number },
  signal: AbortSignal,
  onResult: (result: FileBenchResult) => void,
): Promise<void> {
  const node = cluster.members.find(({ connected }) => connected)?.id ?? '';
  const lastNode = cluster.members.findLast(({ connected }) => connected)?.id ?? '';
  const steps: readonly (() => Promise<FileMeasurement>)[] = [
    () =>
      measureLargeFile('put on all nodes', size, async () => {
        await cluster.files.put(`${PATH_PREFIX}large`, generateUniqueBytes(size), { node, copies: 'all', signal });
      }),
    () =>
      measureLargeFile('read from the last node', size, async () => {
        for await (const _ of cluster.files.get(`${PATH_PREFIX}large`, { node: lastNode, signal }));
      }),
    () => measureSmallFiles(cluster, files, signal),
  ];
  try {
    for (const step of steps) {
      const finishLoadSample = sampleLoadAverage();
      const result = await step();
      const rss_anon_bytes = Object.fromEntries(readPerNodeProcess(pids, readRssAnon));
      onResult({ bench: 'file', ...result, rss_anon_bytes, ...finishLoadSample() });
    }
  } finally {
    await removeBenchFiles(cluster);
  }
}

async function measureLargeFile(what: string, size: number, run: () => Promise<void>): Promise<FileMeasurement> {
  const began = performance.now();
  await run();
  return toMeasurement({ what, files: 1, size, in_flight: 1 }, performance.now() - began, null);
}

async function measureSmallFiles(cluster: Cluster, files: number, signal: AbortSignal): Promise<FileMeasurement> {
  const latencies = new LatencyHistogram();
  let next = 0;
  const put = () =>
    cluster.files.put(`${PATH_PREFIX}${next++}`, randomBytes(SMALL_FILE_BYTES), { copies: 'all', signal });
  const began = performance.now();
  const pipeline = new CallPipeline({ calls: [put], depth: Math.min(CONCURRENT_FILES, files), calls_max: files });
  pipeline.recordInto(latencies);
  await pipeline.finish();
  const ms = performance.now() - began;
  const parameters = { what: 'put on all nodes', files, size: SMALL_FILE_BYTES, in_flight: CONCURRENT_FILES };
  return toMeasurement(parameters, ms, roundTo(latencies.quantile(0.5), 3));
}

function toMeasurement(
  parameters: Pick<FileMeasurement, 'what' | 'files' | 'size' | 'in_flight'>,
  ms: number,
  p50_ms: number | null,
) {
  const { files, size } = parameters;
  const seconds = ms / 1000;
  return {
    ...parameters,
    seconds: roundTo(seconds, 3),
    files_per_second: roundTo(files / seconds, 2),
    mb_per_second: roundTo((files * size) / seconds / 1e6, 1),
    p50_ms,
  };
}

/** Generates `size` bytes in which no two chunks are equal, because the cluster deduplicates equal chunks. */
async function* generateUniqueBytes(size: number): AsyncGenerator<Buffer> {
  const random = randomBytes(STREAM_PIECE_BYTES);
  for (let offset = 0; offset < size; offset += STREAM_PIECE_BYTES) {
    const piece = Buffer.from(random);
    piece.writeUInt32BE(offset / STREAM_PIECE_BYTES, 0);
    yield piece.subarray(0, size - offset);
  }
}

async function removeBenchFiles(cluster: Cluster): Promise<void> {
  const paths: string[] = [];
  for await (const { path } of cluster.files.list(PATH_PREFIX)) paths.push(path);
  const calls = paths.map((path) => () => cluster.files.remove(path));
  const remove = () => calls.pop()?.() ?? Promise.resolve();
  await new CallPipeline({ calls: [remove], depth: CONCURRENT_FILES, calls_max: paths.length }).ended;
}

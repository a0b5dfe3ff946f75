/** `bench file`: one large file and many small ones, put on all nodes and read back. */
import { randomBytes } from 'node:crypto';
import type { Cluster } from '../../protocol/client/types.js';
import { type FileFigures, noiseBefore, rounded } from './figures.js';
import { Histogram } from './histogram.js';
import { Pipeline } from './pipeline.js';
import { readProcesses, rssAnonOf } from './proc.js';
import type { Target } from './target.js';

const FOLDER = 'bench/';
const SMALL_BYTES = 4096;
/** Small files that are put at once. */
const TOGETHER = 64;
const PIECE_BYTES = 1 << 16;

/** What is measured: its figures but for the noise. */
type Measured = Omit<FileFigures, 'bench' | 'load_before' | 'load_after' | 'rss_anon_bytes'>;

/** Measures one after the other; `tell` hears the figures of each. An aborted signal ends it early. @throws ConcordError */
export async function benchFiles(
  { cluster, pids }: Pick<Target, 'cluster' | 'pids'>,
  { size, files }: { readonly size: number; readonly files: number },
  signal: AbortSignal,
  tell: (figures: FileFigures) => void,
): Promise<void> {
  const node = cluster.members.find(({ connected }) => connected)?.id ?? '';
  const other = cluster.members.findLast(({ connected }) => connected)?.id ?? '';
  const steps: readonly (() => Promise<Measured>)[] = [
    () =>
      large('put on all nodes', size, async () => {
        await cluster.files.put(`${FOLDER}large`, unlike(size), { node, copies: 'all', signal });
      }),
    () =>
      large('read from the last node', size, async () => {
        for await (const _ of cluster.files.get(`${FOLDER}large`, { node: other, signal }));
      }),
    () => small(cluster, files, signal),
  ];
  try {
    for (const step of steps) {
      const noise = noiseBefore();
      const figures = await step();
      const rss_anon_bytes = Object.fromEntries(readProcesses(pids, rssAnonOf));
      tell({ bench: 'file', ...figures, rss_anon_bytes, ...noise() });
    }
  } finally {
    await tidy(cluster);
  }
}

async function large(what: string, size: number, run: () => Promise<void>): Promise<Measured> {
  const began = performance.now();
  await run();
  return figuresOf({ what, files: 1, size, in_flight: 1 }, performance.now() - began, null);
}

async function small(cluster: Cluster, files: number, signal: AbortSignal): Promise<Measured> {
  const latencies = new Histogram();
  let next = 0;
  const put = () => cluster.files.put(`${FOLDER}${next++}`, randomBytes(SMALL_BYTES), { copies: 'all', signal });
  const began = performance.now();
  const pipeline = new Pipeline({ calls: [put], depth: Math.min(TOGETHER, files), calls_max: files });
  pipeline.record(latencies);
  await pipeline.finish();
  const ms = performance.now() - began;
  const shape = { what: 'put on all nodes', files, size: SMALL_BYTES, in_flight: TOGETHER };
  return figuresOf(shape, ms, rounded(latencies.quantile(0.5), 3));
}

function figuresOf(shape: Pick<Measured, 'what' | 'files' | 'size' | 'in_flight'>, ms: number, p50_ms: number | null) {
  const { files, size } = shape;
  const seconds = ms / 1000;
  return {
    ...shape,
    seconds: rounded(seconds, 3),
    files_per_second: rounded(files / seconds, 2),
    mb_per_second: rounded((files * size) / seconds / 1e6, 1),
    p50_ms,
  };
}

/** So many bytes of which no two chunks are alike: a cluster keeps what is alike once. */
async function* unlike(size: number): AsyncGenerator<Buffer> {
  const noise = randomBytes(PIECE_BYTES);
  for (let at = 0; at < size; at += PIECE_BYTES) {
    const piece = Buffer.from(noise.subarray(0, size - at));
    piece.writeUInt32BE(at / PIECE_BYTES, 0);
    yield piece;
  }
}

async function tidy(cluster: Cluster): Promise<void> {
  const paths: string[] = [];
  for await (const { path } of cluster.files.list(FOLDER)) paths.push(path);
  const calls = paths.map((path) => () => cluster.files.remove(path));
  const remove = () => calls.pop()?.() ?? Promise.resolve();
  await new Pipeline({ calls: [remove], depth: TOGETHER, calls_max: paths.length }).ended;
}

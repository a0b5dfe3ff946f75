/** `concord bench`: opens a cluster, runs a benchmark on it and prints the results. */
import type { Cluster } from '../../../protocol/client/types.js';
import { errorReply, successReply } from '../../commands/runtime/execute.js';
import { renderJson, renderText } from '../../commands/runtime/render.js';
import type { GlobalOptions } from '../../config/global-options.js';
import { createLoginEnv } from '../../config/login.js';
import { EXIT, exitCodeOf } from '../../line-mode/exit-code.js';
import type { OutputWriter } from '../../line-mode/output-writer.js';
import { benchCache } from './cache.js';
import { benchFailover } from './failover.js';
import { benchFiles } from './files.js';
import { runLoadProcess } from './load/load-process.js';
import { type BenchKind, type BenchOptions, resolveBenchOptions } from './load/options.js';
import { type BenchTarget, openBenchTarget } from './load/target.js';
import type { BenchReporter, BenchResult } from './measurement/results.js';
import { createInterruptedError, type LoadKind } from './measurement/workload.js';
import { formatBenchReport } from './report.js';
import { benchWork } from './work.js';

/** `out` receives the results, and `notes` the progress messages. */
export interface BenchOutput {
  readonly out: OutputWriter;
  readonly messageWriter: OutputWriter;
}

/** Resolves to the exit code, 1 if any command failed. Aborting the signal prints the results so far. */
export async function runBenchmark(
  kind: BenchKind,
  options: GlobalOptions & Partial<BenchOptions>,
  signal: AbortSignal,
  { out, messageWriter }: BenchOutput,
): Promise<number> {
  const command = `bench ${kind}`;
  const results: BenchResult[] = [];
  const reporter: BenchReporter = {
    onResult(result) {
      results.push(result);
      if (options.json) void out.writeLine(renderJson(successReply(command, { result }, null)));
    },
    onProgress: (text) => void messageWriter.writeLine(text),
  };
  let error: unknown = null;
  try {
    const settings = resolveBenchOptions(kind, options);
    // Load the credentials before any progress is printed, so that an invalid secret produces only one line.
    if (options.connect.length > 0) createLoginEnv(options.login);
    await runOnTarget(kind, options, settings, signal, reporter);
  } catch (caught) {
    error = caught;
  }
  if (!options.json) await out.writeLine(formatBenchReport(results));
  if (error === null) return results.some((result) => 'errors' in result && result.errors > 0) ? EXIT.failed : EXIT.ok;
  const reply = errorReply(command, error, null, options.place);
  await (options.json ? out.writeLine(renderJson(reply)) : messageWriter.writeLine(renderText(reply, null)));
  return exitCodeOf(reply);
}

async function runOnTarget(
  kind: BenchKind,
  options: GlobalOptions,
  settings: BenchOptions,
  signal: AbortSignal,
  reporter: BenchReporter,
): Promise<void> {
  reporter.onProgress('waiting for the cluster');
  const target = await openBenchTarget(options, settings.slowDisk > 0 ? 'on' : 'off', settings.shards);
  try {
    if (signal.aborted) throw createInterruptedError();
    switch (kind) {
      case 'queue':
      case 'read':
      case 'lock':
        await benchLoad(kind, target, options.timeout, settings, signal, reporter);
        break;
      case 'cache':
        reporter.onProgress('measuring cache hits, writes and misses');
        await benchCache(target, settings, signal, reporter.onResult);
        break;
      case 'work':
        reporter.onProgress('measuring worker throughput and delivery latency');
        await benchWork(target, settings, signal, reporter.onResult);
        break;
      case 'file':
        reporter.onProgress('measuring one large file, then many small files');
        await benchFiles(target, settings, signal, reporter.onResult);
        break;
      case 'failover':
        reporter.onProgress(`running ${settings.trials} trials each of killing and pausing the leader`);
        await benchFailover(target, settings.trials, signal, reporter.onResult);
        break;
    }
  } finally {
    await target.close();
  }
}

async function benchLoad(
  kind: LoadKind,
  { cluster, supervisor, reachableAddresses, secret, pids }: BenchTarget,
  timeout_ms: number,
  { inFlight, clients, size, names, queues, seconds, slowDisk }: BenchOptions,
  signal: AbortSignal,
  reporter: BenchReporter,
): Promise<void> {
  const slow_disk_ms = slowDisk === 0 ? null : slowDisk;
  const rest = { clients, size, names, queues, seconds, slow_disk_ms, tidy: supervisor === null };
  const request = {
    kind,
    nodes: reachableAddresses,
    secret,
    timeout_ms,
    pids: Object.fromEntries(pids),
    depths: inFlight,
    ...rest,
  };
  await withSlowDisks(cluster, slow_disk_ms, () =>
    runLoadProcess(request, signal, (event) => {
      if (event.type === 'begun') reporter.onProgress(`${event.depth} in flight`);
      else reporter.onResult(event.figures);
    }),
  );
}

/** Makes every disk sync of every node take at least `ms` while `work` runs. @throws ConcordError FAULTS_OFF */
async function withSlowDisks<T>(cluster: Cluster, ms: number | null, work: () => Promise<T>): Promise<T> {
  if (ms === null) return work();
  try {
    await setDiskDelay(cluster, ms);
    return await work();
  } finally {
    // An unreachable node keeps the fault, which `faults` shows. The results do not depend on clearing it.
    await setDiskDelay(cluster, 0).catch(() => {});
  }
}

async function setDiskDelay(cluster: Cluster, ms: number): Promise<void> {
  const nodes = cluster.members.filter((member) => member.connected);
  await Promise.all(nodes.map(({ id }) => cluster.admin('slow', { ms, disk: true }, { node: id })));
}

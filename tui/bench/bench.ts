/** `concord bench`: a cluster, what is done to it, and what was found. */
import type { Cluster } from '../../protocol/client/types.js';
import type { GlobalOptions } from '../options.js';
import { EXIT, exitCodeOf } from '../plain/exit-code.js';
import type { Output } from '../plain/output.js';
import { renderJson, renderText } from '../plain/render.js';
import { failed, succeeded } from '../session/execute.js';
import { loggedIn } from '../session/login.js';
import { benchCache } from './cache.js';
import { benchCompare } from './compare/compare.js';
import { benchFailover } from './failover.js';
import type { Ear, Figures } from './figures.js';
import { benchFiles } from './files.js';
import { benchIdle } from './idle.js';
import { runLoad } from './load.js';
import { type BenchKind, type BenchOptions, benchOptions } from './options.js';
import { reportText } from './report.js';
import { openTarget, type Target } from './target.js';
import { benchWork } from './work.js';
import type { LoadKind } from './workload.js';
import { interruptedError } from './workload.js';

/** Where results go, and what is said meanwhile. */
export interface BenchOutput {
  readonly out: Output;
  readonly notes: Output;
}

/**
 * Runs a bench. An aborted signal ends it early: what was found by then is printed all the same. Resolves with the exit code: 1 when
 * commands of the load have failed.
 */
export async function bench(
  kind: BenchKind,
  options: GlobalOptions & Partial<BenchOptions>,
  signal: AbortSignal,
  { out, notes }: BenchOutput,
): Promise<number> {
  const command = `bench ${kind}`;
  const figures: Figures[] = [];
  const ear: Ear = {
    found(one) {
      figures.push(one);
      if (options.json) void out.line(renderJson(succeeded(command, { result: one }, null)));
    },
    note: (text) => void notes.line(text),
  };
  let error: unknown = null;
  let profile = false;
  try {
    const wanted = benchOptions(kind, options);
    profile = wanted.profile;
    // Before any progress is printed, so that a bad secret gives a single line.
    if (options.connect.length > 0) loggedIn(options.login);
    await carryOut(kind, options, wanted, signal, ear);
  } catch (caught) {
    error = caught;
  }
  if (!options.json) await out.line(reportText(figures, profile));
  if (error === null) return figures.some((one) => 'errors' in one && one.errors > 0) ? EXIT.failed : EXIT.ok;
  const reply = failed(command, error, null);
  await (options.json ? out.line(renderJson(reply)) : notes.line(renderText(reply, null)));
  return exitCodeOf(reply);
}

async function carryOut(
  kind: BenchKind,
  options: GlobalOptions,
  wanted: BenchOptions,
  signal: AbortSignal,
  ear: Ear,
): Promise<void> {
  ear.note('waiting for the cluster');
  const target = await openTarget(options, wanted.slowDisk > 0 ? 'on' : 'off');
  try {
    if (signal.aborted) throw interruptedError();
    switch (kind) {
      case 'queue':
      case 'read':
      case 'lock':
        await load(kind, target, options.timeout, wanted, signal, ear);
        break;
      case 'compare':
        await benchCompare(target, options.timeout, wanted, signal, ear);
        break;
      case 'cache':
        ear.note('measuring cache hits, writes and misses');
        await benchCache(target, wanted, signal, ear.found);
        break;
      case 'work':
        ear.note('measuring worker throughput and delivery latency');
        await benchWork(target, wanted, signal, ear.found);
        break;
      case 'file':
        ear.note('measuring one large file, then many small files');
        await benchFiles(target, wanted, signal, ear.found);
        break;
      case 'failover':
        ear.note(`running ${wanted.trials} trials each of killing and pausing the leader`);
        await benchFailover(target, wanted.trials, signal, ear.found);
        break;
      case 'idle':
        ear.note(`waiting ${wanted.rest} s for the cluster to settle, then measuring for ${wanted.seconds} s`);
        ear.found(await benchIdle(target, wanted, signal));
        break;
    }
  } finally {
    await target.leave();
  }
}

async function load(
  kind: LoadKind,
  { cluster, keeper, nodes, secret, pids }: Target,
  timeout_ms: number,
  { inFlight, clients, size, names, queues, seconds, slowDisk }: BenchOptions,
  signal: AbortSignal,
  ear: Ear,
): Promise<void> {
  const slow_disk_ms = slowDisk === 0 ? null : slowDisk;
  const rest = { clients, size, names, queues, seconds, slow_disk_ms, tidy: keeper === null };
  const order = { kind, nodes, secret, timeout_ms, pids: Object.fromEntries(pids), depths: inFlight, ...rest };
  await withSlowDisks(cluster, slow_disk_ms, () =>
    runLoad(order, signal, (news) => {
      if (news.type === 'begun') ear.note(`${news.depth} in flight`);
      else ear.found(news.figures);
    }),
  );
}

/** Has every sync of every node take at least so long while `work` goes on. @throws ConcordError FAULTS_OFF */
async function withSlowDisks<T>(cluster: Cluster, ms: number | null, work: () => Promise<T>): Promise<T> {
  if (ms === null) return work();
  try {
    await slow(cluster, ms);
    return await work();
  } finally {
    // A node that cannot be reached any more keeps its fault, which `faults` shows; the figures do not depend on it.
    await slow(cluster, 0).catch(() => {});
  }
}

async function slow(cluster: Cluster, ms: number): Promise<void> {
  const nodes = cluster.members.filter((member) => member.connected);
  await Promise.all(nodes.map(({ id }) => cluster.admin('slow', { ms, disk: true }, { node: id })));
}

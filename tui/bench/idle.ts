/** `bench idle`: what a cluster costs that nobody uses. */
import { delay } from '../control-flow.js';
import { type IdleResult, roundTo, sampleLoadAverage, toSortedRecord } from './figures.js';
import { countElections, sampleEnd, sampleStart, usageBetween } from './marks.js';
import { readProcesses, readRssAnon, totalCpu_us } from './proc.js';
import type { BenchTarget } from './target.js';
import { createInterruptedError } from './workload.js';

/** Watches for so many seconds, after so many of rest: V8 goes on compiling for up to two minutes after the start of a node. An aborted signal ends it early. @throws ConcordError CANCELLED when nothing was seen yet */
export async function benchIdle(
  { cluster, pids }: Pick<BenchTarget, 'cluster' | 'pids'>,
  { rest, seconds }: { readonly rest: number; readonly seconds: number },
  signal: AbortSignal,
): Promise<IdleResult> {
  await delay(rest * 1000, signal);
  if (signal.aborted) throw createInterruptedError();
  const finishLoadSample = sampleLoadAverage();
  const from = await sampleStart(cluster, pids);
  await delay(seconds * 1000, signal);
  const to = await sampleEnd(cluster, pids);
  const { ms, cpuByNode, syncs, others_us } = usageBetween(from, to);
  const percent = (us: number) => roundTo(us / ms / 10, 2);
  const total_us = [...cpuByNode.values()].reduce((sum, time) => sum + totalCpu_us(time), 0);
  return {
    bench: 'idle',
    rest,
    seconds: roundTo(ms / 1000, 3),
    interrupted: signal.aborted,
    cpu_percent: cpuByNode.size === 0 ? null : percent(total_us),
    cpu_percent_of: toSortedRecord(cpuByNode, (time) => percent(totalCpu_us(time))),
    other_cores: others_us === null ? null : roundTo(others_us / ms / 1000, 2),
    syncs_per_s: toSortedRecord(syncs, (count) => roundTo((count / ms) * 1000, 2)),
    rss_anon_bytes: toSortedRecord(readProcesses(pids, readRssAnon), (bytes) => bytes),
    elections: countElections(from, to),
    ...finishLoadSample(),
  };
}

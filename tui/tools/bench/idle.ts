/** `bench idle`: measures the CPU, memory and disk use of an idle cluster. */
import { delay } from '../../platform/control-flow.js';
import type { BenchTarget } from './load/target.js';
import { readPerNodeProcess, readRssAnon, totalCpu_us } from './measurement/proc.js';
import { type IdleResult, roundTo, sampleLoadAverage, toSortedRecord } from './measurement/results.js';
import { countElections, sampleUsageAtEnd, sampleUsageAtStart, usageBetween } from './measurement/usage.js';
import { createInterruptedError } from './measurement/workload.js';

/**
 * Waits `rest` seconds, because V8 keeps compiling for up to two minutes after a node starts, and then measures for
 * `seconds`. Aborting the signal ends the measurement early.
 * @throws ConcordError CANCELLED if the measurement had not started
 */
export async function benchIdle(
  { cluster, pids }: Pick<BenchTarget, 'cluster' | 'pids'>,
  { rest, seconds }: { readonly rest: number; readonly seconds: number },
  signal: AbortSignal,
): Promise<IdleResult> {
  await delay(rest * 1000, signal);
  if (signal.aborted) throw createInterruptedError();
  const finishLoadSample = sampleLoadAverage();
  const from = await sampleUsageAtStart(cluster, pids);
  await delay(seconds * 1000, signal);
  const to = await sampleUsageAtEnd(cluster, pids);
  const { ms, cpuByNode, syncs, otherProcessesCpu_us } = usageBetween(from, to);
  const percent = (us: number) => roundTo(us / ms / 10, 2);
  const total_us = [...cpuByNode.values()].reduce((sum, time) => sum + totalCpu_us(time), 0);
  return {
    bench: 'idle',
    rest,
    seconds: roundTo(ms / 1000, 3),
    interrupted: signal.aborted,
    cpu_percent: cpuByNode.size === 0 ? null : percent(total_us),
    cpu_percent_of: toSortedRecord(cpuByNode, (time) => percent(totalCpu_us(time))),
    other_cores: otherProcessesCpu_us === null ? null : roundTo(otherProcessesCpu_us / ms / 1000, 2),
    syncs_per_s: toSortedRecord(syncs, (count) => roundTo((count / ms) * 1000, 2)),
    rss_anon_bytes: toSortedRecord(readPerNodeProcess(pids, readRssAnon), (bytes) => bytes),
    elections: countElections(from, to),
    ...finishLoadSample(),
  };
}

/** `bench idle`: what a cluster costs that nobody uses. */
import { delay } from '../control-flow.js';
import { byNode, type IdleFigures, noiseBefore, rounded } from './figures.js';
import { closeMark, electionsBetween, openMark, spentBetween } from './marks.js';
import { readProcesses, rssAnonOf, total } from './proc.js';
import type { Target } from './target.js';
import { interruptedError } from './workload.js';

/** Watches for so many seconds, after so many of rest: V8 goes on compiling for up to two minutes after the start of a node. An aborted signal ends it early. @throws ConcordError CANCELLED when nothing was seen yet */
export async function benchIdle(
  { cluster, pids }: Pick<Target, 'cluster' | 'pids'>,
  { rest, seconds }: { readonly rest: number; readonly seconds: number },
  signal: AbortSignal,
): Promise<IdleFigures> {
  await delay(rest * 1000, signal);
  if (signal.aborted) throw interruptedError();
  const noise = noiseBefore();
  const from = await openMark(cluster, pids);
  await delay(seconds * 1000, signal);
  const to = await closeMark(cluster, pids);
  const { ms, nodes, syncs, others_us } = spentBetween(from, to);
  const percent = (us: number) => rounded(us / ms / 10, 2);
  const together = [...nodes.values()].reduce((sum, time) => sum + total(time), 0);
  return {
    bench: 'idle',
    rest,
    seconds: rounded(ms / 1000, 3),
    interrupted: signal.aborted,
    cpu_percent: nodes.size === 0 ? null : percent(together),
    cpu_percent_of: byNode(nodes, (time) => percent(total(time))),
    other_cores: others_us === null ? null : rounded(others_us / ms / 1000, 2),
    syncs_per_s: byNode(syncs, (count) => rounded((count / ms) * 1000, 2)),
    rss_anon_bytes: byNode(readProcesses(pids, rssAnonOf), (bytes) => bytes),
    elections: electionsBetween(from, to),
    ...noise(),
  };
}

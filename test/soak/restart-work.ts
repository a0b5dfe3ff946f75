/** Checks the work that nodes did to restart. It depends much less on the machine than the duration does. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Cluster } from '../../protocol/client/index.js';
import type { MetricName, MetricRow } from '../../protocol/schema/metrics.js';
import type { RealNode } from '../support/processes/real-node.js';
import { formatCount, formatMib, MIB } from './measurements.js';
import { diskUsageOf } from './peak-usage.js';
import { waitUntilCaughtUp } from './ready.js';
import type { CriterionResult } from './scenario.js';

/** For the default sizes. In a much shorter run, one checkpoint interval is a larger share of all entries. */
const REPLAYED_PERCENT_MAX = 10;
/** Besides one pass over its log, a node reads its program, and the entries that it replays. */
const FURTHER_READ_BYTES_MAX = 64 * MIB;

/** Must be called before the restarted node gets any load. The state store is mapped, so its bytes do not count. */
export async function evaluateRestartWork(client: Cluster, { id, pid, plan }: RealNode): Promise<CriterionResult[]> {
  await waitUntilCaughtUp(client, id);
  const sumOf = async (pattern: MetricName) => {
    const { value } = await client.admin('metrics', { pattern }, { node: id });
    return (value as MetricRow[]).reduce((sum, [, , count]) => sum + count, 0);
  };
  const replayed = await sumOf('entries_applied_total');
  const entries = await sumOf('applied_index');
  const readBytes = Number(/^rchar: (\d+)/m.exec(readFileSync(`/proc/${pid}/io`, 'utf8'))?.[1]);
  const logBytes = diskUsageOf(join(plan.data, 'log'));
  return [
    {
      criterion: `${id} replays at most ${REPLAYED_PERCENT_MAX} % of all entries after kill -9`,
      observed: `${formatCount(replayed)} of ${formatCount(entries)}`,
      passed: replayed > 0 && replayed <= (entries * REPLAYED_PERCENT_MAX) / 100,
    },
    {
      criterion: `${id} reads its log once, and at most ${formatMib(FURTHER_READ_BYTES_MAX)} more`,
      observed: `${formatMib(readBytes)}, with a log of ${formatMib(logBytes)}`,
      passed: readBytes <= logBytes + FURTHER_READ_BYTES_MAX,
    },
  ];
}

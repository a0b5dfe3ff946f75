/** Soak test `capacity`: one node with default settings fills a queue whose limit is raised, restarts, and drains it. */
import { SETTINGS } from '../../protocol/config/settings.js';
import { TestCluster } from '../support/processes/cluster.js';
import { evaluatePeakMemory } from './large-queue.js';
import { formatCount, formatSeconds } from './measurements.js';
import { PeakUsage } from './peak-usage.js';
import { type ConfigOf, type CriterionResult, flag, integer } from './scenario.js';

export const RAISED_LIMIT_OPTIONS = {
  messages: integer(5_000_000, 'number of queued jobs'),
  named: flag('give each job a name and times, as BullMQ does'),
};
type RaisedLimitConfig = ConfigOf<typeof RAISED_LIMIT_OPTIONS>;

const JOBS_PER_CALL = 1000;
const BODY_LENGTH = 100;

const bodyOf = (position: number) => String(position).padStart(BODY_LENGTH, '0');

export async function runRaisedLimitSoak(
  { messages, named }: RaisedLimitConfig,
  report: (line: string) => void,
): Promise<CriterionResult[]> {
  await using cluster = await TestCluster.make({ nodes: 1, shards: null });
  using memory = PeakUsage.ofMemory(cluster);
  const start = async () => {
    await cluster.start();
    return (await cluster.client({ timeout_ms: 60_000 })).queue<string>('jobs');
  };
  let queue = await start();
  await queue.settings({ max_messages: messages });
  for (let added = 0; added < messages; added += JOBS_PER_CALL) {
    const bodies = Array.from({ length: Math.min(JOBS_PER_CALL, messages - added) }, (_, i) => bodyOf(added + i));
    await queue.produceMany(bodies, named ? { jobName: 'import' } : {});
  }
  const peak = memory.max;
  report(`filled; peak RssAnon ${memory}`);

  await cluster.kill();
  memory.clear();
  const killedAt = performance.now();
  queue = await start();
  const { ready } = await queue.counts();
  report(`${formatCount(ready)} jobs are ready ${formatSeconds(performance.now() - killedAt)} after kill -9`);
  let [delivered, inOrder] = [0, 0];
  for (;;) {
    const jobs = await queue.consume({ n: JOBS_PER_CALL });
    if (jobs.length === 0) break;
    for (const { body } of jobs) if (body === bodyOf(delivered++)) inOrder++;
    await Promise.all(jobs.map((job) => job.ack()));
  }
  report(`drained; peak RssAnon ${memory}`);
  return [
    evaluatePeakMemory(
      `${formatCount(messages)} jobs of ${BODY_LENGTH} B`,
      peak,
      SETTINGS.memory_budget.default,
      memory.max,
    ),
    {
      criterion: 'each job is delivered once and in order after the restart',
      observed: `${formatCount(delivered)} delivered, ${formatCount(inOrder)} in order`,
      passed: delivered === messages && inOrder === messages,
    },
  ];
}

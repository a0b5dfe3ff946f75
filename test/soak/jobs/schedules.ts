/**
 * Soak test `schedules`: runs many cron schedules on an otherwise idle cluster and kills the leader. Each due job must
 * be produced exactly once.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Queue } from '../../../protocol/client/types.js';
import { TestCluster } from '../../support/processes/cluster.js';
import { type ConfigOf, type CriterionResult, integer } from '../scenario.js';

export const SCHEDULE_SOAK_OPTIONS = {
  schedules: integer(2000, 'number of schedules, all in one shard'),
  seconds: integer(300, 'duration of the measurement'),
  period: integer(10, 'seconds between two runs of a schedule; must divide 60'),
};
type ScheduleSoakConfig = ConfigOf<typeof SCHEDULE_SOAK_OPTIONS>;

const JOB_LATENESS_MS_MAX = 1000;
/** Scheduled jobs that are due within this time after the leader is killed can be delayed by the election, in ms. */
const FAILOVER_MS = 5000;
/** The leader is killed this many ms before the schedules are due, so that they fire while the shard has no leader. */
const KILL_BEFORE_DUE_MS = 50;
const POLL_INTERVAL_MS = 25;
const SCHEDULE_CALLS_IN_FLIGHT = 500;

/** The size of the queue at time `at`, which is a Unix time in ms. */
type QueueSizeSample = readonly [at: number, size: number];

export async function runScheduleSoak(
  config: ScheduleSoakConfig,
  report: (line: string) => void,
): Promise<CriterionResult[]> {
  if (60 % config.period !== 0) throw new RangeError(`--period must divide 60, got ${config.period}`);
  const period_ms = 1000 * config.period;
  await using cluster = await TestCluster.make({ election_ms: null, shards: 1 });
  await cluster.start();
  const client = await cluster.client({ timeout_ms: 30_000 });
  const jobs = client.queue<number>('jobs');
  const cron = `*/${config.period} * * * * *`;
  const forEachSchedule = async (call: (i: number) => Promise<unknown>) => {
    for (let at = 0; at < config.schedules; at += SCHEDULE_CALLS_IN_FLIGHT)
      await Promise.all(
        Array.from({ length: Math.min(SCHEDULE_CALLS_IN_FLIGHT, config.schedules - at) }, (_, i) => call(at + i)),
      );
  };
  await forEachSchedule((i) => jobs.schedule(`s${i}`, i, { cron }));
  report(`${config.schedules} schedules \`${cron}\` are set`);

  // All schedules fire together, so counting jobs just before each firing attributes every job to a known firing.
  const firstRunAt = Math.ceil(Date.now() / period_ms + 2) * period_ms;
  const runs = Math.max(2, Math.floor(config.seconds / config.period));
  const idleTimeAfter = (run: number) => firstRunAt + run * period_ms + period_ms - Math.min(period_ms / 10, 500);
  await sleep(idleTimeAfter(-1) - Date.now());
  const initialSize = await jobs.size();
  const killedAt = firstRunAt + (runs >> 1) * period_ms - KILL_BEFORE_DUE_MS;
  const killing = sleep(killedAt - 500 - Date.now()).then(async () => {
    const victim = await cluster.leader(client.groupOf('jobs'));
    await sleep(Math.max(0, killedAt - Date.now()));
    await cluster.kill(victim);
    report(`killed ${victim}`);
  });
  // Poll only with reads, because a write would append a log entry and hide a shard that stalls while idle.
  const samples: QueueSizeSample[] = [];
  while (Date.now() < idleTimeAfter(runs - 1)) {
    const size = await jobs.size();
    samples.push([Date.now(), size]);
    await sleep(POLL_INTERVAL_MS);
  }
  await killing;
  const due = runs * config.schedules;
  const produced = (samples.at(-1)?.[1] ?? 0) - initialSize;
  await forEachSchedule((i) => jobs.unschedule(`s${i}`));

  const counts = new Array<number>(config.schedules).fill(0);
  const [steady, failover]: [number[], number[]] = [[], []];
  let [position, sample] = [0, 0];
  for await (const schedule of consumeBodies(jobs)) {
    if (++position <= initialSize || position > initialSize + produced) continue;
    const run = counts[schedule] ?? 0;
    counts[schedule] = run + 1;
    while ((samples[sample]?.[1] ?? position) < position) sample++;
    const dueAt = firstRunAt + run * period_ms;
    const isInFailover = dueAt > killedAt - JOB_LATENESS_MS_MAX && dueAt < killedAt + FAILOVER_MS;
    (isInFailover ? failover : steady).push((samples[sample]?.[0] ?? Number.NaN) - dueAt);
  }
  const duplicates = counts.reduce((sum, count) => sum + Math.max(0, count - runs), 0);
  const missing = counts.reduce((sum, count) => sum + Math.max(0, runs - count), 0);
  return [
    {
      criterion: 'each due job is produced exactly once, although the leader is killed',
      observed: `due ${due}, produced ${produced}, duplicates ${duplicates}, missing ${missing}`,
      passed: duplicates === 0 && missing === 0,
    },
    evaluateLateness('due while there is a leader', steady, JOB_LATENESS_MS_MAX),
    evaluateLateness('due during the failover', failover, FAILOVER_MS),
  ];
}

/** Consumes all jobs, and yields their bodies in the order in which they were produced. */
async function* consumeBodies(jobs: Queue<number>): AsyncGenerator<number> {
  for (;;) {
    const messages = await jobs.consume({ n: 1000 });
    if (messages.length === 0) return;
    await Promise.all(messages.map((message) => message.ack()));
    for (const { body } of messages) yield body;
  }
}

/** Checks how late the jobs were. The measured lateness includes the time until a read saw the job. */
function evaluateLateness(label: string, late_ms: number[], max: number): CriterionResult {
  late_ms.sort((a, b) => a - b);
  const [earliest = 0, p50, p99, latest = 0] = [0, 0.5, 0.99, 1].map(
    (quantile) => late_ms[Math.floor(quantile * (late_ms.length - 1))],
  );
  return {
    criterion: `jobs ${label} are not early, and at most ${max} ms late`,
    observed: `min ${earliest} ms, p50 ${p50} ms, p99 ${p99} ms, max ${latest} ms`,
    passed: earliest > -100 && latest <= max,
  };
}

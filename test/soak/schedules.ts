/** `schedules`: many cron schedules on an otherwise idle cluster whose leader is killed. Each due job is produced once. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Queue } from '../../protocol/client/types.js';
import { TestCluster } from '../integration/cluster.js';
import type { Finding } from './finding.js';

export interface SchedulesPlan {
  readonly schedules: number;
  readonly seconds: number;
  /** Seconds between two runs of a schedule. Must divide 60. */
  readonly period: number;
}

export const SCHEDULES: SchedulesPlan = { schedules: 2000, seconds: 300, period: 10 };

const LATE_MS_MAX = 1000;
/** Runs that are due this soon after the kill can be late by the election, ms. */
const FAILOVER_MS = 5000;
/** The leader is killed this long before a run, so that the run is due while the shard has no leader, ms. */
const KILL_BEFORE_MS = 50;
const POLL_MS = 25;
const AT_ONCE = 500;

/** The size of the queue at a moment, ms since 1970. */
type Sample = readonly [at: number, size: number];

export async function runSchedules(plan: SchedulesPlan, tell: (line: string) => void): Promise<Finding[]> {
  if (60 % plan.period !== 0) throw new RangeError(`--period must divide 60, got ${plan.period}`);
  const period_ms = 1000 * plan.period;
  await using cluster = await TestCluster.make({ election_ms: null, shards: 1 });
  await cluster.start();
  const client = await cluster.client({ timeout_ms: 30_000 });
  const jobs = client.queue<number>('jobs');
  const cron = `*/${plan.period} * * * * *`;
  const forAll = async (call: (i: number) => Promise<unknown>) => {
    for (let at = 0; at < plan.schedules; at += AT_ONCE)
      await Promise.all(Array.from({ length: Math.min(AT_ONCE, plan.schedules - at) }, (_, i) => call(at + i)));
  };
  await forAll((i) => jobs.schedule(`s${i}`, i, { cron }));
  tell(`${plan.schedules} schedules \`${cron}\` are set`);

  // All schedules are due together, so the jobs between two quiet moments belong to known runs.
  const first = Math.ceil(Date.now() / period_ms + 2) * period_ms;
  const runs = Math.max(2, Math.floor(plan.seconds / plan.period));
  const quietAfter = (run: number) => first + run * period_ms + period_ms - Math.min(period_ms / 10, 500);
  await sleep(quietAfter(-1) - Date.now());
  const before = await jobs.size();
  const killedAt = first + (runs >> 1) * period_ms - KILL_BEFORE_MS;
  const killing = sleep(killedAt - 500 - Date.now()).then(async () => {
    const victim = await cluster.leader(client.groupOf('jobs'));
    await sleep(Math.max(0, killedAt - Date.now()));
    await cluster.kill(victim);
    tell(`killed ${victim}`);
  });
  // Only reads: a write would log an entry, and hide a shard that stops while it is idle.
  const samples: Sample[] = [];
  while (Date.now() < quietAfter(runs - 1)) {
    const size = await jobs.size();
    samples.push([Date.now(), size]);
    await sleep(POLL_MS);
  }
  await killing;
  const due = runs * plan.schedules;
  const produced = (samples.at(-1)?.[1] ?? 0) - before;
  await forAll((i) => jobs.unschedule(`s${i}`));

  const counts = new Array<number>(plan.schedules).fill(0);
  const [steady, failover]: [number[], number[]] = [[], []];
  let [position, sample] = [0, 0];
  for await (const schedule of bodiesIn(jobs)) {
    if (++position <= before || position > before + produced) continue;
    const run = counts[schedule] ?? 0;
    counts[schedule] = run + 1;
    while ((samples[sample]?.[1] ?? position) < position) sample++;
    const dueAt = first + run * period_ms;
    const isInFailover = dueAt > killedAt - LATE_MS_MAX && dueAt < killedAt + FAILOVER_MS;
    (isInFailover ? failover : steady).push((samples[sample]?.[0] ?? Number.NaN) - dueAt);
  }
  const duplicates = counts.reduce((sum, count) => sum + Math.max(0, count - runs), 0);
  const missing = counts.reduce((sum, count) => sum + Math.max(0, runs - count), 0);
  return [
    {
      asked: 'each due job is produced exactly once, although the leader is killed',
      found: `due ${due}, produced ${produced}, duplicates ${duplicates}, missing ${missing}`,
      kept: duplicates === 0 && missing === 0,
    },
    lateness('due while there is a leader', steady, LATE_MS_MAX),
    lateness('due during the failover', failover, FAILOVER_MS),
  ];
}

/** Takes all jobs in the order in which they were produced. */
async function* bodiesIn(jobs: Queue<number>): AsyncGenerator<number> {
  for (;;) {
    const messages = await jobs.consume({ n: 1000 });
    if (messages.length === 0) return;
    await Promise.all(messages.map((message) => message.ack()));
    for (const { body } of messages) yield body;
  }
}

/** The lateness includes the time until a read saw the job. */
function lateness(when: string, late_ms: number[], max: number): Finding {
  late_ms.sort((a, b) => a - b);
  const [least = 0, p50, p99, most = 0] = [0, 0.5, 0.99, 1].map(
    (share) => late_ms[Math.floor(share * (late_ms.length - 1))],
  );
  return {
    asked: `jobs ${when} are not early, and at most ${max} ms late`,
    found: `min ${least} ms, p50 ${p50} ms, p99 ${p99} ms, max ${most} ms`,
    kept: least > -100 && most <= max,
  };
}

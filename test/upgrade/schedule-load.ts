/**
 * A load of schedules in several shards. Each schedule fills a queue that has no consumer, so the queue's size equals
 * the number of runs.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../protocol/client/index.js';

/** Longer than a failover, because a schedule that misses several runs makes up for only one of them. */
const SCHEDULE_PERIOD_MS = 4000;
const CRON_EVERY_PERIOD = `*/${SCHEDULE_PERIOD_MS / 1000} * * * * *`;
/**
 * The first schedule uses `CRON_EVERY_PERIOD`. The others use intervals, staggered so that some are due during a
 * failover.
 */
const SCHEDULE_COUNT = 9;
/** How early or late a scheduled run can be. */
const RUN_JITTER_MS = 1000;

/** The wall-clock time before and after a call, in ms. */
interface CallSpan {
  readonly startedAt: number;
  readonly endedAt: number;
}

export class ScheduleLoad {
  readonly #client: Cluster;
  /** For each schedule, the start of its first period. */
  #starts: CallSpan[] = [];

  constructor(client: Cluster) {
    this.#client = client;
  }

  async start(): Promise<void> {
    this.#starts = await Promise.all(Array.from({ length: SCHEDULE_COUNT }, (_, i) => this.#startSchedule(i)));
  }

  /** Removes the schedules, and checks that each has run once per period. */
  async stop(): Promise<readonly [holds: boolean, statement: string]> {
    const counts = await Promise.all(this.#starts.map((start, i) => this.#stopSchedule(i, start)));
    const total = counts.reduce((sum, { runs }) => sum + runs, 0);
    const mismatches = counts.filter(({ runs, min, max }) => runs < min || runs > max);
    const details = mismatches.map(({ runs, min, max }) => `; got ${runs} runs, expected ${min} to ${max}`).join('');
    return [mismatches.length === 0, `none of ${total} scheduled runs was duplicated, and none is missing${details}`];
  }

  async #startSchedule(i: number): Promise<CallSpan> {
    const queue = this.#scheduleQueue(i);
    // The session's first call to a shard is slow, so make it before the timed call.
    await queue.unschedule('tick');
    if (i > 0) {
      await sleep((i * SCHEDULE_PERIOD_MS) / SCHEDULE_COUNT);
      return timeCall(() => queue.schedule('tick', i, { every_ms: SCHEDULE_PERIOD_MS }));
    }
    await sleepUntilMidPeriod(0);
    const { startedAt, endedAt } = await timeCall(() => queue.schedule('tick', i, { cron: CRON_EVERY_PERIOD }));
    const periodStart = (time: number) => time - (time % SCHEDULE_PERIOD_MS);
    return { startedAt: periodStart(startedAt), endedAt: periodStart(endedAt + RUN_JITTER_MS) };
  }

  async #stopSchedule(i: number, start: CallSpan): Promise<{ runs: number; min: number; max: number }> {
    // Stop halfway between two runs, so that the expected minimum and maximum are equal unless a call was slow.
    await sleepUntilMidPeriod(start.startedAt);
    const end = await timeCall(() => this.#scheduleQueue(i).unschedule('tick'));
    return {
      runs: await this.#scheduleQueue(i).size(),
      min: Math.floor((end.startedAt - start.endedAt - RUN_JITTER_MS) / SCHEDULE_PERIOD_MS),
      max: Math.floor((end.endedAt - start.startedAt + RUN_JITTER_MS) / SCHEDULE_PERIOD_MS),
    };
  }

  #scheduleQueue(i: number) {
    return this.#client.queue(`scheduled-${i}`);
  }
}

async function timeCall(call: () => Promise<unknown>): Promise<CallSpan> {
  const startedAt = Date.now();
  await call();
  return { startedAt, endedAt: Date.now() };
}

function sleepUntilMidPeriod(periodStart: number): Promise<void> {
  return sleep(SCHEDULE_PERIOD_MS - ((Date.now() - periodStart + SCHEDULE_PERIOD_MS / 2) % SCHEDULE_PERIOD_MS));
}

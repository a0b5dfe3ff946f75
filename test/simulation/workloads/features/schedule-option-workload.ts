/** The part of the `schedules` workload that uses the overlap policy and the start and end times. */
import type { Cluster, ScheduleOptions } from '../../../../protocol/client/types.js';
import { checkNoOverlap, ScheduleWindowChecker } from '../../checkers/features/schedule-option-check.js';
import type { FeatureContext } from './context.js';

const PERIOD_MS = 2000;
const TIMINGS = [{ every_ms: PERIOD_MS }, { cron: '*/2 * * * * *' }] as const;
/** A queue whose schedule skips overlapping runs, and whose workers are slower than the schedule. */
const EXCLUSIVE_QUEUE = 'exclusive';
/** Queues without a consumer, each with one of `TIMINGS` and with a start and an end. */
const WINDOW_QUEUES = ['season', 'festival'] as const;

export class ScheduleOptionWorkload {
  readonly #context: FeatureContext;
  readonly #window = { start_at: 0, end_at: 0 };

  constructor(context: FeatureContext) {
    this.#context = context;
  }

  async prepare(client: Cluster): Promise<void> {
    this.#window.start_at = Math.floor(this.#context.cluster.wallTime) + 3 * PERIOD_MS;
    this.#window.end_at = this.#window.start_at + 4 * PERIOD_MS;
    await this.#register(client);
  }

  runRandomAction(client: Cluster): Promise<unknown> {
    return this.#context.dice.happens(0.7) ? this.#register(client) : this.#settleJob(client);
  }

  async drain(client: Cluster): Promise<void> {
    for (const queue of [EXCLUSIVE_QUEUE, ...WINDOW_QUEUES]) {
      const [{ skipped = 0, state = '' } = {}] = await client.queue(queue).schedules();
      this.#context.recordCoverage('run skipped for an unfinished job', skipped);
      if (state === 'ended') this.#context.recordCoverage('ended schedule');
      await client.queue(queue).unschedule('s');
    }
  }

  check(): void {
    const context = this.#context;
    context.completedCommands(context.groupOf(EXCLUSIVE_QUEUE), ({ index }, _, machine) =>
      checkNoOverlap(EXCLUSIVE_QUEUE, index, machine),
    );
    for (const queue of WINDOW_QUEUES) {
      const check = new ScheduleWindowChecker(queue, this.#window, PERIOD_MS);
      context.completedCommands(context.groupOf(queue), ({ index }, _, machine) => check.checkEntry(index, machine));
      context.recordCoverage('run between a start and an end', check.runCount);
    }
  }

  /** Sets the schedules as an application does at each start. The exclusive schedule also changes its timing. */
  #register(client: Cluster): Promise<unknown> {
    const context = this.#context;
    const set = (queue: string, schedule: ScheduleOptions) =>
      context.call(client, `schedule ${queue}`, (options) =>
        client.queue(queue).schedule('s', 0, { ...options, ...schedule }),
      );
    const phase = Math.floor(context.cluster.wallTime / 15_000) % TIMINGS.length;
    return Promise.all([
      set(EXCLUSIVE_QUEUE, { ...TIMINGS[phase], overlap: 'skip' }),
      ...WINDOW_QUEUES.map((queue, i) => set(queue, { ...TIMINGS[i], ...this.#window })),
    ]);
  }

  async #settleJob(client: Cluster): Promise<void> {
    const context = this.#context;
    const { value: [message] = [] } = await context.call(client, 'consume an exclusive job', (options) =>
      client.queue(EXCLUSIVE_QUEUE).consume({ ...options, visibility_ms: 3000 }),
    );
    if (message === undefined) return;
    const isRetried = context.dice.happens(0.5);
    await context.call<unknown>(
      client,
      `settle exclusive job ${message.id}`,
      (options) => (isRetried ? message.nack({ ...options, delay_ms: 2 * PERIOD_MS }) : message.ack(options)),
      { allowed: ['STALE_RECEIPT', 'NOT_FOUND'] },
    );
  }
}

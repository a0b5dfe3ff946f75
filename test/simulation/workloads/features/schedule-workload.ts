/**
 * Workload for features that depend on wall-clock time: interval and cron schedules, delayed jobs and expiring keys.
 */
import { RULES_V4 } from '../../../../node/engine/rules.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { decode, encode } from '../../../../protocol/encoding/codec.js';
import { type ArgumentOf, OPERATIONS } from '../../../../protocol/schema/operations.js';
import type { CallChecker } from '../../checkers/call-checker.js';
import { CronRunChecker } from '../../checkers/features/cron-run-check.js';
import { ScheduleChecker, type ScheduleTiming } from '../../checkers/features/schedule-check.js';
import { InvariantViolation } from '../../checkers/invariant-violation.js';
import { TIMER_EARLY_MS_MAX } from '../../checkers/wall-time-checker.js';
import { SKEW_MS_MAX } from '../../faults/clock-faults.js';
import type { SeedConfig } from '../../seeds/seed-config.js';
import type { ClientWorkload } from '../workload-runner.js';
import { type FeatureContext, LONG_TIMEOUT_MS } from './context.js';
import { ScheduleOptionWorkload } from './schedule-option-workload.js';

/** Queues with one schedule each and no consumer, so that a queue's size is its number of runs. */
const SCHEDULED_QUEUES = ['hourglass', 'calendar', 'pulse'] as const;
/** A queue with many cron schedules, most of which are due together. */
const MANY_SCHEDULES_QUEUE = 'crowded';
const MANY_SCHEDULES = Array.from({ length: 12 }, (_, i) => [`s${i}`, `*/${i % 3 === 0 ? 4 : 20} * * * * *`] as const);
const DELAYED_QUEUE = 'delayed';
/** Delays and TTLs, ms. The longest ones outlast most clock errors. */
const DURATIONS_MS = [1500, 4000, 12_000, 45_000] as const;
const NO_ARGUMENT = encode([]);

export class ScheduleWorkload implements ClientWorkload {
  readonly calls: CallChecker;
  readonly concurrency_max = 16;
  readonly #context: FeatureContext;
  readonly #clockLag_ms: number;
  readonly #withOptions: ScheduleOptionWorkload;
  /** The schedule timing that a client most recently requested for each queue. */
  readonly #timingByQueue = new Map<string, ScheduleTiming>();
  /** Acknowledged keys, each with the true wall-clock time before which it must not expire. */
  readonly #expiringKeys: (readonly [key: string, expires: number])[] = [];
  #keyCount = 0;

  constructor(context: FeatureContext, { astray }: SeedConfig) {
    this.#context = context;
    this.calls = context.calls;
    this.#withOptions = new ScheduleOptionWorkload(context);
    // Allow for a skewed clock: if one node's clock reading is unknown and another node's clock is slow, the leader
    // uses the slow clock.
    this.#clockLag_ms = TIMER_EARLY_MS_MAX + (astray === '' ? 0 : SKEW_MS_MAX);
  }

  async prepare(client: Cluster): Promise<void> {
    await this.#withOptions.prepare(client);
    for (const [i, queue] of SCHEDULED_QUEUES.entries())
      await this.#schedule(client, queue, this.#drawTiming(i % 2 === 1));
    await Promise.all(
      MANY_SCHEDULES.map(([name, cron]) =>
        this.#context.call(client, `schedule ${MANY_SCHEDULES_QUEUE} ${name}`, (options) =>
          client.queue(MANY_SCHEDULES_QUEUE).schedule(name, 0, { ...options, cron }),
        ),
      ),
    );
  }

  runRandomAction(client: Cluster): Promise<unknown> {
    const context = this.#context;
    const { dice } = context;
    const queue = dice.pick(SCHEDULED_QUEUES);
    const roll = dice.fraction();
    if (roll < 0.002)
      return context.call(client, `unschedule ${queue}`, (options) => client.queue(queue).unschedule('s', options));
    if (roll < 0.008) return this.#schedule(client, queue, this.#drawTiming(dice.happens(0.5)));
    // Applications declare their schedules at every start, and redeclaring must not shift the runs.
    if (roll < 0.1) return this.#schedule(client, queue, this.#timingByQueue.get(queue) ?? this.#drawTiming(true));
    if (roll < 0.2)
      return context.call(client, `schedules of ${queue}`, (options) =>
        client.read('schedule.list', ['', 10], { ...options, queue }),
      );
    if (roll < 0.35) return this.#produce(client);
    if (roll < 0.6) return this.#consume(client);
    if (roll < 0.7) return this.#setExpiringKey(client);
    if (roll < 0.75) return this.#withOptions.runRandomAction(client);
    return this.#checkKeyExpiry(client);
  }

  runWithLongTimeout(client: Cluster): Promise<string> {
    return this.#produce(client, LONG_TIMEOUT_MS);
  }

  probe(client: Cluster, timeout_ms: number): Promise<string> {
    return this.#produce(client, timeout_ms);
  }

  /** Checks that every schedule that exists after the faults still produces a run, then removes the schedules. */
  async drain(client: Cluster, timeout_ms: number): Promise<void> {
    const context = this.#context;
    const { time } = context.cluster;
    const deadline = time.now() + timeout_ms;
    for (const name of SCHEDULED_QUEUES) {
      const queue = client.queue(name);
      const before = await queue.size();
      const isRunning =
        (await queue.schedules()).length > 0 && context.cluster.hasAccurateClockQuorum(context.groupOf(name));
      while (isRunning && (await queue.size()) === before) {
        if (time.now() > deadline) throw new InvariantViolation(`Schedules: ${name} has stopped`);
        await context.sleep(1000);
      }
      await queue.unschedule('s');
    }
    await Promise.all(MANY_SCHEDULES.map(([name]) => client.queue(MANY_SCHEDULES_QUEUE).unschedule(name)));
    await this.#withOptions.drain(client);
    await client.queue(DELAYED_QUEUE).purge();
  }

  check(): void {
    const context = this.#context;
    this.#withOptions.check();
    for (const queue of [...SCHEDULED_QUEUES, MANY_SCHEDULES_QUEUE]) {
      const check = new ScheduleChecker(queue, this.#clockLag_ms);
      const cronRuns = new CronRunChecker(queue);
      let size = 0;
      context.completedCommands(context.groupOf(queue), (at, commands, machine) => {
        const outcome = machine.read(OPERATIONS['queue.size'].number, NO_ARGUMENT, queue);
        const before = size;
        size = outcome.form === 'result' ? Number(decode(outcome.bytes)) : Number.NaN;
        const { isPostponed } = cronRuns;
        cronRuns.checkEntry(size - before, at.index, machine);
        if (queue === MANY_SCHEDULES_QUEUE) return;
        check.checkEntry(size - before, at, machine.rules.version >= RULES_V4, isPostponed);
        for (const { operation, name, argument } of commands) {
          if (name === queue && operation === 'schedule.set') check.setTiming(parseTiming(argument[0]), at);
          if (name === queue && operation === 'queue.unschedule') check.setTiming(undefined, at);
        }
      });
      context.recordCoverage('run of an interval schedule', check.runCounts.interval);
      context.recordCoverage('run of a cron schedule', check.runCounts.cron);
      context.recordCoverage('cron run in sequence', cronRuns.runCount);
    }
  }

  #drawTiming(isCron: boolean): ScheduleTiming {
    const { dice } = this.#context;
    const period_ms = isCron ? dice.pick([1000, 3000, 10_000]) : dice.pick([250, 1700, 7000]);
    return { isCron, period_ms, skipsMissed: dice.happens(0.5) };
  }

  #schedule(client: Cluster, queue: string, timing: ScheduleTiming): Promise<unknown> {
    const { isCron, period_ms, skipsMissed } = timing;
    const when = isCron ? { cron: `*/${period_ms / 1000} * * * * *` } : { every_ms: period_ms };
    this.#timingByQueue.set(queue, timing);
    return this.#context.call(client, `schedule ${queue} ${JSON.stringify(when)}`, (options) =>
      client.queue(queue).schedule('s', 0, { ...options, ...when, missed: skipsMissed ? 'skip' : 'once' }),
    );
  }

  async #produce(client: Cluster, timeout_ms?: number): Promise<string> {
    const context = this.#context;
    const delay_ms = context.dice.pick(DURATIONS_MS);
    const due = Math.floor(context.cluster.wallTime) + delay_ms;
    const { code } = await context.call(
      client,
      `produce with a delay of ${delay_ms} ms`,
      async (options) => (await client.queue(DELAYED_QUEUE).produce(due, { ...options, delay_ms })).id,
      { timeout_ms },
    );
    return code;
  }

  async #consume(client: Cluster): Promise<void> {
    const context = this.#context;
    const { value: messages = [] } = await context.call(client, 'consume delayed jobs', (options) =>
      client.queue<number>(DELAYED_QUEUE).consume({ ...options, n: 10, visibility_ms: 3000 }),
    );
    for (const { id, body: due } of messages) this.#checkNotEarly(`delayed job ${id} is delivered`, due);
    context.recordCoverage('delayed job', messages.length);
    const callLimits = { allowed: ['STALE_RECEIPT', 'NOT_FOUND'] };
    await Promise.all(
      messages.map((message) =>
        context.call(client, `ack ${message.id}`, (options) => message.ack(options), callLimits),
      ),
    );
  }

  async #setExpiringKey(client: Cluster): Promise<void> {
    const context = this.#context;
    const key = `key${this.#keyCount++}`;
    const expire_ms = context.dice.pick(DURATIONS_MS);
    const expires = context.cluster.wallTime + expire_ms;
    const { code } = await context.call(client, `set ${key} for ${expire_ms} ms`, (options) =>
      client.cache().set(key, 0, { ...options, expire_ms, durability: 'quorum' }),
    );
    if (code === 'ok') this.#expiringKeys.push([key, expires]);
  }

  async #checkKeyExpiry(client: Cluster): Promise<void> {
    const context = this.#context;
    const known = this.#expiringKeys[this.#expiringKeys.length - 1 - context.dice.below(40)];
    if (known === undefined) return await this.#setExpiringKey(client);
    const [key, expires] = known;
    const { code, value } = await context.call(client, `get ${key}`, (options) => client.cache().get(key, options));
    if (code !== 'ok' || value !== undefined) return;
    this.#checkNotEarly(`${key} has expired`, expires);
    context.recordCoverage('expired key');
  }

  #checkNotEarly(description: string, due: number): void {
    const early_ms = due - this.#context.cluster.wallTime;
    if (early_ms > TIMER_EARLY_MS_MAX)
      throw new InvariantViolation(`Wall-clock time: ${description} ${early_ms.toFixed(0)} ms early`);
  }
}

function parseTiming([, , , cron, , every_ms, skipsMissed]: ArgumentOf<'queue.schedule'>): ScheduleTiming {
  const isCron = cron !== '';
  return { isCron, period_ms: isCron ? 1000 * Number.parseInt(cron.slice('*/'.length), 10) : every_ms, skipsMissed };
}

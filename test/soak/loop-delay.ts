/** Compares a node's event loop delay during checkpoints with its delay at other times. */
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../protocol/client/index.js';
import type { MetricName, MetricRow } from '../../protocol/schema/metrics.js';
import { type DelaySamples, SAMPLE_INTERVAL_MS } from './loop-probe.js';
import { percentile } from './measurements.js';

const LOOP_PROBE_URL = new URL('./loop-probe.js', import.meta.url);
const METRICS_POLL_INTERVAL_MS = 50;

/** An interval in Unix time, in ms. */
interface TimeSpan {
  readonly from: number;
  readonly to: number;
}

/** Percentiles of the event loop delay, in ms. */
export interface DelayPercentiles {
  readonly count: number;
  readonly p99: number;
  readonly p999: number;
  readonly max: number;
}

/** Returns the Node.js flags that make a node write its event loop delays to `path`. */
export function loopProbeFlags(path: string): string[] {
  return ['--import', `${LOOP_PROBE_URL.href}?to=${encodeURIComponent(path)}`];
}

/** Infers from a node's metrics when it wrote checkpoints. Polling makes each interval slightly too long. */
export class CheckpointTracker {
  readonly spans: TimeSpan[] = [];
  readonly #client: Cluster;
  readonly #node: string;
  readonly #startedAt = now();
  #isStopped = false;
  readonly #pollingDone: Promise<void>;

  constructor(client: Cluster, node: string) {
    this.#client = client;
    this.#node = node;
    this.#pollingDone = this.#pollMetrics();
  }

  /** Stops polling, and waits for the last poll to finish. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#pollingDone;
  }

  /**
   * The period that the tracker has observed. It ends with the last completed checkpoint, because another checkpoint
   * may be in progress.
   */
  get observedSpan(): TimeSpan {
    return { from: this.#startedAt, to: this.spans.at(-1)?.to ?? this.#startedAt };
  }

  async #pollMetrics(): Promise<void> {
    let before = await this.#readMetrics();
    while (!this.#isStopped) {
      await sleep(METRICS_POLL_INTERVAL_MS);
      const after = await this.#readMetrics();
      const ms = (after.seconds - before.seconds) * 1000;
      if (after.count > before.count) this.spans.push({ from: before.requestedAt - ms, to: after.respondedAt });
      before = after;
    }
  }

  async #readMetrics(): Promise<{ requestedAt: number; respondedAt: number; count: number; seconds: number }> {
    const requestedAt = now();
    const { value } = await this.#client.admin(
      'metrics',
      { pattern: `${'checkpoint_seconds' satisfies MetricName}_*` },
      { node: this.#node },
    );
    const rows = value as readonly MetricRow[];
    const metric = (suffix: string) => rows.find(([name]) => name.endsWith(suffix))?.[2] ?? 0;
    return { requestedAt, respondedAt: now(), count: metric('_count'), seconds: metric('_sum') };
  }
}

/**
 * Reads a node's event loop delays from `path`. Returns their percentiles during checkpoints, and at all other times.
 */
export function readLoopDelays(
  path: string,
  { spans, observedSpan }: Pick<CheckpointTracker, 'spans' | 'observedSpan'>,
): [DelayPercentiles, DelayPercentiles] {
  const inside: number[] = [];
  const outside: number[] = [];
  for (const line of readFileSync(path, 'utf8').split('\n')) {
    // The last line may be incomplete.
    if (!line.endsWith('}')) continue;
    const { from, late } = JSON.parse(line) as DelaySamples;
    late.forEach((ms, i) => {
      const at = from + i * SAMPLE_INTERVAL_MS;
      if (!isInSpan(observedSpan, at)) return;
      (spans.some((span) => isInSpan(span, at)) ? inside : outside).push(ms);
    });
  }
  return [toPercentiles(inside), toPercentiles(outside)];
}

export function formatDelays({ count, p99, p999, max }: DelayPercentiles): string {
  return `p99 ${p99.toFixed(1)} p99.9 ${p999.toFixed(1)} max ${max.toFixed(1)} ms (${((count * SAMPLE_INTERVAL_MS) / 1000).toFixed(0)} s)`;
}

function toPercentiles(delays: readonly number[]): DelayPercentiles {
  const delayAt = (percent: number) => percentile(delays, percent);
  return { count: delays.length, p99: delayAt(99), p999: delayAt(99.9), max: delayAt(100) };
}

function isInSpan({ from, to }: TimeSpan, at: number): boolean {
  return at >= from && at <= to;
}

function now(): number {
  return performance.timeOrigin + performance.now();
}

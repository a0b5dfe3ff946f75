/** How late the event loop of a node was while it wrote checkpoints, and while it wrote none. */
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../protocol/client/index.js';
import type { MetricRow } from '../../protocol/metrics.js';
import { percentile } from './figures.js';
import { type DelaySamples, SAMPLE_INTERVAL_MS } from './loop-probe.js';

const PROBE_URL = new URL('./loop-probe.js', import.meta.url);
const METRICS_POLL_INTERVAL_MS = 50;

/** Unix time, ms. */
interface TimeSpan {
  readonly from: number;
  readonly to: number;
}

/** Lateness, ms. */
export interface DelayPercentiles {
  readonly count: number;
  readonly p99: number;
  readonly p999: number;
  readonly max: number;
}

/** The flags of Node with which a node writes its looks to `path`. */
export function loopProbeFlags(path: string): string[] {
  return ['--import', `${PROBE_URL.href}?to=${encodeURIComponent(path)}`];
}

/** Finds out when a node wrote checkpoints, as well as its metrics tell: a little too long for each. */
export class CheckpointTracker {
  readonly spans: TimeSpan[] = [];
  readonly #client: Cluster;
  readonly #node: string;
  readonly #startedAt = now();
  #isStopped = false;
  readonly #finished: Promise<void>;

  constructor(client: Cluster, node: string) {
    this.#client = client;
    this.#node = node;
    this.#finished = this.#run();
  }

  /** Resolves when it asks no more. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#finished;
  }

  /** What was asked about: up to the end of the last checkpoint, for nobody knows whether another one has begun. */
  get observedSpan(): TimeSpan {
    return { from: this.#startedAt, to: this.spans.at(-1)?.to ?? this.#startedAt };
  }

  async #run(): Promise<void> {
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
    const { value } = await this.#client.admin('metrics', { pattern: 'checkpoint_seconds_*' }, { node: this.#node });
    const rows = value as readonly MetricRow[];
    const metric = (suffix: string) => rows.find(([name]) => name.endsWith(suffix))?.[2] ?? 0;
    return { requestedAt, respondedAt: now(), count: metric('_count'), seconds: metric('_sum') };
  }
}

/** What the node has written to `path`: during these times, and in the rest of the whole. */
export function readLoopDelays(
  path: string,
  { spans, observedSpan }: Pick<CheckpointTracker, 'spans' | 'observedSpan'>,
): [DelayPercentiles, DelayPercentiles] {
  const inside: number[] = [];
  const outside: number[] = [];
  for (const line of readFileSync(path, 'utf8').split('\n')) {
    // The last one may have been cut short.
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

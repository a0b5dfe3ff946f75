/** Tests the process metrics against the process that runs these tests. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import { createProcessProbe } from '../../../../../node/environment/process-probe.js';
import { MetricsRegistry } from '../../../../../node/process/monitoring/metrics.js';
import { addProcessMetrics } from '../../../../../node/process/monitoring/node-metrics.js';
import { METRIC_PREFIX } from '../../../../../protocol/schema/metrics.js';
import type { PROCESS_METRICS } from '../../../../support/node/process-metrics.js';

type ProcessMetric = (typeof PROCESS_METRICS)[number];

/** Maximum attempts to make a metric grow. An attempt can fail because garbage collection frees memory concurrently. */
const ATTEMPTS_MAX = 100;

describe('process metrics', () => {
  let metrics: MetricsRegistry;
  let retained: unknown[];

  beforeEach(() => {
    metrics = new MetricsRegistry();
    addProcessMetrics(metrics, createProcessProbe());
    retained = [];
  });

  /** Returns the value of the series with this name, label value and suffix, or 0 if there is none. */
  function metricValue(name: ProcessMetric, label = '', suffix = ''): number {
    const row = metrics
      .rows()
      .find(
        ([fullName, labels]) => fullName === METRIC_PREFIX + name + suffix && Object.values(labels).join() === label,
      );
    return row?.[2] ?? 0;
  }

  /**
   * Calls `make` until the metric increases. Garbage from earlier tests may be collected concurrently and outweigh one
   * call.
   */
  function expectIncrease(name: ProcessMetric, make: () => unknown, label = ''): void {
    let previous = metricValue(name, label);
    for (let i = 0; i < ATTEMPTS_MAX; i++) {
      retained.push(make());
      const current = metricValue(name, label);
      if (current > previous) return;
      previous = current;
    }
    expect.fail(`${name} has not grown`);
  }

  it('reports a start_time_seconds in the past', () => {
    expect(metricValue('start_time_seconds'))
      .to.be.above(1.7e9)
      .and.at.most(Date.now() / 1000);
  });

  it('reports disk_free_bytes of at most disk_size_bytes', () => {
    expect(metricValue('disk_free_bytes')).to.be.within(1, metricValue('disk_size_bytes'));
  });

  it('increases cpu_seconds_total with CPU work', () => {
    expectIncrease('cpu_seconds_total', () => Array.from({ length: 100_000 }, Math.random).sort(), 'user');
    expect(metricValue('cpu_seconds_total', 'system')).to.be.above(0);
  });

  it('increases resident_memory_bytes and external_memory_bytes when buffers are allocated', () => {
    expectIncrease('external_memory_bytes', () => Buffer.alloc(1 << 20, 1));
    // The allocator first reuses the resident memory that earlier tests of this process have freed.
    expectIncrease('resident_memory_bytes', () => Buffer.alloc(64 << 20, 1));
  });

  it('increases heap_used_bytes and heap_total_bytes when objects are allocated', () => {
    expectIncrease('heap_used_bytes', () => Array.from({ length: 10_000 }, (_, i) => ({ i })));
    expectIncrease('heap_total_bytes', () => Array.from({ length: 100_000 }, (_, i) => ({ i })));
  });

  it('reports in event_loop_delay_seconds how long the event loop was blocked beyond the sampling interval', async () => {
    const sampleCount = () => metricValue('event_loop_delay_seconds', '', '_count');
    while (sampleCount() < 2) await sleep(5);
    const before = metricValue('event_loop_delay_seconds', '', '_sum');
    // Block for longer than the sampling interval, so that a sample is delayed.
    for (const until = performance.now() + 500; performance.now() < until;);
    const seen = sampleCount();
    while (sampleCount() < seen + 2) await sleep(5);
    expect(metricValue('event_loop_delay_seconds', '1')).to.be.above(0.1);
    expect(metricValue('event_loop_delay_seconds', '', '_sum')).to.be.above(before);
    expect(metricValue('event_loop_delay_seconds', '0.5')).to.be.at.most(
      metricValue('event_loop_delay_seconds', '0.99'),
    );
  });
});

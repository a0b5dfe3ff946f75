/**
 * Suspends the TUI process of a cluster under load, and prints the cluster's throughput with the TUI running and
 * suspended. The first argument is the length of the suspension in seconds (default: 30). Exits with 1 if the
 * suspension reduces the throughput.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { median } from '../../tui/tools/bench/measurement/results.js';
import { type QueueLoad, runWithStoppedTui } from '../support/processes/stopped-tui.js';

const MEASUREMENT_WINDOW_MS = 500;
/** Minimum ratio of the throughput while the TUI is stopped to the throughput while it runs. */
const THROUGHPUT_RATIO_MIN = 0.7;
/** With less traffic, the ratio would prove nothing. */
const RUNNING_PER_S_MIN = 500;

/** Returns the acknowledged commands per second in each measurement window. */
async function measureThroughput(load: QueueLoad, duration_ms: number): Promise<number[]> {
  const samples: number[] = [];
  while (samples.length * MEASUREMENT_WINDOW_MS < duration_ms) {
    const before = load.completed;
    const start = performance.now();
    await sleep(MEASUREMENT_WINDOW_MS);
    samples.push(((load.completed - before) * 1000) / (performance.now() - start));
  }
  return samples;
}

const seconds = Number(process.argv[2] ?? 30);
const { before, stopped, after } = await runWithStoppedTui((load, isStopped) =>
  measureThroughput(load, seconds * (isStopped ? 1000 : 500)),
);
const running = [...before, ...after];
const ratio = median(stopped) / median(running);
const roundAll = (values: readonly number[]) => values.map(Math.round);
process.stdout.write(
  `${JSON.stringify({
    stopped_s: seconds,
    running_per_s: Math.round(median(running)),
    stopped_per_s: Math.round(median(stopped)),
    ratio: Number(ratio.toFixed(3)),
    windows: { running: roundAll(running), stopped: roundAll(stopped) },
  })}\n`,
);
process.exitCode = median(running) > RUNNING_PER_S_MIN && ratio > THROUGHPUT_RATIO_MIN ? 0 : 1;

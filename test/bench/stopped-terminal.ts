/**
 * Suspends the TUI process of a cluster under load, and prints the cluster's throughput with the TUI running and
 * suspended. The first argument is the length of the suspension in seconds (default: 30).
 */
import { measureStoppedTui, median } from '../support/processes/stopped-tui.js';

const seconds = Number(process.argv[2] ?? 30);
const { running, stopped } = await measureStoppedTui(seconds * 1000);
const roundAll = (values: readonly number[]) => values.map(Math.round);
process.stdout.write(
  `${JSON.stringify({
    stopped_s: seconds,
    running_per_s: Math.round(median(running)),
    stopped_per_s: Math.round(median(stopped)),
    ratio: Number((median(stopped) / median(running)).toFixed(3)),
    windows: { running: roundAll(running), stopped: roundAll(stopped) },
  })}\n`,
);

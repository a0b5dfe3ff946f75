/**
 * Loaded into a node before its program (`--import .../loop-probe.js?to=<file>`): writes down how late its event loop is. There is a moment
 * to be met every two milliseconds; a stall makes all those late that fall into it, as it would everybody who came meanwhile.
 */
import { createWriteStream } from 'node:fs';

/** From one moment to the next, ms. */
export const SAMPLE_INTERVAL_MS = 2;
const FLUSH_INTERVAL_MS = 500;

/** A line of the file. */
export interface DelaySamples {
  /** The first of the moments, Unix time, ms. */
  readonly from: number;
  /** How late each of them was met, ms. */
  readonly late: readonly number[];
}

function startProbe(path: string): void {
  const file = createWriteStream(path, { flags: 'a' });
  let due = performance.now() + SAMPLE_INTERVAL_MS;
  let from = due;
  let late: number[] = [];
  const takeSamples = () => {
    const now = performance.now();
    for (; due <= now; due += SAMPLE_INTERVAL_MS) late.push(Math.round((now - due) * 100) / 100);
    if (now - from > FLUSH_INTERVAL_MS) {
      const samples: DelaySamples = { from: performance.timeOrigin + from, late };
      file.write(`${JSON.stringify(samples)}\n`);
      from = due;
      late = [];
    }
    setTimeout(takeSamples, Math.max(1, Math.ceil(due - now))).unref();
  };
  setTimeout(takeSamples, SAMPLE_INTERVAL_MS).unref();
}

const outputPath = new URL(import.meta.url).searchParams.get('to');
if (outputPath !== null) startProbe(outputPath);

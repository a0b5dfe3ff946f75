/**
 * Preloaded into a node (`--import .../loop-probe.js?to=<file>`) to record its event loop delay. A sample is due every
 * 2 ms. A stall delays every sample that falls into it, just as it would delay every request that arrived during it.
 */
import { createWriteStream } from 'node:fs';

export const SAMPLE_INTERVAL_MS = 2;
const FLUSH_INTERVAL_MS = 500;

/** One line of the probe's output file. */
export interface DelaySamples {
  /** When the first sample was due, as Unix time in ms. */
  readonly from: number;
  /** The delay of each sample, in ms. */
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

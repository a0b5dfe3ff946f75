/** A member's round-trip times and load, which it gossips as the evidence for slow verdicts. */
import type { RoundTrip } from '../../protocol/schema/node-state.js';
import type { MessageOf } from '../../protocol/wire/messages.js';

export interface LatencyReport {
  readonly roundTrips: ReadonlyMap<string, RoundTrip>;
  /** The CPU time of the member's process, as a percentage of one core. */
  readonly cpu_percent: number;
  /** The traffic of the member in both directions, with peers and clients. */
  readonly bytes_per_s: number;
}

export const EMPTY_REPORT: LatencyReport = { roundTrips: new Map(), cpu_percent: 0, bytes_per_s: 0 };

/** A value has changed materially if it differs by this fraction, and by more than its noise. */
const CHANGE_FRACTION_MIN = 0.15;
const NOISE = { median_ms: 5, tail_ms: 15, cpu_percent: 5, bytes_per_s: 64 << 10 } as const;

/**
 * True if the peers need `next`, although they have `sent`. An idle link has gaps between its samples, so the lack of
 * a sample is news only if the link is down or was not fast.
 */
export function hasChangedMaterially(
  sent: LatencyReport,
  next: LatencyReport,
  isConnected: (peer: string) => boolean,
): boolean {
  if (differs(sent, next, 'cpu_percent') || differs(sent, next, 'bytes_per_s')) return true;
  return [...new Set([...sent.roundTrips.keys(), ...next.roundTrips.keys()])].some((peer) => {
    const [before, after] = [sent.roundTrips.get(peer), next.roundTrips.get(peer)];
    if (before === undefined) return true;
    if (after === undefined) return !isConnected(peer) || before.tail_ms > NOISE.tail_ms;
    return differs(before, after, 'median_ms') || differs(before, after, 'tail_ms');
  });
}

function differs<K extends keyof typeof NOISE>(a: Record<K, number>, b: Record<K, number>, key: K): boolean {
  return Math.abs(a[key] - b[key]) > Math.max(NOISE[key], CHANGE_FRACTION_MIN * Math.max(a[key], b[key]));
}

export function encodeLatencyReport({ roundTrips, cpu_percent, bytes_per_s }: LatencyReport): MessageOf<'latency'> {
  const toMicroseconds = (ms: number) => Math.round(ms * 1000);
  return {
    kind: 'latency',
    peers: [...roundTrips].map(([id, { median_ms, tail_ms }]) => [
      id,
      toMicroseconds(median_ms),
      toMicroseconds(tail_ms),
    ]),
    cpu_percent,
    bytes_per_s,
  };
}

export function decodeLatencyReport({ peers, cpu_percent, bytes_per_s }: MessageOf<'latency'>): LatencyReport {
  const roundTrips = new Map(
    peers.map(([id, median_us, tail_us]) => [id, { median_ms: median_us / 1000, tail_ms: tail_us / 1000 }]),
  );
  return { roundTrips, cpu_percent, bytes_per_s };
}

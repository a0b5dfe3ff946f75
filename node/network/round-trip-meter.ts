/** Samples the round-trip time to each peer from the heartbeats and pings that the node sends. */
import type { RoundTrip } from '../../protocol/schema/node-state.js';
import { getOrInsert } from '../../protocol/util/maps.js';

/** A summary covers the samples of this period. */
const WINDOW_MS = 2000;
/** Reads trigger heartbeats at any rate. Without this limit, periods with fast replies would outweigh the others. */
const SAMPLE_INTERVAL_MS_MIN = 80;
/** A peer that takes longer to reply is paused or dead, and not slow. */
const ROUND_TRIP_MS_MAX = 3000;
const TAIL_QUANTILE = 0.9;

type ProbeKind = 'heartbeat' | 'ping';

interface Probe {
  readonly kind: ProbeKind;
  /** The heartbeat round, or the correlation ID of the ping. */
  readonly number: number;
  readonly sentAt: number;
  /** When the reply arrived or the link closed. Infinity while the probe is in flight. */
  endedAt: number;
}

export class RoundTripMeter {
  /** Each peer's probes, oldest first. Their number is limited by their age and by the sample interval. */
  readonly #probesByPeer = new Map<string, Probe[]>();

  onSent(peer: string, kind: ProbeKind, number: number, now: number): void {
    if (now - this.lastProbeAt(peer) < SAMPLE_INTERVAL_MS_MIN) return;
    const probes = getOrInsert(this.#probesByPeer, peer, () => []);
    probes.push({ kind, number, sentAt: now, endedAt: Number.POSITIVE_INFINITY });
    while (now - (probes[0]?.sentAt ?? now) > WINDOW_MS + ROUND_TRIP_MS_MAX) probes.shift();
  }

  /** A link keeps the order of messages, so a reply also ends any earlier probes that the peer has ignored. */
  onReply(peer: string, kind: ProbeKind, number: number, now: number): void {
    const probes = this.#probesByPeer.get(peer) ?? [];
    for (let i = probes.length - 1, isAnswered = false; i >= 0; i--) {
      const probe = probes[i] as Probe;
      if (probe.endedAt <= now) return;
      isAnswered ||= probe.kind === kind && probe.number === number;
      if (isAnswered) probe.endedAt = now;
    }
  }

  /** The probes in flight count with their age, because a stalling peer can lose its link before it replies. */
  onLinkDown(peer: string, now: number): void {
    for (const probe of this.#probesByPeer.get(peer) ?? []) probe.endedAt = Math.min(probe.endedAt, now);
  }

  forget(peer: string): void {
    this.#probesByPeer.delete(peer);
  }

  lastProbeAt(peer: string): number {
    return this.#probesByPeer.get(peer)?.at(-1)?.sentAt ?? Number.NEGATIVE_INFINITY;
  }

  /** Returns undefined if there is no recent sample, or if the peer has stopped replying. */
  summarize(peer: string, now: number): RoundTrip | undefined {
    const samples: number[] = [];
    let overdue_ms = SAMPLE_INTERVAL_MS_MIN;
    for (const { sentAt, endedAt } of this.#probesByPeer.get(peer) ?? []) {
      const isInFlight = endedAt > now;
      const ms = Math.min(endedAt, now) - sentAt;
      if (isInFlight && ms > ROUND_TRIP_MS_MAX) return undefined;
      // The age of a probe in flight is a lower bound, which is informative only once the reply is overdue.
      const counts = isInFlight ? ms > overdue_ms : now - endedAt < WINDOW_MS;
      if (counts && ms <= ROUND_TRIP_MS_MAX) samples.push(ms);
      if (counts && !isInFlight) overdue_ms = Math.max(SAMPLE_INTERVAL_MS_MIN, ms);
    }
    if (samples.length === 0) return undefined;
    samples.sort((a, b) => a - b);
    const quantile = (q: number) => Math.round(10 * (samples[Math.floor(q * samples.length)] ?? 0)) / 10;
    return { median_ms: quantile(0.5), tail_ms: quantile(TAIL_QUANTILE) };
  }
}

/** Encodes the log entries that only earlier releases wrote, and that a replay must still apply. */
import { ENTRY_KINDS, type PlannedRun } from '../../../node/engine/log-entries.js';
import { encode } from '../../../protocol/encoding/codec.js';

/** The cron plans of release 0.2.0. `wall` is the leader's Unix time in ms. */
export function encodePlanEntry(wall: number, plans: readonly PlannedRun[]): Buffer {
  return Buffer.concat([Buffer.of(ENTRY_KINDS.plan), encode([wall, plans])]);
}

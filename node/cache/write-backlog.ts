/**
 * Refuses cache writes that an overloaded shard could not take in time. A write is acknowledged from memory, but the
 * first write of a key needs a grant, which waits behind the flushes of all earlier writes.
 */
import type { Lane } from '../../protocol/client/session/lanes/lane.js';
import { LIMITS } from '../../protocol/limits.js';
import { addCount, getOrInsert } from '../../protocol/util/maps.js';

/**
 * The fraction of a write's time that the backlog can take. Small writes get more, so that large ones leave them room.
 */
const BACKLOG_FRACTION_MAX = { small: 3 / 4, large: 1 / 3 };
/**
 * A heavy writer keeps the backlog at its limit. So a flow within its equal share of this fraction of the backlog is
 * refused only if the backlog takes all of the write's time.
 */
const LIGHT_FLOWS_FRACTION = 1 / 8;

type ShardLane = Pick<Lane, 'estimateBacklog_ms'>;

interface WaitingWrites {
  bytes: number;
  /** The small writes of one connection are a flow, and its large writes are another. */
  readonly bytesByFlow: Map<string, number>;
}

export class WriteBacklog {
  /** The accepted writes that wait for their grant, and will then have to be flushed. */
  readonly #waitingByLane = new Map<ShardLane, WaitingWrites>();

  /** Returns the function to call when the write has ended, or undefined if the write must be refused. */
  tryAdd(lane: ShardLane, connection: number, bytes: number, deadline_ms: number): (() => void) | undefined {
    const waiting = getOrInsert(this.#waitingByLane, lane, () => ({ bytes: 0, bytesByFlow: new Map() }));
    const { bytesByFlow } = waiting;
    const size = bytes > LIMITS.light_bytes_max ? 'large' : 'small';
    const flow = `${connection} ${size}`;
    const backlog_ms = lane.estimateBacklog_ms(waiting.bytes);
    if (backlog_ms > BACKLOG_FRACTION_MAX[size] * deadline_ms) {
      const own_ms = lane.estimateBacklog_ms(waiting.bytes + (bytesByFlow.get(flow) ?? 0) + bytes) - backlog_ms;
      const share_ms = (LIGHT_FLOWS_FRACTION * backlog_ms) / Math.max(1, bytesByFlow.size);
      if (own_ms > share_ms || backlog_ms > deadline_ms) return undefined;
    }
    const count = (change: number) => {
      waiting.bytes += change;
      addCount(bytesByFlow, flow, change);
    };
    count(bytes);
    return () => count(-bytes);
  }
}

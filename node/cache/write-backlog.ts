/**
 * Refuses cache writes that an overloaded shard could not take in time. A write is acknowledged from memory, but the
 * first write of a key needs a grant, which waits behind the flushes of all earlier writes.
 */
import type { Lane } from '../../protocol/client/session/lane.js';
import { LIMITS } from '../../protocol/limits.js';
import { addCount } from '../../protocol/util/maps.js';

/**
 * The fraction of a write's time that the backlog can take. Small writes get more, so that large ones leave them room.
 */
const BACKLOG_FRACTION_MAX = { small: 3 / 4, large: 1 / 3 };

type ShardLane = Pick<Lane, 'estimateBacklog_ms'>;

export class WriteBacklog {
  /** The size of the accepted writes that wait for their grant, and will then have to be flushed. */
  readonly #bytesByLane = new Map<ShardLane, number>();

  /** Returns the function to call when the write has ended, or undefined if the write must be refused. */
  tryAdd(lane: ShardLane, bytes: number, deadline_ms: number): (() => void) | undefined {
    const fraction = BACKLOG_FRACTION_MAX[bytes > LIMITS.light_bytes_max ? 'large' : 'small'];
    if (lane.estimateBacklog_ms(this.#bytesByLane.get(lane) ?? 0) > fraction * deadline_ms) return undefined;
    addCount(this.#bytesByLane, lane, bytes);
    return () => addCount(this.#bytesByLane, lane, -bytes);
  }
}

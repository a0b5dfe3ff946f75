/** Makes Redis acknowledge a write as Concord does: only when two of three servers have it. */
import { setImmediate as nextCallback } from 'node:timers/promises';
import { isRedisVersionLowerThan } from 'bullmq';
import type { Durability } from '../../protocol/client/index.js';

/** The release that introduced `WAITAOF`. */
const REDIS_VERSION_MIN = '7.2';
const REPLICA_COUNT = 1;
const PRIMARY_COUNT = 1;
const NO_TIMEOUT = 0;

/** @throws Error if Redis `version` cannot wait for a replica's disk */
export function checkMajoritySupport(version: string): void {
  if (isRedisVersionLowerThan(version, `${REDIS_VERSION_MIN}.0`, 'redis'))
    throw new Error(
      `cannot measure Redis with majority writes: WAITAOF needs Redis ${REDIS_VERSION_MIN} or later, but PATH has ` +
        `Redis ${version}. Put a newer redis-server first in PATH.`,
    );
}

interface RedisConnection {
  call(command: string, ...args: number[]): Promise<unknown>;
}

/** Redis waits only for the earlier writes of the same connection, so each connection needs its own instance. */
export class MajorityWait {
  readonly #redis: RedisConnection;
  readonly #durability: Durability;
  #unsent: Promise<unknown> | undefined;

  constructor(redis: RedisConnection, durability: Durability = 'quorum') {
    this.#redis = redis;
    this.#durability = durability;
  }

  /**
   * Resolves with the result of `write` when a majority has it. The write must be sent in the current event-loop
   * iteration. All writes of that iteration share one wait, which follows them without an extra round trip.
   */
  async confirm<Result>(write: Promise<Result>): Promise<Result> {
    this.#unsent ??= nextCallback().then(() => this.#send());
    const [result] = await Promise.all([write, this.#unsent]);
    return result;
  }

  #send(): Promise<unknown> {
    this.#unsent = undefined;
    // WAITAOF alone often stalls until the replica's next periodic acknowledgement, for up to a second.
    const replicated = this.#redis.call('WAIT', REPLICA_COUNT, NO_TIMEOUT);
    if (this.#durability === 'memory') return replicated;
    return Promise.all([replicated, this.#redis.call('WAITAOF', PRIMARY_COUNT, REPLICA_COUNT, NO_TIMEOUT)]);
  }
}

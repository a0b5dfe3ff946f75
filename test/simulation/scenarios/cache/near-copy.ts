/** Gives a near cache a cache line, for the scenarios that need a recall or a cache session. */
import type { Cluster } from '../../../../protocol/client/types.js';

/** Reads `key` with a temporary listener, without which the near cache would take no copy of an absent key. */
export function takeNearCopy(client: Cluster, key: string): Promise<unknown> {
  const near = client.nearCache();
  const removeListener = near.onInvalidate(() => {});
  const reading = near.get(key);
  removeListener();
  return reading;
}

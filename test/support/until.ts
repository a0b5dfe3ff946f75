/** Waits for a condition, for tests with real processes that would otherwise sleep. */
import { setTimeout as sleep } from 'node:timers/promises';

/** Default timeout for a condition, in ms. Longer than any step takes on a busy machine. */
const WAIT_TIMEOUT_MS = 30_000;
const POLL_INTERVAL_MS = 5;

/**
 * Polls until the condition is true.
 *  @throws Error with the description and the current state if the wait times out
 */
export async function until(
  description: string,
  condition: () => boolean | Promise<boolean>,
  describeState: () => string = () => '',
  timeout_ms = WAIT_TIMEOUT_MS,
): Promise<void> {
  const deadline = performance.now() + timeout_ms;
  while (!(await condition())) {
    if (performance.now() > deadline)
      throw new Error(`timed out waiting until: ${description} ${describeState()}`.trim());
    await sleep(POLL_INTERVAL_MS);
  }
}

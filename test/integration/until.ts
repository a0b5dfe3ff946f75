/** Waiting for a condition: what tests with real processes do instead of sleeping. */
import { setTimeout as sleep } from 'node:timers/promises';

/** Longer than anything that is waited for takes on a busy machine. */
const WAIT_TIMEOUT_MS = 30_000;
const POLL_INTERVAL_MS = 5;

/** Resolves when the condition holds. @throws Error that says what was waited for, and how things stood, when it does not come about */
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

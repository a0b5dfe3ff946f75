/** Checks that no job is delivered after its expiry, unless a handler may have started it. */
import { RULES_V5 } from '../../../../node/engine/rules.js';
import type { JobOptionValues } from '../../../../protocol/schema/services/queues/job-options.js';
import { InvariantViolation } from '../invariant-violation.js';
import type { CompletedCommand } from './command-replay.js';

interface ExpiringJob {
  /** Wall-clock time, ms. */
  readonly expiresAt: number;
  /** The session of each delivery that was not returned unstarted, by delivery number. */
  readonly openDeliveries: Map<number, number>;
}

/** Follows the jobs that `queue.commit` has added, which must not be rescheduled. @throws InvariantViolation */
export function checkExpiry(commands: readonly CompletedCommand[]): void {
  const jobs = new Map<string, ExpiringJob>();
  for (const { operation, name, session, argument, result, at } of commands) {
    if (operation === 'queue.commit')
      for (const [i, [queue, , entries]] of argument[1].entries()) {
        const { delay_ms = 0, expire_ms = 0 }: JobOptionValues = Object.fromEntries(entries);
        const job = { expiresAt: at.wallTime + delay_ms + expire_ms, openDeliveries: new Map() };
        if (expire_ms > 0) jobs.set(`${result[1][i]?.[0]} of ${queue}`, job);
      }
    if (operation === 'queue.return')
      for (const [id, delivery] of argument[0]) {
        const deliveries = jobs.get(`${id} of ${name}`)?.openDeliveries;
        // The end of the delivery's session can have requeued the job as a started one.
        if (deliveries?.get(delivery) === session) deliveries.delete(delivery);
      }
    if (operation !== 'queue.consume') continue;
    for (const [id, , delivery, failures] of result) {
      const job = jobs.get(`${id} of ${name}`);
      if (job === undefined) continue;
      const mayHaveStarted = job.openDeliveries.size > 0 || failures > 0;
      if (!mayHaveStarted && at.wallTime >= job.expiresAt && (at.rules ?? RULES_V5) >= RULES_V5)
        throw new InvariantViolation(
          `Expiry: job ${id} of ${name} is delivered ${at.wallTime - job.expiresAt} ms after its expiry (entry ${at.index})`,
        );
      job.openDeliveries.set(delivery, session);
    }
  }
}

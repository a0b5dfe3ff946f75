/** Checks a queue without quarantine: each job of a dead worker counts one failure, and is retried without a delay. */
import { InvariantViolation } from '../invariant-violation.js';
import { type ReplayVisitor, readMachine } from './command-replay.js';

/** Follows the extended deliveries, because `queue.extend` proves that the job has reached its worker. */
export class WorkerLossChecker {
  /** The number of checked jobs whose worker died. */
  count = 0;
  readonly #queue: string;
  readonly #extended = new Map<number, { session: number; delivery: number; failures: number }>();

  constructor(queue: string) {
    this.#queue = queue;
  }

  /** @throws InvariantViolation */
  readonly visit: ReplayVisitor = ({ index }, commands, machine) => {
    const read = (id: number) => {
      const [, state, , [, , delivery = 0, failures = 0] = []] =
        readMachine(machine, this.#queue, 'queue.get', [id]) ?? [];
      return { state, delivery, failures };
    };
    for (const { operation, name, argument, session } of commands)
      if (operation === 'queue.extend' && name === this.#queue)
        this.#extended.set(argument[0], { ...read(argument[0]), session });
    for (const [id, before] of this.#extended) {
      const { state, delivery, failures } = read(id);
      if (state !== 'taken' || delivery !== before.delivery) this.#extended.delete(id);
      if (machine.hasLane(before.session)) continue;
      if (state === 'delayed' || failures !== before.failures + 1)
        throw new InvariantViolation(
          `Retries: job ${id} of a dead worker is ${state} with ${failures} failures, expected ${before.failures + 1} and no delay (entry ${index})`,
        );
      this.count++;
    }
  };
}

/** Rejects calls that add jobs with their arguments in the wrong places, because those calls would drop the data. */
import { QUEUE_SERVICE } from '../../schema/services/queues/queues.js';
import { describeValue, throwInvalid } from '../session/arguments.js';
import { takeItems } from '../session/input-limits.js';

const BODIES_MAX = QUEUE_SERVICE.limits.messages_per_command_max.value;

/** Returns the bodies of `produceMany()` as an array. @throws ConcordError INVALID */
export function listBodies<Job>(bodies: Iterable<Job>): Job[] {
  // Otherwise a string would be split into characters, and a single body would become an empty list.
  if (typeof bodies !== 'object' || bodies === null || !(Symbol.iterator in bodies || 'length' in bodies))
    throwInvalid(
      `queue.produceMany() takes (bodies, options), and the bodies must be an array or another iterable object, got ${describeValue(bodies)}`,
    );
  const all = takeItems(Symbol.iterator in bodies ? bodies : Array.prototype.values.call(bodies), BODIES_MAX);
  if (all.length > BODIES_MAX)
    throwInvalid(`queue.produceMany() takes up to ${BODIES_MAX} bodies, and got more: split them into several calls`);
  return all;
}

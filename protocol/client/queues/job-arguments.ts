/** Rejects calls that add jobs with their arguments in the wrong places, because those calls would drop the data. */
import { describeValue, throwInvalid } from '../session/arguments.js';

/** Returns the bodies of `produceMany()` as an array. @throws ConcordError INVALID */
export function listBodies<Job>(bodies: Iterable<Job>): Job[] {
  // `Array.from()` would split a string into characters, and turn a single body into an empty list.
  if (typeof bodies !== 'object' || bodies === null || !(Symbol.iterator in bodies || 'length' in bodies))
    throwInvalid(
      `queue.produceMany() takes (bodies, options), and the bodies must be an array or another iterable object, got ${describeValue(bodies)}`,
    );
  return Array.from(bodies);
}

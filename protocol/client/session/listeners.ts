/** The listeners that an application has registered with one method of a client. */
import { bindContext } from '../../platform/async-context.js';
import { checkFunction } from './arguments.js';

const LISTENERS_MAX = 1024;

/** @throws RangeError if the method `name` cannot have more than its `count` listeners */
export function checkListenerLimit(name: string, count: number): void {
  if (count >= LISTENERS_MAX)
    throw new RangeError(`cannot add an ${name} listener: the maximum is ${LISTENERS_MAX} per client`);
}

/** Adds a listener of the method `name`, and returns a function that removes it. @throws RangeError at the limit */
export function registerListener<T>(
  name: string,
  listeners: Set<(event: T) => void>,
  listener: (event: T) => void,
): () => void {
  checkFunction('the listener', listener);
  checkListenerLimit(name, listeners.size);
  // Each registration has its own wrapper, so one function can be registered twice.
  const wrapper = bindContext(listener);
  listeners.add(wrapper);
  return () => listeners.delete(wrapper);
}

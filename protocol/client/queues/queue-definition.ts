/** Implements `defineQueue()`, and the maps of handlers that `work()` accepts. */
import { checkFunction, checkName, describeValue, throwInvalid } from '../session/arguments.js';
import { QUEUE_OPTION_NAMES } from './options.js';
import type { JobType, JobTypes, QueueDefinition, TypedQueue } from './typed-queue.js';
import type { Handler, Queue } from './types.js';

/**
 * Declares a queue with the names of its jobs, and each name's body and result type. The declaration needs no
 * connection, so producers and workers can import it from one module. The types are not checked at run time.
 * @throws ConcordError INVALID if `name` is not a valid queue name
 */
export function defineQueue<Jobs extends JobTypes<Jobs> = Record<string, Required<JobType>>>(
  name: string,
): QueueDefinition<Jobs>;
export function defineQueue<Jobs extends JobTypes<Jobs>>(name: string, ...unused: unknown[]): QueueDefinition<Jobs> {
  QUEUE_OPTION_NAMES.define.checkSurplusArgument(...unused);
  checkName('the queue name', name);
  return {
    name,
    open(cluster, ...surplus) {
      QUEUE_OPTION_NAMES.open.checkSurplusArgument(...surplus);
      // The typed handle is the ordinary one, with narrower types.
      return cluster.queue(name) as Queue & TypedQueue<Jobs>;
    },
    job(jobName, body, options, ...surplus) {
      return { ...QUEUE_OPTION_NAMES.definedJob.check(options, surplus), queue: name, body, jobName };
    },
  };
}

/** Returns a handler that passes each job to the handler of its name. @throws ConcordError INVALID */
export function toHandler<Job>(handlers: Handler<Job> | Readonly<Record<string, Handler<Job>>>): Handler<Job> {
  if (typeof handlers !== 'object' || handlers === null || Array.isArray(handlers)) return handlers as Handler<Job>;
  const byName = new Map<string | null, Handler<Job>>(Object.entries(handlers));
  if (byName.size === 0)
    throwInvalid(
      `the job handler must be a function, or an object with a function for each job name, got ${describeValue(handlers)}`,
    );
  for (const [name, handler] of byName) checkFunction(`the handler for the job name ${describeValue(name)}`, handler);
  return (body, task) => {
    const handler = byName.get(task.name);
    if (handler !== undefined) return handler.call(handlers, body, task);
    // The job is retried, because during a deployment another worker can already know the name.
    const subject = task.name === null ? 'a job without a name' : `the job name ${describeValue(task.name)}`;
    throw new Error(`this worker has no handler for ${subject}; it has handlers for: ${[...byName.keys()].join(', ')}`);
  };
}

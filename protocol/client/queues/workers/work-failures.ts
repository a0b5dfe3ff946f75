/** Reports a worker's failures as process warnings, unless the application has its own `onFailure`. */
import { emitErrorWarning } from '../../session/callbacks.js';
import type { WorkFailure } from '../types.js';
import { WorkerTask } from './worker-task.js';

/** The default `onFailure` for a job. Without a warning, a job that always fails would go unnoticed. */
export function warnOfFailure(queue: string, { error, task, outcome, completed }: WorkFailure): void {
  if (completed)
    emitErrorWarning(`queue ${queue}: message ${task?.id} completed, but its result was not stored`, error);
  else emitErrorWarning(`queue ${queue}: message ${task?.id} failed ${describeOutcome(task, outcome)}`, error);
}

function describeOutcome(task: WorkFailure['task'], outcome: WorkFailure['outcome']): string {
  if (outcome?.state === 'dead') return 'and is now in the dead-letter queue (see dead() and redrive())';
  if (outcome !== undefined) return `and will be retried in ${Math.ceil(outcome.again_ms / 1000)} s`;
  if (task instanceof WorkerTask && task.isRemoved) return 'and will not be retried, because it was removed';
  return task instanceof WorkerTask && task.finalState === 'done'
    ? 'after it had been acknowledged'
    : 'and will be retried';
}

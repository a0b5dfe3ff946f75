/** Counts the jobs that a typed command would delete, for its confirmation. */
import type { Cluster } from '../../protocol/client/types.js';
import { JOB_STATES, type JobState } from '../../protocol/schema/services/queues/job-admin.js';
import type { ParsedCommand } from '../commands/parser/index.js';
import { pluralize } from '../format/format.js';

const PURGED_STATES: readonly JobState[] = ['ready', 'delayed', 'blocked', 'dead'];

/** Returns a text such as `deletes 3 jobs`, or null unless the command purges or deletes a queue. */
export async function describeDeletion(
  command: ParsedCommand,
  connect: () => Promise<Cluster>,
): Promise<string | null> {
  const countJobs = async (queue: string, states: readonly JobState[]) => {
    const counts = await (await connect()).queue(queue).counts();
    return pluralize(
      states.reduce((sum, state) => sum + counts[state], 0),
      'job',
    );
  };
  if (command.word === 'queue' && command.arguments.action === 'delete')
    return `deletes ${await countJobs(command.arguments.queue, JOB_STATES)}`;
  if (command.word !== 'purge') return null;
  const { queue, state } = command.arguments;
  const jobs = await countJobs(queue, state === undefined ? PURGED_STATES : [state as JobState]);
  return `deletes ${command.flags['older-than'] ? 'up to ' : ''}${jobs}`;
}

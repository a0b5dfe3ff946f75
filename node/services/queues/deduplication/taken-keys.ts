/** Finds the jobs of a command that add nothing because their key, or that of their flow's root, is taken. */
import { type Rejection, rejection } from '../../../engine/service.js';
import type { NewJob } from '../core/job-feature.js';
import type { JobIdentities } from '../core/job-identities.js';
import type { AckedJobs } from './unique-growth.js';

/** Returns the jobs that can need capacity, or an error response if the key of a flow's child is taken. */
export function selectNewJobs(
  identities: JobIdentities,
  jobs: readonly NewJob[],
  acked: AckedJobs | undefined,
): readonly NewJob[] | Rejection {
  if (jobs.every(({ options }) => options.key === undefined)) return jobs;
  // An ack can free any key through retention, after this check has decided which flows are added.
  if (acked !== undefined && jobs.some(({ options }) => options.parent !== undefined))
    return rejection('INVALID', 'a command with acknowledgements cannot add a flow that has job keys');
  const newKeys = new Set<string>();
  const isNew: boolean[] = [];
  for (const { queue, options } of jobs) {
    const { key, parent } = options;
    if (parent !== undefined && !isNew[parent[0]]) {
      isNew.push(false);
      continue;
    }
    const id = identities.findId(queue, key);
    const isTaken = (id !== undefined && !acked?.(queue, id)) || (key !== undefined && newKeys.has(`${queue}\n${key}`));
    if (isTaken && parent !== undefined) {
      const holder = id === undefined ? 'another job of the same call' : `job ${id}`;
      const message = `cannot add the flow: the key of a child in queue ${queue} is taken by ${holder}`;
      return rejection('KEY_TAKEN', message, id === undefined ? { queue } : { queue, id });
    }
    if (key !== undefined) newKeys.add(`${queue}\n${key}`);
    isNew.push(!isTaken);
  }
  return jobs.filter((_, i) => isNew[i]);
}

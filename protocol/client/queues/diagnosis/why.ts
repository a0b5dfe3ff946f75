/** Implements `queue.why()`: reads the facts of a job, and of the chain of jobs that block it. */

import { ConcordError } from '../../../errors.js';
import { fromPairs } from '../../../schema/primitives/named-values.js';
import type { RequestDestination } from '../../../schema/routing.js';
import { FLOW_SERVICE } from '../../../schema/services/queues/flows.js';
import { queueOrDefault } from '../../../schema/services/queues/queue-model.js';
import type { ClusterConnection } from '../../session/connection.js';
import { startDeadline } from '../../session/deadlines.js';
import type { CallOptions } from '../../session/types.js';
import { JobResolver } from '../job-references.js';
import type { JobReference } from '../job-types.js';
import type { Diagnosis } from './diagnosis-types.js';
import { explain } from './explanations.js';

/** Enough to reach a leaf of the deepest flow, and the job that blocks that leaf. */
const BLOCKERS_MAX = FLOW_SERVICE.limits.flow_depth_max.value;
/** No job has this id, so a read returns only the facts of the queue. */
const UNUSED_ID = Number.MAX_SAFE_INTEGER;

export async function readDiagnosis(
  connection: ClusterConnection,
  target: RequestDestination,
  job: JobReference | undefined,
  options: CallOptions | undefined,
): Promise<Diagnosis> {
  const remainingOptions = startDeadline(connection, options);
  // A blocking job is always in the shard of the job that it blocks.
  async function read(name: string, id: number | undefined, depth: number): Promise<Diagnosis> {
    const argument: ['id', number][] = id === undefined ? [] : [['id', id]];
    const facts = fromPairs(await connection.request({ ...target, name }, 'queue.why', argument, remainingOptions()));
    const blocking =
      facts.blocker && depth < BLOCKERS_MAX
        ? await read(...facts.blocker, depth + 1).catch(ignoreForbidden)
        : undefined;
    return explain(name, facts, {
      subject: id === undefined ? 'queue' : 'job',
      isJobSelected: job !== undefined,
      blocking,
    });
  }
  const queue = queueOrDefault(target.name);
  if (job === undefined) return await read(queue, undefined, 0);
  const diagnosis = await new JobResolver(connection, () => target).find(job, options, (id) => read(queue, id, 0));
  return diagnosis ?? (await read(queue, UNUSED_ID, 0));
}

function ignoreForbidden(error: unknown): undefined {
  if (error instanceof ConcordError && error.code === 'FORBIDDEN') return undefined;
  throw error;
}

/** The service that finds, lists and changes the jobs of a shard's queues. */
import { toPairs } from '../../../../protocol/schema/primitives/named-values.js';
import { JOB_ADMIN_SERVICE } from '../../../../protocol/schema/services/queues/job-admin.js';
import { queueOrDefault } from '../../../../protocol/schema/services/queues/queue-model.js';
import type { ChangeFeed } from '../../../engine/change-feed.js';
import type { ResultRow } from '../../../engine/encoded.js';
import { encodeResult, type GroupResourceUsage, type GroupService, type Handlers } from '../../../engine/service.js';
import { withQueueName } from '../commands/commands.js';
import { cleanQueue } from '../commands/job-cleaning.js';
import { cancelJobs, rerunJob, rescheduleJob, retryJob, retryJobs } from '../commands/job-commands.js';
import { countJobs, listJobs } from '../commands/job-listing.js';
import { getJob, lookUpJob } from '../commands/job-queries.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import type { ShardQueueService } from '../queues.js';
import { listCompletedJobs } from '../superseded/completed-listing.js';

export class JobAdminService implements GroupService<typeof JOB_ADMIN_SERVICE> {
  readonly declaration = JOB_ADMIN_SERVICE;
  readonly handlers: Handlers<typeof JOB_ADMIN_SERVICE>;
  readonly changes: ChangeFeed;
  readonly #lifecycle: MessageLifecycle;

  constructor(queues: ShardQueueService) {
    const { lifecycle } = queues;
    this.changes = queues.changes;
    this.#lifecycle = lifecycle;
    this.handlers = {
      'queue.get': ({ id }, { name }, now) => encodeResult(getJob(lifecycle, queueOrDefault(name), id, now)),
      'queue.retry': queues.wrapHandler(({ id }, context) => retryJob(lifecycle, id, context)),
      'queue.retry_many': queues.wrapHandler(({ jobs }, { at }) => retryJobs(lifecycle, jobs, at), 'marked'),
      'queue.discard_many': queues.wrapHandler(({ jobs }, { at }) => cancelJobs(lifecycle, jobs, at), 'marked'),
      'queue.reschedule': queues.wrapHandler(({ id, delay_ms }, context) =>
        rescheduleJob(lifecycle, id, delay_ms, context),
      ),
      'queue.lookup': withQueueName((argument, queue, now) => lookUpJob(lifecycle, queue, argument, now)),
      'queue.jobs': withQueueName((argument, queue, now) => listJobs(lifecycle, queue, argument, now)),
      'queue.counts': withQueueName((argument, queue, now) =>
        encodeResult([
          ...countJobs(lifecycle, queue, argument),
          ...toPairs<ResultRow<'queue.counts'>>(queues.activityOf(queue, now)),
        ]),
      ),
      'queue.clean': (argument, command, at, effects) => {
        const order = argument.id === undefined && argument.state === 'completed' ? 'marked' : 'ownFirst';
        return queues.runOnQueue(command, at, effects, order, (context) => cleanQueue(lifecycle, argument, context));
      },
      'queue.rerun': queues.wrapHandler(({ id = 0 }, context) => rerunJob(lifecycle, id, context)),
      'queue.completed': withQueueName((argument, queue, now) => listCompletedJobs(lifecycle, queue, argument, now)),
      'queue.removals': () => encodeResult(lifecycle.inFlightRemovals.count),
    };
  }

  resourceUsage(): GroupResourceUsage {
    const { retention, limits } = this.#lifecycle;
    return {
      queue_completed_jobs: { held: retention.completed.size, limit: limits.completed_jobs_max },
      queue_completed_bytes: { held: retention.completed.bytes, limit: limits.completed_bytes_max },
    };
  }
}

/** The service that reads and changes single jobs of a shard's queues by their IDs. */
import { encode } from '../../../../protocol/encoding/codec.js';
import type { ArgumentOf } from '../../../../protocol/schema/operations.js';
import { JOB_ADMIN_SERVICE } from '../../../../protocol/schema/services/job-admin.js';
import { queueOrDefault } from '../../../../protocol/schema/services/queue-model.js';
import type { ChangeFeed } from '../../../engine/change-feed.js';
import { type GroupResourceUsage, type GroupService, type Handlers, result } from '../../../engine/service.js';
import type { ShardQueueService } from '../queues.js';
import { cancelJobs, rescheduleJob, retryJob, retryJobs } from './job-commands.js';
import { getJob, listCompletedJobs } from './job-queries.js';

export class JobAdminService implements GroupService<typeof JOB_ADMIN_SERVICE> {
  readonly declaration = JOB_ADMIN_SERVICE;
  readonly handlers: Handlers<typeof JOB_ADMIN_SERVICE>;
  readonly changes: ChangeFeed;

  constructor(queues: ShardQueueService) {
    const { lifecycle } = queues;
    this.changes = queues.changes;
    this.handlers = {
      'queue.get': ([id], { name }, now) => result(encode(getJob(lifecycle, queueOrDefault(name), id, now))),
      'queue.retry': queues.wrapHandler(([id]: ArgumentOf<'queue.retry'>, context) => retryJob(lifecycle, id, context)),
      'queue.retry_many': queues.wrapHandler(([jobs]: ArgumentOf<'queue.retry_many'>, { at }) =>
        retryJobs(lifecycle, jobs, at),
      ),
      'queue.discard_many': queues.wrapHandler(([jobs]: ArgumentOf<'queue.discard_many'>, { at }) =>
        cancelJobs(lifecycle, jobs, at),
      ),
      'queue.reschedule': queues.wrapHandler(([id, delay_ms]: ArgumentOf<'queue.reschedule'>, context) =>
        rescheduleJob(lifecycle, id, delay_ms, context),
      ),
      'queue.completed': (argument, { name }) => listCompletedJobs(lifecycle, queueOrDefault(name), argument),
      'queue.removals': () => result(encode(lifecycle.inFlightRemovals.count)),
    };
  }

  resourceUsage(): GroupResourceUsage {
    return {};
  }
}

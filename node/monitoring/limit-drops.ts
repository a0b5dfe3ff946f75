/** Reports the queues that lose completed jobs before the end of a retention that the user has set. */
import type { LimitWarning } from '../../protocol/schema/node-state.js';
import { EARLY_DROP_METRIC } from '../../protocol/schema/services/queue-metrics.js';
import type { Replica } from '../replicas/replica.js';
import { ShardQueueService } from '../services/queues/queues.js';
import { DROP_REMEDIES, EARLY_DROP_WARNING_MS } from '../services/queues/retention/early-drops.js';

export function earlyDropWarningsOf(replica: Replica): LimitWarning[] {
  const drops = replica.machine.service(ShardQueueService)?.lifecycle.retention.earlyDrops.list(replica.time) ?? [];
  return drops.map(({ queue, cause, count }) => ({
    metric: EARLY_DROP_METRIC,
    group: replica.raft.id,
    queue,
    subject: 'completed jobs',
    held: count,
    limit: count,
    remedy: `${DROP_REMEDIES[cause]}. This warning ends ${EARLY_DROP_WARNING_MS / 60_000} minutes after the last drop`,
  }));
}

/** Reads how much of their limits the replicas use, and finds the limits that are nearly reached. */
import type { LimitWarning } from '../../../protocol/schema/node-state.js';
import { EARLY_DROP_METRIC } from '../../../protocol/schema/services/queues/queue-metrics.js';
import type { GroupResourceUsage, ResourceName } from '../../engine/service.js';
import type { ConnectionSlots } from '../../network/connection-slots.js';
import type { Groups } from '../../replication/groups/groups.js';
import type { Replica } from '../../replication/replicas/replica.js';
import { stateNameAt } from '../../services/queues/core/state-names.js';
import { ShardQueueService } from '../../services/queues/queues.js';
import { DROP_REMEDIES, EARLY_DROP_WARNING_MS } from '../../services/queues/retention/early-drops.js';
import { LIMIT_REMEDIES } from './limit-remedies.js';

const WARNING_SHARE = 0.8;
const WARNINGS_MAX = 16;
/** Without a new log entry, usage changes only by expiry. */
const MEASUREMENT_AGE_MS_MAX = 1000;

const measurementByMachine = new WeakMap<object, { applied: number; time: number; usage: GroupResourceUsage }>();

/** Measures a replica once for all its metrics and the node's status. */
export function usageOf({ machine, applied, time, suspended, raft }: Replica): GroupResourceUsage {
  const last = measurementByMachine.get(machine);
  if (last?.applied === applied && time - last.time < MEASUREMENT_AGE_MS_MAX) return last.usage;
  // The cluster time of an idle follower stands still, so only the leader reports data that expires.
  const usage = machine.resourceUsage(raft.isLeader ? time : Number.POSITIVE_INFINITY);
  // A suspended replica can be loading rows.
  if (!suspended) measurementByMachine.set(machine, { applied, time, usage });
  return usage;
}

export function findConnectionWarnings(node: string, slots: ConnectionSlots): LimitWarning[] {
  const { used, clients_max, highestUserCount, userConnections_max } = slots;
  const remedy = `close unused clients, or ${slots.remedy}`;
  return [
    { metric: 'client_connections', subject: 'client connections', held: used, limit: clients_max },
    {
      metric: 'user_connections',
      subject: 'connections of one user',
      held: highestUserCount,
      limit: userConnections_max,
    },
  ].flatMap((level) => (level.held / level.limit >= WARNING_SHARE ? { ...level, group: '', node, remedy } : []));
}

/** Covers the Raft groups that the node leads, so that the cluster reports each limit once. */
export function findLimitWarnings(groups: Groups): LimitWarning[] {
  const led = [...groups.replicas()].filter((replica) => replica.raft.isLeader && !replica.suspended);
  const nearLimits = led.flatMap(warningsOf).sort((a, b) => b.held / b.limit - a.held / a.limit);
  // Neither kind of warning must hide the other.
  const drops = led.flatMap(earlyDropWarningsOf).slice(0, Math.max(WARNINGS_MAX / 2, WARNINGS_MAX - nearLimits.length));
  return [...nearLimits.slice(0, WARNINGS_MAX - drops.length), ...drops];
}

function warningsOf(replica: Replica): LimitWarning[] {
  const usage = usageOf(replica);
  const warnings = blockedQueueWarningsOf(replica);
  for (const [metric, [subject, remedy]] of Object.entries(LIMIT_REMEDIES)) {
    const total = usage[metric as ResourceName];
    if (total === undefined) continue;
    for (const level of total.queues ?? [total])
      if (level.held / level.limit >= WARNING_SHARE)
        warnings.push({ metric, group: replica.raft.id, subject, ...level, remedy: remedy + hintFor(metric, replica) });
  }
  return warnings;
}

/** Reports the queues whose next job is too large for their consumers. */
function blockedQueueWarningsOf({ machine, time, raft }: Replica): LimitWarning[] {
  const lifecycle = machine.service(ShardQueueService)?.lifecycle;
  if (lifecycle === undefined) return [];
  return lifecycle.chunks.refused.list(time).flatMap(([queue, id]) => {
    const location = lifecycle.locate(queue, id);
    const held = location && stateNameAt(location) === 'ready' ? lifecycle.chunks.bodyBytesOf(queue, id) : 0;
    if (held === 0) return [];
    return {
      metric: 'queue_chunk_bytes',
      group: raft.id,
      queue,
      subject: 'job size for clients before 0.8.0',
      held,
      limit: Math.min(held, lifecycle.limits.body_bytes_max),
      remedy: `job ${id} blocks the queue; upgrade the client library of the workers, or cancel that job`,
    };
  });
}

/** Reports the queues that lose completed jobs before the end of a retention that the user has set. */
function earlyDropWarningsOf(replica: Replica): LimitWarning[] {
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

/** No listing shows which queue has the per-job data of a shard. */
function hintFor(metric: string, { machine }: Replica): string {
  if (metric !== 'queue_job_data_bytes') return '';
  return `, starting with queue ${machine.service(ShardQueueService)?.lifecycle.jobTables.findLargestQueue()}`;
}

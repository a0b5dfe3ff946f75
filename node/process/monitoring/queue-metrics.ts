/** Queue metrics. Message gauges cover the shards that this node leads, and counters all shards that it replicates. */

import { SETTINGS } from '../../../protocol/config/settings.js';
import { EARLY_DROP_METRIC } from '../../../protocol/schema/services/queues/queue-metrics.js';
import { MESSAGE_STATES } from '../../../protocol/schema/services/queues/queue-model.js';
import type { Groups } from '../../replication/groups/groups.js';
import type { MessageQueue } from '../../services/messages/message-queue.js';
import type { MessageStore } from '../../services/messages/message-store.js';
import { FAILURE_CAUSES, HISTORY_KINDS } from '../../services/queues/core/counts.js';
import { STATE_MASKS } from '../../services/queues/core/state-names.js';
import type { NodeOptions } from '../config/node-options.js';
import { findLimitWarnings } from './limit-usage.js';
import type { MetricsRegistry } from './metrics.js';
import { QueueSelection } from './queue-selection.js';

export function addQueueMetrics(metrics: MetricsRegistry, groups: Groups): void {
  const counts = groups.serviceCounts.queues;
  for (const state of MESSAGE_STATES)
    metrics.add('queue_states', { state }, () => {
      let messages = 0;
      for (const [store] of ledShards(groups)) messages += store.countInStates(STATE_MASKS[state]);
      return messages;
    });
  metrics.add('queue_oldest_seconds', {}, () => {
    let age = 0;
    for (const [store, time] of ledShards(groups)) age = Math.max(age, store.readyAge(time));
    return age / 1000;
  });
  metrics.addHistogram('queue_wait_seconds', {}, counts.latencies.waitTimes);
  metrics.addHistogram('queue_process_seconds', {}, counts.latencies.processingTimes);
  metrics.add('queue_produced_total', {}, () => counts.produced);
  metrics.add('queue_duplicates_total', {}, () => counts.duplicates);
  metrics.add('queue_deliveries_total', {}, () => counts.deliveries);
  metrics.add('queue_redeliveries_total', {}, () => counts.redeliveries);
  metrics.add('queue_acknowledged_total', {}, () => counts.acknowledged);
  for (const cause of FAILURE_CAUSES) metrics.add('queue_failures_total', { cause }, () => counts.failures[cause]);
  metrics.add('queue_dead_total', {}, () => counts.deadLettered);
  metrics.add('queue_log_lines_dropped_total', {}, () => counts.droppedLogLines);
  metrics.add('queue_completed_dropped_total', {}, () => counts.droppedCompletedJobs);
  metrics.add('queue_redriven_total', {}, () => counts.redriven);
  metrics.add('queue_expired_total', {}, () => counts.expired);
  for (const kind of HISTORY_KINDS)
    metrics.add('disk_history_dropped_total', { kind }, () => counts.droppedHistory[kind]);
  metrics.add('queue_stale_receipts_total', {}, () => counts.staleReceipts);
}

/** Only a shard's leader reports per-queue metrics, so that a sum over all nodes counts each queue once. */
export function addPerQueueMetrics(
  metrics: MetricsRegistry,
  groups: Groups,
  options: NodeOptions,
  now: () => number,
): void {
  const selection = new QueueSelection(options.queue_metrics ?? SETTINGS.queue_metrics.default);
  const traits = { isPrivate: options.public_queue_metrics !== true, isPerQueue: true };
  const select = () => {
    const times = new Map(ledShards(groups));
    return { times, ...selection.update(new Set(times.keys()), now()) };
  };
  const perQueue =
    <L>(labels: L, read: (queue: MessageQueue, time: number) => number) =>
    () => {
      const { queues, times } = select();
      return queues.map(({ name, shard }) => {
        const queue = shard.find(name);
        return [{ queue: name, ...labels }, queue === undefined ? 0 : read(queue, times.get(shard) ?? 0)] as const;
      });
    };
  for (const state of MESSAGE_STATES.filter((state) => state !== 'dead'))
    metrics.addDynamic(
      'queue_depth',
      perQueue({ state }, (queue) => queue.countInStates(STATE_MASKS[state])),
      traits,
    );
  metrics.addDynamic(
    'queue_oldest_message_seconds',
    perQueue({}, (queue, time) => queue.readyAge(time) / 1000),
    traits,
  );
  metrics.addDynamic(
    'queue_dead_letters',
    perQueue({}, (queue) => queue.countInStates(STATE_MASKS.dead)),
    traits,
  );
  metrics.addDynamic(
    'queue_usage_ratio',
    () =>
      findLimitWarnings(groups).flatMap(({ queue, metric, held, limit }) =>
        queue === undefined || metric === EARLY_DROP_METRIC ? [] : [[{ queue, of: metric }, held / limit] as const],
      ),
    traits,
  );
  metrics.add('queues_omitted', {}, () => select().omitted);
}

/** Yields the message store and cluster time of each shard that this node leads. */
function* ledShards(groups: Groups): IterableIterator<readonly [MessageStore, number]> {
  for (const { raft, suspended, time } of groups.shards()) {
    const [messages] = groups.messageStoresOf(raft.id);
    if (raft.isLeader && !suspended && messages !== undefined) yield [messages, time];
  }
}

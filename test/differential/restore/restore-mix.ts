/** Builds random queues through the native API and BullMQ, restores them, and compares each copy with its original. */

import { expect } from 'chai';
import { keyPrefixOf } from '../../../node/engine/tables/checkpoint-view.js';
import type { QueueExporter } from '../../../node/services/queues/restore/queue-exporter.js';
import type { MachineLimits } from '../../../node/state-machine/create-machines.js';
import { QUEUE_DEFAULTS, SETTING_ENTRIES } from '../../../protocol/schema/services/queues/queue-settings.js';
import { BullMQClients } from '../bullmq-mix.js';
import { chunkRequests } from '../chunks/chunk-mix.js';
import { JobMix, QUEUES } from '../job-mix.js';
import { RandomChoices } from '../random-choices.js';
import { ReplicaPair } from '../replica-pair.js';
import { checkLiveMerge, checkLiveRestore, checkMergedJobs } from './live-repair.js';
import { describeQueue, drain, listAllIds } from './queue-views.js';
import { repeatWithKills, restoreQueues } from './repair-commands.js';
import { createExporter, ShardDriver, wallOf } from './shard-driver.js';

const SNAPSHOT_ROUNDS = [15, 30, 45];
/** The target's timeline must reach back to the times at which the jobs finished. */
const TARGET_AGE_MS = 1_000_000_000;

export interface Snapshot {
  readonly pair: ReplicaPair;
  readonly sessionIdBound: number;
}

/** Returns states of one shard from a run of the job mix. A quarter of the seeds stay under older rules. */
export function buildRandomQueues(seed: number): Snapshot[] {
  const mix = new JobMix(seed);
  const { pair, workload } = mix.shared;
  if (seed % 5 === 1) chunkRequests(mix.shared, new Set());
  const bullmq = seed % 3 === 2 ? undefined : new BullMQClients(mix.shared);
  const snapshots: Snapshot[] = [];
  let round = 0;
  mix.run((queue) => {
    bullmq?.runRound(queue);
    if (SNAPSHOT_ROUNDS.includes(++round))
      snapshots.push({ pair: pair.copy(), sessionIdBound: workload.clients.sessionIdBound });
  });
  return snapshots;
}

/** Ends the deliveries, quarantines and rate windows, after which a copy must behave exactly like the original. */
export function settle({ pair, sessionIdBound }: Snapshot): ShardDriver {
  const shard = new ShardDriver(pair.copy(), sessionIdBound);
  shard.setClock(shard.wall);
  shard.endDiskPressure();
  shard.endSessions();
  for (const queue of QUEUES) {
    const limits = (['rate', 'group_rate', 'partition_rate', 'keep_ms'] as const).map((name) => [name, 0] as const);
    const keeps = shard.queues.lifecycle.events.retentionOf(queue) > 0 ? [['keep_completed_ms', 60_000] as const] : [];
    shard.send('queue.configure', [[...limits, ...keeps, ['lifecycle_events', false]]], queue);
  }
  shard.pass();
  for (const queue of QUEUES)
    for (const [id] of shard.send('queue.peek', ['taken', 9, 0, 1000], queue))
      shard.send('queue.nack', [id, shard.deliveryNumberOf(queue, id), 0, true], queue);
  // A removed job holds its message group until its delivery times out.
  while (shard.queues.lifecycle.groupHolds.size > 0)
    shard.pass(shard.queues.lifecycle.groupHolds.deadline() - shard.pair.time);
  shard.pass();
  // A blocked job stays stored after it has expired, until its turn comes.
  for (const queue of QUEUES)
    for (const id of listAllIds(shard, queue))
      if (shard.send('queue.get', [id], queue)?.[8].some(([name, ms]) => name === 'expires_in_ms' && ms === 0))
        shard.send('queue.discard', [id], queue);
  // An imported job that has reached its maximum age stays until the jobs that were listed before it have too.
  const { retention } = shard.queues.lifecycle;
  const date = shard.pair.machine.timeline.dateAt(shard.pair.time);
  for (const queue of QUEUES)
    for (const id of listAllIds(shard, queue)) {
      const job = retention.lists.get(queue, id);
      if (job !== undefined && retention.expiryOf(queue, job) <= date) shard.send('queue.clean', [['id', id]], queue);
    }
  shard.pass();
  const quarantines = keyPrefixOf('queues.returned');
  return new ShardDriver(
    shard.pair.copy((key) => !key.subarray(0, quarantines.length).equals(quarantines)),
    sessionIdBound + 2,
  );
}

function restoreWithKills(exporter: QueueExporter, shard: ShardDriver, random: RandomChoices): Promise<number> {
  return repeatWithKills(
    (beforeRequest) => restoreQueues(exporter, shard, { beforeRequest }),
    () => 4 + random.below(16),
    () => {
      shard.endSessions();
      shard.pair.checkInvariants();
      for (const queue of QUEUES) describeQueue(shard, queue);
      shard.pair.restartRebuiltReplica(random.chance(0.5));
    },
  );
}

function createEmptyTarget(wall: number, random: RandomChoices): ShardDriver {
  const shard = new ShardDriver(new ReplicaPair('s0', { work_rows_max: random.pick([3, 20, 500]) }));
  shard.pair.time = TARGET_AGE_MS;
  shard.setClock(wall);
  return shard;
}

/** Deletes the queues, but leaves the deletions that later entries complete. */
function createEmptiedTarget(original: ShardDriver, sessionIdBound: number, random: RandomChoices): ShardDriver {
  const shard = new ShardDriver(original.pair.copy(undefined, { work_rows_max: random.pick([3, 20]) }), sessionIdBound);
  for (const queue of [...QUEUES, ...QUEUES]) shard.deleteQueue(queue);
  const defaults = SETTING_ENTRIES.map(([name]) => [name, QUEUE_DEFAULTS[name]] as const);
  for (const queue of QUEUES) shard.send('queue.configure', [defaults], queue);
  for (const queue of QUEUES) shard.send('queue.configure', [[['paused', false]]], queue);
  return shard;
}

/** Returns the kinds of records that were restored, and of the events that have occurred during the repairs. */
export async function runRestoreMix(seed: number): Promise<ReadonlySet<string>> {
  const random = new RandomChoices(seed);
  const observed = new Set<string>();
  for (const snapshot of buildRandomQueues(seed)) {
    await checkUnsettledCopy(snapshot, random);
    const original = settle(snapshot);
    const copyOriginal = (limits: MachineLimits) =>
      new ShardDriver(original.pair.copy(undefined, limits), snapshot.sessionIdBound + 4);
    for (const check of [checkLiveRestore, checkLiveMerge])
      for (const kind of await check(copyOriginal({ work_rows_max: random.pick([3, 20, 500]) }), random))
        observed.add(kind);
    if ((await checkMergedJobs(copyOriginal({}))) > 0) observed.add('merged');
    const exporter = createExporter(original.pair.copy());
    const copy = random.chance(0.3)
      ? createEmptiedTarget(original, snapshot.sessionIdBound + 4, random)
      : createEmptyTarget(original.wall, random);
    if ((await restoreWithKills(exporter, copy, random)) > 0) observed.add('killed');
    copy.pass();
    for (const queue of QUEUES) {
      expect(describeQueue(copy, queue), `queue ${queue}`).to.deep.equal(describeQueue(original, queue));
      for (const [kind, , record] of [...exporter.steps(queue, 'jobs'), ...exporter.steps(queue, 'links')])
        observed.add(kind === 'record' ? record[0] : kind);
    }
    expect(drain(copy, QUEUES), 'the deliveries').to.deep.equal(drain(original, QUEUES));
    copy.pair.restartRebuiltReplica(true);
    copy.pair.compare();
    copy.pair.compareDigests();
  }
  return observed;
}

/** A backup has deliveries, unfinished work and possibly older rules. No job that has not expired may be lost. */
async function checkUnsettledCopy({ pair }: Snapshot, random: RandomChoices): Promise<void> {
  const exporter = createExporter(pair);
  const copy = createEmptyTarget(wallOf(pair), random);
  const end = copy.send.bind(copy);
  const idsByQueue = new Map<string, number[]>();
  copy.send = (operation, argument, queue) => {
    if (operation === 'queue.restore_end' && !idsByQueue.has(queue)) idsByQueue.set(queue, listAllIds(copy, queue));
    return end(operation, argument, queue);
  };
  await restoreQueues(exporter, copy);
  for (const [queue, ids] of idsByQueue) {
    const { jobs, expired_jobs } = exporter.outline(queue);
    expect(ids.length, `the jobs of queue ${queue}`).to.be.within(jobs, jobs + expired_jobs);
  }
  copy.pair.checkInvariants();
  drain(copy, QUEUES);
}

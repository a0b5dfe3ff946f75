/** Tests that every node metric increases when its event occurs, using scenarios in a small simulated cluster. */
import { expect } from 'chai';
import { encodePressureEntry } from '../../../../../node/engine/log-entries.js';
import { RULES_V6 } from '../../../../../node/engine/rules.js';
import { toProposal } from '../../../../../node/replication/replicas/replica.js';
import { hashToString } from '../../../../../node/services/files/rows.js';
import { QUEUE_LIMITS } from '../../../../../node/services/queues/core/limits.js';
import { AMPLE_BUFFER_LIMITS } from '../../../../../protocol/config/buffer-limits.js';
import { encode } from '../../../../../protocol/encoding/codec.js';
import { METRIC_PREFIX, METRICS, type MetricName } from '../../../../../protocol/schema/metrics.js';
import { OPERATIONS } from '../../../../../protocol/schema/operations.js';
import { CACHE_SESSION_TTL_MS, TAKE_MODE } from '../../../../../protocol/schema/services/cache.js';
import type { SimulationOptions } from '../../../../simulation/cluster/nodes.js';
import { FileClient, sha256 } from '../../../../simulation/scenarios/files/file-client.js';
import {
  EnqueueLoad,
  expectFailure,
  makeLeader,
  RawClient,
  STEP_TIMEOUT_MS,
  waitForLeader,
} from '../../../../simulation/scenarios/scenario-helpers.js';
import { SoftwareFaults } from '../../../../simulation/scenarios/storage/software-faults.js';
import { MetricsWatchingCluster } from '../../../../support/node/metrics-watching-cluster.js';
import { LOGIN_METRICS, PROCESS_METRICS } from '../../../../support/node/process-metrics.js';
import { alterLastByte } from '../../../../support/storage/stored-rows.js';

const SEED = 1;

/** For each metric kind, the name suffix of the series whose value the tests expect to increase. */
const SUFFIX_BY_METRIC_KIND: Partial<Record<string, string>> = { histogram: '_count', summary: '_count' };

/** Options for a log with small segments that is compacted early. */
const SMALL_LOG_OPTIONS: SimulationOptions = {
  segment_bytes: 64 << 10,
  budgets: { memory_budget: 1 << 20, log_budget: 256 << 10 },
};

interface MetricScenario {
  readonly options?: SimulationOptions;
  /** Runs the scenario. Except in the first scenario, the cluster is already up and n1 leads both Raft groups. */
  readonly run: (cluster: MetricsWatchingCluster) => Promise<unknown>;
  readonly increasedMetrics: readonly MetricName[];
}

const METRIC_SCENARIOS: Record<string, MetricScenario> = {
  'three nodes are bootstrapped': {
    run: async (cluster) => {
      cluster.start(...cluster.ids);
      await waitForLeader(cluster, 'c');
      await waitForLeader(cluster, 's0');
      await cluster.advance(500);
    },
    increasedMetrics: [
      'up',
      'uptime_seconds',
      'turn_seconds',
      'term',
      'leads',
      'voters_to_spare',
      'has_leader',
      'voters',
      'version_info',
      'elections_started_total',
      'elections_won_total',
      'leader_changes_total',
      'entries_applied_total',
      'commit_index',
      'applied_index',
      'durable_index',
      'last_index',
      'first_index',
      'log_runs',
      'uncommitted_bytes',
      'messages_held',
      'appends_in_flight',
      'log_cache_bytes',
      'disk_append_seconds',
      'disk_sync_seconds',
      'disk_batch_bytes',
      'disk_log_bytes',
      'disk_space',
      'disk_available_bytes',
      'disk_reserve_bytes',
      'evictable_budget_keys',
      'evictable_budget_bytes',
      'member_up',
      'member_received_bytes_total',
      'member_received_frames_total',
      'member_sent_bytes_total',
      'member_sent_frames_total',
      'member_outgoing_bytes',
      'connections_silent',
    ],
  },
  'a disk hangs': {
    run: async (cluster) => {
      cluster.disk('n3').faults.slow({ operation: 'sync', ms: 60_000 });
      await cluster.advance(15_000);
    },
    increasedMetrics: ['disk_oldest_sync_seconds', 'disk_stalled'],
  },
  'a client enqueues, dequeues and queries the size': {
    run: async (cluster) => {
      const client = await cluster.result(cluster.client('a'));
      const queue = client.queue();
      await cluster.result(Promise.all([queue.enqueue('x'), queue.enqueue('y'), queue.dequeue(), queue.size()]));
      // Caches' keepalives may have been waiting at the start. Send more reads than that, so that the gauge of waiting
      // reads rises.
      await cluster.result(Promise.all(Array.from({ length: 4 }, () => queue.size())));
      const waiting = [queue.dequeue(), queue.dequeue({ wait_ms: 100 })];
      await cluster.result(Promise.all(waiting));
    },
    increasedMetrics: [
      'slowest_seconds',
      'commands_total',
      'command_seconds',
      'reads_total',
      'read_seconds',
      'client_requests',
      'commands_waiting',
      'reads_waiting',
      'reads_unconfirmed',
      'proposal_entries',
      'proposed_bytes_total',
      'sessions',
      'lanes',
      'lane_bytes',
      'queue_messages',
      'queues',
      'queue_bytes',
      'queue_waiters',
      'client_connections',
      'client_connections_total',
      'client_received_bytes_total',
      'client_received_frames_total',
      'client_sent_bytes_total',
      'client_sent_frames_total',
      'client_outgoing_bytes',
    ],
  },
  'workers complete, fail, time out and reject jobs, and one worker dies': {
    run: async (cluster) => {
      const client = await cluster.result(cluster.client('a'));
      const produce = (dedup: string, expire_ms = 0) =>
        cluster.result(client.command('queue.produce', [[[encode(1), 0, 4, dedup, expire_ms]], 0]));
      const consume = (from = client, visibility_ms = 0) =>
        cluster.result(from.command('queue.consume', [1, 0, visibility_ms, false]));
      const ack = (id: number, delivery: number) => cluster.result(client.command('queue.ack', [[[id, delivery]], []]));
      await produce('once');
      await produce('once');
      await consume();
      await cluster.result(client.command('queue.nack', [1, 1, 0, false]));
      await consume(client, 50);
      await cluster.advance(200);
      await consume();
      await ack(1, 2);
      await cluster.result(client.command('queue.reject', [1, 3, '']));
      await cluster.result(client.command('queue.redrive_page', [0, null]));
      await consume(await cluster.result(cluster.client('b', { ttl_ms: 1000 })));
      cluster.killClient('b');
      await cluster.advance(3000);
      await consume();
      await ack(1, 5);
      await produce('', 50);
      await cluster.result(client.command('queue.pause', ['tenant', 60_000]));
      await cluster.advance(200);
      await cluster.result(client.flow({ queue: 'flow', body: 1, children: [{ queue: 'flow', body: 2 }] }));
      for (const child of await cluster.result(client.queue('flow').consume()))
        await cluster.result(child.ack({ result: 3 }));
      await cluster.result(client.command('queue.upload', ['0'.repeat(32), 1, 0, Buffer.of(1), 0]));
      const tenants = client.queue('tenants');
      await cluster.result(
        tenants.settings({ partition_rate: 1, partition_rate_period_ms: 60_000, keep_completed: 1 }),
      );
      await cluster.result(tenants.produce(1, { partition: 'a' }));
      for (const job of await cluster.result(tenants.consume())) await cluster.result(job.ack());
    },
    increasedMetrics: [
      'queue_chunk_bytes',
      'queue_completed_bytes',
      'queue_completed_jobs',
      'queue_dedup_ids',
      'queue_flow_children',
      'queue_flow_result_bytes',
      'queue_job_data_bytes',
      'queue_throttled_groups',
      'queue_throttled_partitions',
      'queue_states',
      'queue_oldest_seconds',
      'queue_depth',
      'queue_oldest_message_seconds',
      'queue_dead_letters',
      'queue_produced_total',
      'queue_duplicates_total',
      'queue_deliveries_total',
      'queue_redeliveries_total',
      'queue_acknowledged_total',
      'queue_failures_total',
      'queue_dead_total',
      'queue_redriven_total',
      'queue_expired_total',
      'queue_stale_receipts_total',
      'queue_wait_seconds',
      'queue_process_seconds',
    ],
  },
  'clients store data that counts towards limits': {
    options: { limits: { queue: { ...QUEUE_LIMITS, dedup_bytes_max: 1000, job_data_bytes_max: 100 } } },
    run: async (cluster) => {
      const client = await cluster.result(cluster.client('a'));
      const queue = client.queue();
      await cluster.result(queue.settings({ max_messages: 3, max_bytes: 10, keep_ms: 60_000 }));
      await cluster.result(queue.produce(1, { dedup: 'once' }));
      await cluster.result(queue.produce(2, { group: 'tenant' }));
      await cluster.result(queue.produce(3, { dedup: 'recurring', every_ms: 60_000 }));
      await cluster.result(queue.schedule('hourly', 4, { every_ms: 3_600_000 }));
      await cluster.result(queue.consume({ n: 2 }));
      await cluster.result(
        client.command('queue.update', [
          ['id', 1],
          ['log', ['x'.repeat(40), 'y'.repeat(40)]],
        ]),
      );
      await cluster.result(client.command('queue.reject', [1, 1, 'failed']));
      await cluster.result(queue.cancel(2));
      await cluster.result(queue.produce(5));
      for (const job of await cluster.result(queue.consume())) await cluster.result(job.ack());
      await cluster.result(client.cache().watchPrefix('a').ready);
      await cluster.result(client.cache().set('a1', 1));
      await cluster.result(client.files.put('notes', Buffer.from('x'), { contentType: 'text/plain' }));
    },
    increasedMetrics: [
      'queue_fullest_messages',
      'queue_fullest_bytes',
      'queue_fullest_stored_messages',
      'queue_fullest_stored_bytes',
      'queue_fullest_dedup_bytes',
      'queue_stored_messages',
      'queue_stored_bytes',
      'queues_configured',
      'queue_recurring_dedup_ids',
      'queue_schedules',
      'queue_group_holds',
      'queue_events',
      'queue_event_bytes',
      'queue_job_time_rows',
      'queue_errors',
      'queue_error_stacks',
      'cache_watch_changes',
      'cache_watch_prefix_lengths',
      'file_descriptions',
      'file_description_bytes',
      'file_paths',
      'queue_usage_ratio',
      'queue_log_lines_dropped_total',
      'queue_completed_dropped_total',
    ],
  },
  'there are more queues than the limit for per-queue metrics': {
    run: async (cluster) => {
      const client = await cluster.result(cluster.client('a'));
      await cluster.result(Promise.all(Array.from({ length: 101 }, (_, i) => client.queue(`q${i}`).enqueue('x'))));
    },
    increasedMetrics: ['queues_omitted'],
  },
  'a client cannot reach the leader': {
    run: async (cluster) => {
      const [leader = ''] = cluster.leaders('s0');
      cluster.network.block('far', leader);
      const client = await cluster.result(cluster.client('far'));
      await cluster.result(client.queue().enqueue('x', { timeout_ms: 20_000 }));
    },
    increasedMetrics: ['client_connections_led'],
  },
  'a command has a stale fencing token': {
    run: async (cluster) => {
      const client = await cluster.result(cluster.client('a'));
      await cluster.result(client.queue().enqueue('x', { fence: 'deploy:9' }));
      const stale = client.queue().enqueue('y', { fence: 'deploy:5' });
      await cluster.result(stale.catch(() => {}));
    },
    increasedMetrics: ['fence_marks', 'fenced_total'],
  },
  'clients contend for locks, with timeouts, a deadlock, a revocation and a crash': {
    run: async (cluster) => {
      const a = await cluster.result(cluster.client('a'));
      const b = await cluster.result(cluster.client('b', { ttl_ms: 1000 }));
      const [contextA, contextB] = [a.lockContext(), b.lockContext()];
      const ignore = () => {};
      await cluster.result(Promise.all([contextA.acquire('p'), contextB.acquire(['q', 'r'])]));
      await cluster.result(contextA.acquire('r', { wait_ms: 0 }).catch(ignore));
      await cluster.result(contextA.acquire('r', { wait_ms: 100 }).catch(ignore));
      await cluster.result(Promise.all([contextA.acquire('q').catch(ignore), contextB.acquire('p').catch(ignore)]));
      await cluster.result(a.lock('short').acquire({ hold_ms: 50 }));
      await cluster.advance(200);
      await cluster.result(b.command('lock.revoke', ['p', 0]));
      await cluster.result(a.command('lease.acquire', ['leased', 'id', 99, 3, 60_000, 0, '']));
      await cluster.result(a.command('sem.set', ['pool', 1]));
      await cluster.result(a.semaphore('pool').acquire());
      await cluster.result(a.semaphore('pool').acquire(1, { wait_ms: 100 }).catch(ignore));
      cluster.killClient('b');
      await cluster.advance(3000);
    },
    increasedMetrics: [
      'locks',
      'lock_holds',
      'lock_session_holds',
      'lock_user_leases',
      'lock_held',
      'lock_waiters',
      'lock_news',
      'lock_acquires_total',
      'lock_wait_seconds',
      'lock_hold_seconds',
      'lock_deadlocks_total',
      'lock_timeouts_total',
      'lock_revoked_total',
      'lock_held_too_long_total',
      'lock_holders_lost_total',
      'lock_contended_seconds',
      'lock_contended_requests',
      'semaphores',
      'semaphore_holders',
      'semaphore_waiters',
    ],
  },
  'a client loads a missing key': {
    run: async (cluster) => {
      const client = await cluster.result(cluster.client('a'));
      await expectFailure(
        cluster,
        client.cache().getOrSet('k', () => new Promise(() => {}), { timeout_ms: 1000 }),
      );
    },
    increasedMetrics: ['cache_loads'],
  },
  'one of two evictable keys is evicted': {
    run: async (cluster) => {
      const client = await cluster.result(cluster.client('a'));
      for (const key of ['{page}1', '{page}2'])
        await cluster.result(client.cache().set(key, 1, { evictable: true, durability: 'quorum' }));
      await cluster.result(client.command('line.evict', [1, []], { key: 'page' }));
    },
    increasedMetrics: ['evictable_keys', 'evictable_bytes', 'evicted_keys_total'],
  },
  'a client watches an ephemeral key, and a transaction waits for a cached key': {
    run: async (cluster) => {
      const client = await cluster.result(cluster.client('a'));
      await cluster.result(client.cache().set('here', 1, { ephemeral: true }));
      await cluster.result(client.cache().watch('here').ready);
      const owner = await cluster.result(cluster.client('owner', { ttl_ms: CACHE_SESSION_TTL_MS }));
      await cluster.result(owner.command('line.take', [TAKE_MODE.X, 0], { key: 'held' }));
      await expectFailure(cluster, client.transaction({ delete: ['held'] }, { timeout_ms: 500 }));
    },
    increasedMetrics: ['cache_watches', 'cache_ephemeral_keys', 'transaction_waiting_bytes'],
  },
  'caches read, write, recall and evict cache lines, and an owner dies with its backup replica': {
    run: async (cluster) => {
      const client = await cluster.result(cluster.client('a'));
      await cluster.until(() => client.members.every(({ connected }) => connected), STEP_TIMEOUT_MS);
      const cache = client.cache<string>({ durability: 'memory' });
      const set = (value: string, node: string) => cluster.result(cache.set('city', value, { node }));
      const get = (node: string) => cluster.result(cache.get('city', { node }));
      await set('first', 'n2');
      await get('n2');
      await get('n3');
      await set('second', 'n2');
      await cluster.result(client.admin('evict', { key: 'city' }, { node: 'n2' }));
      // Wait until n2 has chosen its backup replica and has recorded that choice in a flush to the shard.
      await cluster.advance(3000);
      for (const value of ['third', 'fourth']) await set(value, 'n2');
      const [[, , , backup] = []] = cluster.node('n2').cache.host.controller.list('city');
      const killed = cluster.ids.filter((id) => id === 'n2' || cluster.node(id).cache.host.session.id === backup);
      for (const id of killed) cluster.kill(id);
      // Restart n2 first: its cache line stays orphaned until n2's backup replica is also known to be gone.
      cluster.start('n2');
      await cluster.until(() => cluster.increasedMetrics.has(`${METRIC_PREFIX}cache_orphans`), STEP_TIMEOUT_MS);
      cluster.start(...killed.filter((id) => id !== 'n2'));
      await get(cluster.ids.find((id) => !killed.includes(id)) ?? '');
    },
    increasedMetrics: [
      'cache_hits_total',
      'cache_misses_total',
      'cache_writes_total',
      'cache_invalidations_total',
      'cache_write_backs_total',
      'cache_evictions_total',
      'cache_transitions_total',
      'cache_lines',
      'cache_keys',
      'cache_holds',
      'cache_orphans',
      'cache_waiting_bytes',
      'cache_waited_for',
      'cache_recalls_total',
      'cache_losses_total',
      'cache_last_loss_time_seconds',
    ],
  },
  'a file is written while a node is down, a chunk is corrupted or collected, and all copies are lost': {
    options: { files: { keep_ms: 1000 } },
    run: async (cluster) => {
      const client = await FileClient.connect(cluster);
      const data = Buffer.from('bytes');
      cluster.kill('n3');
      await client.put('x', data, 'n1');
      cluster.start('n3');
      await cluster.until(
        () => cluster.increasedMetrics.has(`${METRIC_PREFIX}file_chunks_fetched_total`),
        STEP_TIMEOUT_MS,
      );
      const { file, offset } = cluster.node('n1').files.store.locate(hashToString(sha256(data))) ?? {
        file: '',
        offset: 0,
      };
      cluster.disk('n1').flipBit(`/n1/files/${file}`, 8 * offset);
      await client.admin('n1', 'verify', {});
      await client.put('purged', Buffer.from('of no file'), 'n1');
      const { files } = await cluster.result(cluster.client('purger'));
      await cluster.result(files.remove('purged', { purge: true }));
      await cluster.until(
        () => cluster.increasedMetrics.has(`${METRIC_PREFIX}file_chunks_removed_total`),
        STEP_TIMEOUT_MS,
      );
      for (const id of cluster.ids) {
        cluster.kill(id);
        cluster.disk(id).erase(`/${id}/files`);
      }
      cluster.start(...cluster.ids);
      await cluster.until(() => cluster.increasedMetrics.has(`${METRIC_PREFIX}files_lost`), STEP_TIMEOUT_MS);
    },
    increasedMetrics: [
      'files',
      'file_chunks',
      'file_chunk_bytes',
      'file_versions_missing',
      'file_missing_bytes',
      'files_lost',
      'file_chunks_fetched_total',
      'file_fetched_bytes_total',
      'file_chunks_damaged_total',
      'file_chunks_removed_total',
      'file_erasure_pending_seconds',
    ],
  },
  "a session's first command reaches a shard leader that does not know the session yet": {
    run: async (cluster) => {
      await makeLeader(cluster, 'n2', 's0');
      const client = await cluster.result(cluster.client('a'));
      cluster.network.block('n1', 'n2');
      const enqueued = client.queue().enqueue('x');
      await cluster.until(() => cluster.increasedMetrics.has(`${METRIC_PREFIX}commands_parked`), STEP_TIMEOUT_MS);
      cluster.network.heal();
      await cluster.result(enqueued);
    },
    increasedMetrics: ['commands_parked', 'commands_parked_bytes'],
  },
  'a client stops sending keepalives': {
    run: async (cluster) => {
      const client = await cluster.result(cluster.client('a', { ttl_ms: 1000 }));
      await cluster.result(client.queue().enqueue('x'));
      await cluster.advance(2000);
      cluster.killClient('a');
      await cluster.advance(2000);
    },
    increasedMetrics: ['keepalives_total', 'sessions_expired_total'],
  },
  'the leader is partitioned and loses its links': {
    run: async (cluster) => {
      const old = 'n1';
      cluster.isolate(old);
      await waitForLeader(cluster, 's0', old);
      await cluster.until(() => !cluster.leaders('s0').includes(old), STEP_TIMEOUT_MS);
      cluster.kill('n2');
      await cluster.advance(100);
    },
    increasedMetrics: ['leaderships_lost_total', 'member_links_lost_total'],
  },
  'a drained member becomes distant': {
    run: async (cluster) => {
      const client = await cluster.result(cluster.client('a'));
      await cluster.result(client.command('member.drain', ['n3', true]));
      cluster.network.delayPackets('n3', () => 100);
      await cluster.until(() => cluster.map?.avoidanceOf('n3')?.slow != null, 2 * STEP_TIMEOUT_MS);
      await cluster.advance(500);
    },
    increasedMetrics: ['member_drained', 'member_slow', 'member_round_trip_seconds', 'member_round_trip_tail_seconds'],
  },
  'a command arrives during a leadership transfer': {
    run: async (cluster) => {
      const client = await cluster.result(cluster.client('a'));
      const load = new EnqueueLoad(cluster, client, { depth: 32, pause_ms: 0 });
      await load.waitForAcks(20);
      for (const id of ['n2', 'n3', 'n1', 'n2']) {
        await makeLeader(cluster, id, 's0');
        await load.waitForAcks(20);
      }
      await load.stop();
    },
    increasedMetrics: ['proposals_refused_total'],
  },
  'a client sends a request for an unknown Raft group': {
    run: async (cluster) => {
      const connection = await new RawClient(cluster, 'n1').waitUntilConnected();
      const { number } = OPERATIONS['queue.size'];
      const body = Buffer.from([0x90]);
      const read = { kind: 'read', correlation: 1, deadline_ms: 1000, group: 's9', name: '', fence: '' } as const;
      await connection.request({ ...read, operation: number, body });
    },
    increasedMetrics: ['requests_refused_total'],
  },
  'a client listens to job events': {
    run: async (cluster) => {
      const jobs = (await cluster.result(cluster.client('a'))).queue('jobs');
      await cluster.result(jobs.settings({ keep_ms: 1000 }));
      await cluster.result(jobs.listen(() => {}));
    },
    increasedMetrics: ['subscriptions'],
  },
  'a node joins': {
    run: async (cluster) => {
      cluster.join('n4');
      await cluster.until(() => cluster.increasedMetrics.has(`${METRIC_PREFIX}file_copies_to_spare`), STEP_TIMEOUT_MS);
    },
    increasedMetrics: ['members', 'member_names', 'file_copies_to_spare'],
  },
  'an entry of a newer version is committed': {
    run: async (cluster) => {
      const leader = cluster.replica('n1', 's0');
      leader?.propose(toProposal(Buffer.from([255, 1])), null);
      await cluster.until(() => cluster.convergedIndex('s0') === leader?.raft.log.last, STEP_TIMEOUT_MS);
    },
    increasedMetrics: ['entries_ignored_total'],
  },
  'a member needs a snapshot because the log was compacted while it was down': {
    options: SMALL_LOG_OPTIONS,
    run: async (cluster) => {
      cluster.kill('n3');
      await overflowLog(cluster);
      cluster.start('n3');
      await cluster.until(() => cluster.increasedMetrics.has(`${METRIC_PREFIX}snapshots_sent_total`), STEP_TIMEOUT_MS);
    },
    increasedMetrics: [
      'checkpoint_seconds',
      'checkpoint_bytes',
      'checkpoint_index',
      'dirty_bytes',
      'base_bytes',
      'message_memory_bytes',
      'message_bodies_bytes',
      'message_index_bytes',
      'snapshots_sending',
      'snapshot_chunks',
      'snapshots_sent_total',
      'snapshot_sent_bytes_total',
      'snapshots_receiving',
      'snapshots_installed_total',
      'snapshot_received_bytes_total',
    ],
  },
  'leadership changes during a snapshot transfer': {
    options: SMALL_LOG_OPTIONS,
    run: async (cluster) => {
      cluster.kill('n3');
      await overflowLog(cluster);
      let sentGroup = '';
      cluster.onSnapshot((from, to, group) => {
        sentGroup = group;
        cluster.network.block(from, to);
        cluster.network.block(to, from);
      });
      cluster.start('n3');
      await cluster.until(() => sentGroup !== '', STEP_TIMEOUT_MS);
      await makeLeader(cluster, 'n2', sentGroup);
      await cluster.until(
        () => cluster.increasedMetrics.has(`${METRIC_PREFIX}snapshots_declined_total`),
        STEP_TIMEOUT_MS,
      );
    },
    increasedMetrics: ['snapshots_unsent_total', 'snapshots_declined_total'],
  },
  'a checkpoint is due and the disk is full': {
    // Large segments preallocate enough space for the log, so the checkpoint is the first write to hit the full disk.
    options: { ...SMALL_LOG_OPTIONS, segment_bytes: 1 << 20 },
    run: async (cluster) => {
      cluster.disk('n3').faults.setFreeSpace(0);
      await overflowLog(cluster);
      await cluster.until(() => cluster.increasedMetrics.has(`${METRIC_PREFIX}base_full`), STEP_TIMEOUT_MS);
    },
    increasedMetrics: ['base_full', 'client_request_bytes', 'request_bytes'],
  },
  'a client adds a large job slowly': {
    options: { buffers: { ...AMPLE_BUFFER_LIMITS, request_bytes_max: 1 << 20 } },
    run: async (cluster) => {
      const client = await cluster.result(cluster.client('a'));
      cluster.network.throttle('a', 'n1', 200);
      await cluster.result(client.queue().enqueue(Buffer.alloc(400_000)));
    },
    increasedMetrics: ['slow_request_bytes'],
  },
  'a client reads a large job slowly': {
    run: async (cluster) => {
      const queue = (await cluster.result(cluster.client('a'))).queue();
      await cluster.result(queue.produce(Buffer.alloc(100_000)));
      cluster.network.throttle('n1', 'a', 200);
      await cluster.result(queue.dequeue());
    },
    increasedMetrics: ['outgoing_bytes'],
  },
  'a leader drops job history': {
    run: async (cluster) => {
      const queue = (await cluster.result(cluster.client('a'))).queue();
      await cluster.result(queue.settings({ keep_completed: 1 }));
      await cluster.result(queue.enqueue(1));
      await cluster.result(queue.dequeue());
      await cluster.advance(500);
      const entry = encodePressureEntry({ jobs_max: null, dropTarget: 1 });
      cluster.replica('n1', 's0')?.propose(toProposal(entry, RULES_V6), null);
      await cluster.advance(500);
    },
    increasedMetrics: ['disk_history_dropped_total'],
  },
  'a disk is nearly full': {
    run: async (cluster) => {
      const { faults } = cluster.disk('n3');
      faults.total_bytes = 2 ** 32;
      faults.setFreeSpace(600 << 20);
      await cluster.advance(11_000);
    },
    increasedMetrics: ['disk_refusing'],
  },
  'a node has lost its log': {
    run: async (cluster) => {
      cluster.kill('n3');
      cluster.machine('n3').recordCorruption();
      cluster.machine('n3').erase('/n3/log');
      cluster.start('n3');
      await cluster.until(
        () => cluster.isUp('n3') && cluster.replica('n3', 's0')?.raft.isRepairing === false,
        STEP_TIMEOUT_MS,
      );
    },
    increasedMetrics: ['repairing', 'damage_found_total'],
  },
  'an operation throws on one replica': {
    options: { injectsBugs: true },
    run: async (cluster) => {
      const faults = new SoftwareFaults(cluster, await cluster.result(cluster.client('a')));
      faults.makeOperationThrow('queue.produce', 'n3');
      await cluster.result(faults.client.queue().produce('x'));
      await faults.waitUntilStopped('s0', 'n3');
    },
    increasedMetrics: ['replica_stopped'],
  },
  'a read throws': {
    options: { injectsBugs: true },
    run: async (cluster) => {
      const faults = new SoftwareFaults(cluster, await cluster.result(cluster.client('a')));
      faults.makeOperationThrow('queue.size', ...cluster.ids);
      await expectFailure(cluster, faults.client.queue().size());
    },
    increasedMetrics: ['internal_errors_total'],
  },
  'a client reports a lost wait': {
    run: async (cluster) => {
      cluster.allowsWaitRepairs = true;
      (await new RawClient(cluster, 'n1').waitUntilConnected()).send({ kind: 'waits_lost' });
      await cluster.advance(100);
    },
    increasedMetrics: ['wait_repairs_total'],
  },
  'a row of one replica is altered': {
    options: { injectsBugs: true },
    run: async (cluster) => {
      const faults = new SoftwareFaults(cluster, await cluster.result(cluster.client('a')));
      await cluster.result(faults.client.queue().enqueue(20));
      await faults.compareReplicas('s0');
      await faults.restartWithAlteredRow(['n3'], 's0', 'messages', alterLastByte);
      await faults.compareReplicas('s0');
      await faults.waitUntilStopped('s0', 'n3');
      await faults.waitUntilStopped('s0');
    },
    increasedMetrics: ['replica_comparisons_total', 'replicas_differ', 'replica_rebuilds_total'],
  },
  'a client sends more than the log can take': {
    options: { raft: { uncommitted_bytes_max: 20_000 } },
    run: async (cluster) => {
      const queue = (await cluster.result(cluster.client('a'))).queue();
      await cluster.result(Promise.all([1, 2, 3].map(() => queue.enqueue(Buffer.alloc(70_000)))));
    },
    increasedMetrics: ['commands_delayed_total'],
  },
  'a client records a complete backup': {
    run: async (cluster) => {
      const client = await cluster.result(cluster.client('a'));
      await cluster.result(client.command('backup.done', [Math.floor(cluster.wallTime)]));
    },
    increasedMetrics: ['last_backup_time_seconds'],
  },
  'a user is created': {
    run: async (cluster) => {
      const client = await cluster.result(cluster.client('a'));
      await cluster.result(client.command('user.set', ['ann', [['operate', '', '']], 0, null, 0]));
    },
    increasedMetrics: ['users'],
  },
  'a node restarts and replays its log': {
    run: async (cluster) => {
      cluster.kill('n3');
      cluster.start('n3');
      await cluster.until(() => (cluster.replica('n3', 's0')?.applied ?? 0) > 0, STEP_TIMEOUT_MS);
    },
    increasedMetrics: ['disk_runs_read_total'],
  },
};

/** Enqueues enough data to trigger log compaction. */
async function overflowLog(cluster: MetricsWatchingCluster): Promise<void> {
  const client = await cluster.result(cluster.client('a'));
  const body = 'x'.repeat(8000);
  for (let i = 0; i < 10; i++)
    await cluster.result(Promise.all(Array.from({ length: 10 }, () => client.queue().enqueue(body))));
  // Let the checkpoints finish, after which the log is compacted.
  await cluster.advance(500);
}

describe('node metrics', () => {
  it('covers every metric in a scenario here, in the process metric tests or in the login tests', () => {
    const tested = [
      ...Object.values(METRIC_SCENARIOS).flatMap(({ increasedMetrics }) => increasedMetrics),
      ...PROCESS_METRICS,
      ...LOGIN_METRICS,
    ];
    expect([...tested].sort()).to.deep.equal(Object.keys(METRICS).sort());
  });

  Object.entries(METRIC_SCENARIOS).forEach(([scenario, { run, increasedMetrics, options }], position) => {
    describe(`metrics that increase when ${scenario}`, () => {
      let increasedSeries: ReadonlySet<string>;

      before(async () => {
        const cluster = new MetricsWatchingCluster(SEED, { disk_ms: position > 0 ? 0.2 : 40, ...options });
        if (position > 0) {
          cluster.start(...cluster.ids);
          await makeLeader(cluster, 'n1', 'c', 's0');
          // A node's own read would raise the baseline of the read gauges.
          const hasReads = (id: string) => cluster.replica(id, 's0')?.raft.queueDepths().pendingReads;
          await cluster.until(() => !cluster.ids.some(hasReads), STEP_TIMEOUT_MS);
        }
        cluster.watchMetrics(increasedMetrics);
        await run(cluster);
        increasedSeries = cluster.increasedMetrics;
      });

      for (const name of increasedMetrics)
        it(name, () => {
          expect([...increasedSeries]).to.include(
            `${METRIC_PREFIX}${name}${SUFFIX_BY_METRIC_KIND[METRICS[name].kind] ?? ''}`,
          );
        });
    });
  });

  it('adds series for a member that joins, and removes them when it leaves', async () => {
    const cluster = new MetricsWatchingCluster(SEED);
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c', 's0');
    const memberUpRows = () =>
      cluster
        .node('n1')
        .metrics.rows('concord_member_up')
        .map(([, { peer }, up]) => `${peer} ${up}`);
    expect(memberUpRows()).to.have.members(['n2 1', 'n3 1']);
    cluster.join('n4');
    await cluster.until(() => memberUpRows().includes('n4 1'), STEP_TIMEOUT_MS);
    const client = await cluster.result(cluster.client('a'));
    await cluster.result(client.command('member.leave', ['n4']));
    await cluster.until(() => memberUpRows().length === 2, STEP_TIMEOUT_MS);
    expect(memberUpRows()).to.have.members(['n2 1', 'n3 1']);
  });
});

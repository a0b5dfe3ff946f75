/** Tests that each limit on stored data has a usage figure, and that a nearly reached limit is announced. */
import { readFileSync } from 'node:fs';
import { expect } from 'chai';
import { LIMIT_REMEDIES } from '../../../../../node/process/monitoring/limit-remedies.js';
import { formatPrometheus } from '../../../../../node/process/monitoring/prometheus-format.js';
import { FullestQueues } from '../../../../../node/services/queues/core/fullest-queues.js';
import { createCoordinationMachine, createShardMachine } from '../../../../../node/state-machine/create-machines.js';
import { LIMITS } from '../../../../../protocol/limits.js';
import type { NodeState } from '../../../../../protocol/schema/node-state.js';
import { toLimitValues } from '../../../../../protocol/schema/services/service.js';
import { mergeDeclarations } from '../../../../../protocol/schema/services/services.js';
import { describeProblems } from '../../../../../tui/health/problems.js';
import { ALERTS_PATH } from '../../../../kubernetes/chart-files.js';
import { SimulatedCluster } from '../../../../simulation/cluster/cluster.js';
import { makeLeader } from '../../../../simulation/scenarios/scenario-helpers.js';
import { createKeyedShard } from '../../../../support/services/keyed-shard.js';

/** A figure is named like its limit, without `_max` and optionally with `queue_` or `cache_`, unless it is listed here. */
const FIGURE_BY_LIMIT: Readonly<Record<string, string>> = {
  queue_messages_max: 'queue_fullest_messages',
  queue_bytes_max: 'queue_fullest_bytes',
  dedup_bytes_max: 'queue_fullest_dedup_bytes',
  dedup_ids_max: 'queue_recurring_dedup_ids',
  reasons_max: 'queue_errors',
  stacks_max: 'queue_error_stacks',
  job_events_max: 'queue_events',
  job_events_bytes_max: 'queue_event_bytes',
  job_chunk_bytes_max: 'queue_chunk_bytes',
  session_holds_max: 'lock_session_holds',
  user_leases_max: 'lock_user_leases',
  described_max: 'file_descriptions',
  description_bytes_max: 'file_description_bytes',
  paths_max: 'file_paths',
};

/** The declared limits that need no figure, without `_max`, by reason. */
const UNMEASURED_LIMITS = {
  'one request or response': `session_rows messages_per_command moves_per_command batch_commands batch_queues
    batch_bytes batch_error_bytes diagnosed_jobs job_attributes locks_per_request lock_rows lock_sessions
    lines_per_command watch_rows transaction_keys files_per_list hashes_per_message missing corrections user_rows
    bullmq_jobs_per_command transaction_snapshot_bytes checked_keys spared_keys inspected_keys restore_records
    batch_writes`,
  'the range of one value': `job_key_bytes visibility_ms max_deliver reason_length stack_length job_value_bytes rate
    bullmq_text_length pause_ms job_log_line_length note_length host_length
    value_bytes key_version file_bytes small_file_bytes chunk_bytes path_bytes
    content_type_length staged_ms user_ttl_ms bullmq_reserved_id lease_id_length lease_ms_min load_ms
    chunked_value_bytes value_lease_ms event_value_ms`,
  'the contents of one job, flow, hold, key, watch, file or user': `job_headers job_header_bytes flow_jobs flow_depth
    parent_result_bytes job_state_bytes job_state_entries job_log_lines job_log_bytes reentrancy writers sharers
    watch_prefix_depth prefix_changes versions moved_versions metadata metadata_length rights secrets`,
  'requests and responses in flight': `session_bytes session_news queue_waiters lock_queue lease_waits key_waiters
    taking_bytes`,
  'history under the rules of release 0.3.0': 'completed_body_bytes completed_bodies_bytes',
};

describe('the declared limits', () => {
  const measureAll = () =>
    new Map(
      Object.entries({
        ...createCoordinationMachine().machine.resourceUsage(),
        ...createShardMachine('s0').resourceUsage(),
      }),
    );

  it('have a usage figure with the declared value, or a reason to have none', () => {
    const { members_max, member_names_max } = LIMITS;
    const declared = { members_max, member_names_max, ...toLimitValues(mergeDeclarations('limits')) };
    const usage = measureAll();
    const unmeasured = Object.entries(declared).flatMap(([limit, value]) => {
      const name = limit.replace(/_max$/, '');
      const figures = [FIGURE_BY_LIMIT[limit] ?? name, `queue_${name}`, `cache_${name}`];
      return figures.some((figure) => usage.get(figure)?.limit === value) ? [] : [name];
    });
    expect(unmeasured).to.have.members(Object.values(UNMEASURED_LIMITS).flatMap((names) => names.split(/\s+/)));
  });

  it('have a remedy in `health` exactly if they raise the alert', () => {
    const [, excluded = ''] = /__name__!~"concord_\(([a-z_|]+)\)/.exec(readFileSync(ALERTS_PATH, 'utf8')) ?? [];
    const alerting = [...measureAll().keys()].filter((name) => !excluded.split('|').includes(name));
    // A cluster with the maximum number of members is healthy.
    expect(alerting).to.have.members([...Object.keys(LIMIT_REMEDIES), 'members']);
  });
});

describe('the usage of the fullest queue', () => {
  it('follows failures and changed settings', () => {
    const shard = createKeyedShard({ max_messages: 2 });
    const usage = () => shard.replica.machine.resourceUsage();
    shard.add();
    const receipt = shard.take();
    expect(usage().queue_fullest_messages).to.include({ held: 1, limit: 2 });
    shard.send('queue.reject', [...receipt, '']);
    expect(usage().queue_fullest_messages?.queues).to.deep.equal([]);
    expect(usage().queue_fullest_stored_messages).to.include({ held: 1, limit: 4 });
    shard.configure({ max_messages: 1000 });
    expect(usage().queue_fullest_stored_messages?.queues).to.deep.equal([]);
  });

  it('excludes deduplication IDs that have expired but are still stored', () => {
    const { add, replica } = createKeyedShard({ dedup_window_ms: 1000 }, { dedup_bytes_max: 200 });
    add({ dedup: 'a' });
    replica.advance(500);
    add({ dedup: 'b' });
    const heldAfter = (ms: number) => replica.machine.resourceUsage(replica.time + ms).queue_fullest_dedup_bytes?.held;
    expect([0, 500, 1000].map(heldAfter)).to.deep.equal([122, 61, 0]);
  });

  it('is found among 80,000 changed queues by visiting a bounded number of them', () => {
    let visits = 0;
    const fullest = new FullestQueues(['jobs'], (queue) => {
      visits++;
      return { jobs: { held: queue === 'q7' ? 900 : 1, limit: 1000 } };
    });
    for (let i = 0; i < 80_000; i++) fullest.invalidate(`q${i}`);
    visits = 0;
    expect(fullest.list('jobs')).to.deep.equal([{ queue: 'q7', held: 900, limit: 1000 }]);
    expect(visits).to.be.below(1100);
  });

  it('reaches `health` and the metrics from 80 %, until the limit is raised', async () => {
    const cluster = new SimulatedCluster(1);
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c', 's0');
    const client = await cluster.result(cluster.client('a'));
    const problems = async () => {
      const state = (await cluster.result(client.admin('status', null, { node: 'n1' }))).value as NodeState;
      const members = [{ id: 'n1', address: '', condition: 'up', reason: '', state }];
      return describeProblems({ cluster: '', groups: [], members });
    };
    const queue = client.queue('payroll');
    await cluster.result(queue.settings({ max_messages: 5 }));
    await cluster.result(queue.produceMany([1, 2, 3]));
    expect(await problems()).to.deep.equal([]);
    await cluster.result(queue.produce(4));
    expect(await problems()).to.deep.equal([
      'queue payroll is at 80% of its limit of unfinished jobs (4 of 5): add workers or `purge` jobs, or raise the limit with `queue payroll set max-messages=<n>`',
    ]);
    const { metrics } = cluster.node('n1');
    expect(metrics.rows('usage_ratio')).to.deep.equal([
      ['concord_queue_usage_ratio', { queue: 'payroll', of: 'queue_fullest_messages' }, 0.8],
    ]);
    expect([...formatPrometheus(metrics.series)].join(''))
      .to.contain('concord_queue_fullest_messages{group="s0"} 4')
      .and.not.contain('payroll');
    await cluster.result(queue.settings({ max_messages: 6 }));
    expect(await problems()).to.deep.equal([]);
  });
});

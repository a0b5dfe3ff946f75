import { expect } from 'chai';
import { RULES_V4 } from '../../../../node/engine/rules.js';
import { Tables } from '../../../../node/engine/tables/tables.js';
import { NEWEST_ENTRY_VERSION } from '../../../../node/raft/entry-batch.js';
import { createShardMachine } from '../../../../node/state-machine/create-machines.js';
import type { GroupMachine } from '../../../../node/state-machine/group-machine.js';
import { responseOf, TestReplica } from '../../../support/services/test-replica.js';

function createShard(shards: number, version = NEWEST_ENTRY_VERSION) {
  const tables = new Tables();
  const machine = createShardMachine('s0', tables, {}, undefined, undefined, undefined, shards);
  const replica = new TestReplica(machine, version);
  return { tables, machine, replica };
}

function limitsOf(machine: GroupMachine): Record<string, number> {
  return Object.fromEntries(Object.entries(machine.resourceUsage()).map(([name, { limit }]) => [name, limit]));
}

const SCALED_RESOURCES = [
  'queues',
  'queue_messages',
  'queue_bytes',
  'queue_waiters',
  'queue_dedup_ids',
  'queue_throttled_groups',
  'queue_throttled_partitions',
  'queue_job_data_bytes',
  'queue_chunk_bytes',
  'queue_flow_children',
  'queue_flow_result_bytes',
  'queue_completed_jobs',
  'queue_completed_bytes',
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
  'cache_keys',
  'cache_ephemeral_keys',
  'cache_watches',
];

describe('limits that scale with the number of shards', () => {
  for (const [shards, factor] of [
    [1, 32],
    [4, 8],
    [7, 5],
    [32, 1],
    [64, 1],
  ] as const)
    it(`multiplies the capacity of one of ${shards} shards by ${factor}, after the switch from rules 4`, () => {
      const expected = limitsOf(createShard(32).machine);
      const { machine, replica } = createShard(shards, RULES_V4);
      replica.advance(0);
      expect(limitsOf(machine)).to.deep.equal(expected);
      replica.switchRules();
      for (const name of SCALED_RESOURCES) expected[name] = (expected[name] ?? 0) * factor;
      expect(limitsOf(machine)).to.deep.equal(expected);
    });

  it('has the scaled limits after loading a checkpoint', () => {
    const [original, copy] = [createShard(4), createShard(4)];
    original.replica.advance(0);
    for (const [key, value] of original.tables.rows()) copy.tables.loadRow(key, value);
    expect(limitsOf(copy.machine)).to.include({ cache_keys: 2_000_000, queues: 80_000 });
  });

  it('enforces and reports the scaled limit of queues after the switch from rules 4, and lists all of the queues', () => {
    const { replica } = createShard(16, RULES_V4);
    const names: string[] = [];
    let lane = 0;
    const addQueuesUntilRejected = () => {
      for (;;) {
        const name = `q${++lane}`;
        const { outcome } = replica.run(1, lane, 'queue.produce', [[[Buffer.of(1), 0, 4, '', 0]], 0], {
          name,
          confirmed: lane - 1,
        });
        if (responseOf(outcome) === 'QUEUE_LIMIT') return JSON.stringify(outcome);
        expect(names.push(name)).to.be.at.most(20_000);
      }
    };
    expect(addQueuesUntilRejected()).to.include('(10000 per shard)');
    replica.switchRules();
    expect(addQueuesUntilRejected()).to.include('(20000 per shard)');
    const listed: string[] = [];
    for (let page = 0; page < 20; page++)
      for (const [name] of replica.query('queue.list', ['', listed.at(-1) ?? '', 1000]) as [string][])
        listed.push(name);
    expect(listed).to.have.length(20_000).and.deep.equal(names.sort());
  });
});

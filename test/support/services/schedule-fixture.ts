/** A shard together with a leader that plans its cron schedules, on clocks that the test controls. */

import { decodeEntry, encodeTimestampEntry } from '../../../node/engine/log-entries.js';
import { RULES_V4 } from '../../../node/engine/rules.js';
import { NEWEST_ENTRY_VERSION } from '../../../node/raft/entry-batch.js';
import { CronPlanner } from '../../../node/replication/leader/cron-planner.js';
import { planRun } from '../../../node/replication/leader/next-run.js';
import type { Replica } from '../../../node/replication/replicas/replica.js';
import { findCronProblem } from '../../../node/requests/cron-check.js';
import { ShardQueueService } from '../../../node/services/queues/queues.js';
import { encode } from '../../../protocol/encoding/codec.js';
import type { ArgumentOf, ResultOf } from '../../../protocol/schema/operations.js';
import { SCHEDULE } from '../../../protocol/schema/services/queues/queue-fields.js';
import { patch, stub } from '../stub.js';
import { createQueueShard, PRODUCER } from './queue-shard-fixture.js';
import { encodePlanEntry } from './released-entries.js';

export const MIDNIGHT_MS = Date.parse('2027-01-05T00:00:00Z');

/** Creates a shard and its leader, with the wall clock at `start` ms after `MIDNIGHT_MS`. */
export function createShardWithLeader(start: number, version = NEWEST_ENTRY_VERSION) {
  const { replica, ask } = createQueueShard({}, version, MIDNIGHT_MS + start);
  const { machine } = replica;
  const proposals: Buffer[] = [];
  const problems: string[] = [];
  const leader = stub<Replica>({
    raft: stub({ isEstablishedLeader: true, term: 1, id: 's0' }),
    get applied() {
      return replica.index;
    },
    wall: MIDNIGHT_MS + start,
    time: 0,
    stopped: null,
    suspended: false,
    machine,
    propose: ({ kind, payload }: { kind: number; payload: Buffer }) =>
      proposals.push(Buffer.concat([Buffer.of(kind), payload])),
  });
  const planner = new CronPlanner(leader, ({ problem }) => problems.push(problem));
  const apply = (entry: Buffer) => replica.apply(entry);
  /** Runs the leader until no schedule is due and every schedule has its next run time. */
  const settle = () => {
    for (let iteration = 0; iteration < 30; iteration++) {
      planner.onIterationEnd(replica.time + iteration);
      for (const entry of proposals.splice(0)) apply(entry);
      if (machine.deadline(replica.time, leader.wall) <= replica.time) apply(encodeTimestampEntry(leader.wall, false));
    }
  };
  const planAsRelease020 = () => {
    for (const schedule of [...(machine.service(ShardQueueService)?.schedules.unplannedCrons() ?? [])]) {
      const { queue, name, timingIndex } = schedule;
      apply(encodePlanEntry(leader.wall, [[queue, name, timingIndex, planRun(schedule, leader.wall).next]]));
    }
  };
  const advanceClocks = (cluster_ms: number, wall: number, isSet: boolean) => {
    replica.time += cluster_ms;
    patch(leader, { wall: leader.wall + wall });
    apply(encodeTimestampEntry(leader.wall, isSet));
    settle();
  };
  const argumentOf = (
    when: string | number,
    timezone = '',
    skipMissed = false,
    name = 's',
  ): ArgumentOf<'schedule.set'>[0] =>
    typeof when === 'string'
      ? [name, encode(0), 4, when, timezone, 0, skipMissed]
      : [name, encode(0), 4, '', '', when, skipMissed];
  const store = (...args: Parameters<typeof argumentOf>) =>
    replica.version < RULES_V4
      ? ask(PRODUCER, 'queue.schedule', argumentOf(...args))
      : ask(PRODUCER, 'schedule.set', [argumentOf(...args), false, 0, 0]);
  const listed = () => (replica.query('schedule.list', ['', 1], 'jobs') as ResultOf<'schedule.list'>)[0];
  return {
    replica,
    ask,
    apply,
    settle,
    problems,
    /** Lets the leader propose one entry, and returns the names of the schedules in it. */
    planOnce() {
      planner.onIterationEnd(replica.time);
      const entry = decodeEntry(proposals.pop() ?? Buffer.of());
      return entry?.kind === 'wallPlan' ? entry.plans.map(([, name]) => name) : [];
    },
    store,
    set(...args: Parameters<typeof argumentOf>) {
      store(...args);
      if (replica.version < RULES_V4) planAsRelease020();
      settle();
    },
    check: (...args: Parameters<typeof argumentOf>) =>
      findCronProblem(leader, 'jobs', SCHEDULE.toFields(argumentOf(...args))),
    pass: (ms: number) => advanceClocks(ms, ms, false),
    /** Sets the clocks forward, or back if `ms` is negative. */
    jump: (ms: number) => advanceClocks(0, ms, true),
    elect(newVersion = replica.version) {
      replica.version = newVersion;
      patch(leader.raft, { term: leader.raft.term + 1 });
      advanceClocks(0, 0, false);
    },
    jobs: () => replica.query('queue.size', [], 'jobs'),
    next: () => listed()?.[7],
    problem: () => listed()?.[8],
  };
}

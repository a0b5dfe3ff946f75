/**
 * Checks that timers fire in an idle cluster. Each kind of timer is tested alone, because the log entry for one would
 * also fire the others. The only client is paused during the test, and the check reads the leader's state machine
 * directly.
 */
import type { Cluster } from '../../../../protocol/client/types.js';
import { decode, encode } from '../../../../protocol/encoding/codec.js';
import {
  type ArgumentOf,
  OPERATIONS,
  type OperationName,
  type ResultOf,
} from '../../../../protocol/schema/operations.js';
import { routeQueue } from '../../../../protocol/schema/routing.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { leaderOf } from '../../scenarios/scenario-helpers.js';
import { InvariantViolation } from '../invariant-violation.js';
import { TIMER_EARLY_MS_MAX } from '../wall-time-checker.js';

const CLIENT_NAME = 'idler';
/** Session TTL of the paused client, in ms. Long enough to outlast all checks without a keepalive. */
const SESSION_TTL_MS = 300_000;
/** The delay, TTL or period of the timers under test, in ms. */
const TIMER_DURATION_MS = 3000;
/**
 * Maximum lateness of a timer, in ms. Allows for slow disks, and for the Raft group's wall-clock time running 20 % slow
 * until the nodes' clocks catch up with it.
 */
const TIMER_LATENESS_MS_MAX = 2500;
const POLL_INTERVAL_MS = 100;

/** Describes how to start and observe one kind of timer. */
interface TimerProbe {
  /** Describes the timer. Also used as the name of its queue or key. */
  readonly label: string;
  /** For each firing of the timer, the time at which it is due, in ms after `arm` was called. */
  readonly due_ms: readonly number[];
  /** How much earlier than `due_ms` a firing can be due, ms. Default: 0. */
  readonly earlyTolerance_ms?: number;
  /** True if the timer cannot fire while the nodes' wall clocks disagree. */
  readonly needsWallTime?: true;
  arm(client: Cluster, name: string): Promise<unknown>;
  /** Returns how often the timer has fired. `armed` is the value that `arm` resolved to. */
  countFirings(read: StateReader, armed: unknown): number;
  disarm?(client: Cluster, name: string): Promise<unknown>;
}

type StateReader = <N extends OperationName>(operation: N, argument: ArgumentOf<N>) => ResultOf<N>;

const countReadyJobs = (read: StateReader) => read('queue.size', []);
const unschedule = (client: Cluster, name: string) => client.queue(name).unschedule('s');

const TIMER_PROBES: readonly TimerProbe[] = [
  {
    label: 'delayed job',
    due_ms: [TIMER_DURATION_MS],
    arm: (client, name) => client.queue(name).produce(0, { delay_ms: TIMER_DURATION_MS }),
    countFirings: countReadyJobs,
  },
  {
    label: 'expiring job',
    due_ms: [TIMER_DURATION_MS],
    arm: (client, name) => client.queue(name).produce(0, { expire_ms: TIMER_DURATION_MS }),
    countFirings: (read) => 1 - countReadyJobs(read),
  },
  {
    label: 'expiring key',
    due_ms: [TIMER_DURATION_MS],
    arm: (client, name) => client.cache().set(name, 0, { expire_ms: TIMER_DURATION_MS, durability: 'quorum' }),
    countFirings: (read) => Number(read('line.find', []) === null),
  },
  {
    label: 'expiring job event',
    due_ms: [TIMER_DURATION_MS],
    async arm(client, name) {
      const queue = client.queue(name);
      await queue.settings({ keep_ms: TIMER_DURATION_MS });
      await queue.produce(0);
      const [message] = await queue.consume();
      await message?.ack({ result: 0 });
      return message?.id;
    },
    countFirings: (read, id) => Number(read('queue.recall', [Number(id)]) === null),
  },
  {
    label: 'interval schedule',
    due_ms: [TIMER_DURATION_MS, 2 * TIMER_DURATION_MS],
    arm: (client, name) => client.queue(name).schedule('s', 0, { every_ms: TIMER_DURATION_MS }),
    countFirings: countReadyJobs,
    disarm: unschedule,
  },
  {
    // The probe waits for seven cron runs, so that losing every second run would exceed `TIMER_LATENESS_MS_MAX`.
    label: 'cron schedule',
    due_ms: [1000, 2000, 3000, 4000, 5000, 6000, 7000],
    earlyTolerance_ms: 1000,
    needsWallTime: true,
    arm: (client, name) => client.queue(name).schedule('s', 0, { cron: '* * * * * *' }),
    countFirings: countReadyJobs,
    disarm: unschedule,
  },
  {
    label: 'rate-limited waiter',
    due_ms: [0, 900, 1900, 2900],
    async arm(client, name) {
      const queue = client.queue(name);
      await queue.settings({ rate: 1 });
      await queue.produceMany([1, 2, 3, 4]);
      for (let i = 0; i < 4; i++) queue.consume({ wait_ms: 30_000 }).catch(() => {});
      // A client's commands run in order, so the consumers are waiting once this command has returned.
      await queue.resume();
    },
    countFirings: (read) => 4 - countReadyJobs(read),
  },
];

/**
 * Runs all timer probes. The cluster must be healthy and have no other running client.
 * @throws InvariantViolation
 */
export async function checkIdleTimers(cluster: SimulatedCluster): Promise<void> {
  const client = await cluster.result(cluster.client(CLIENT_NAME, { ttl_ms: SESSION_TTL_MS, timeout_ms: 30_000 }));
  for (const probe of TIMER_PROBES) {
    const { group } = routeQueue(probe.label, cluster.groups.length - 1);
    if (probe.needsWallTime && !cluster.hasAccurateClockQuorum(group)) continue;
    await runProbe(cluster, client, probe, group);
    await cluster.result(probe.disarm?.(client, probe.label) ?? Promise.resolve());
    cluster.count(`checked: ${probe.label} in an idle cluster`);
  }
  await cluster.result(client.close());
}

async function runProbe(cluster: SimulatedCluster, client: Cluster, probe: TimerProbe, group: string): Promise<void> {
  const { label, due_ms, earlyTolerance_ms = 0 } = probe;
  const { time } = cluster;
  const startedAt = time.now();
  const armed = await cluster.result(probe.arm(client, label));
  const armedAt = time.now();
  const commit = cluster.raftChecker.committed(group);
  cluster.processOf(CLIENT_NAME).pause();
  for (let fired = 0; fired < due_ms.length;) {
    await cluster.advance(POLL_INTERVAL_MS);
    const leader = leaderOf(cluster, group);
    const replica = leader === '' ? undefined : cluster.replica(leader, group);
    if (replica !== undefined && replica.applied >= commit) {
      const read: StateReader = (operation, argument) => {
        const outcome = replica.machine.read(OPERATIONS[operation].number, encode(argument), label);
        if (outcome.form !== 'result') throw new Error(`${operation} of "${label}" failed: ${JSON.stringify(outcome)}`);
        return decode(outcome.bytes) as never;
      };
      fired = probe.countFirings(read, armed);
    }
    const early_ms = startedAt + (due_ms[fired - 1] ?? 0) - earlyTolerance_ms - time.now();
    if (early_ms > TIMER_EARLY_MS_MAX)
      throw new InvariantViolation(`Idle cluster: firing ${fired} of the ${label} is ${early_ms.toFixed(0)} ms early`);
    if (time.now() > armedAt + (due_ms[fired] ?? Number.POSITIVE_INFINITY) + TIMER_LATENESS_MS_MAX)
      throw new InvariantViolation(
        `Idle cluster: firing ${fired + 1} of the ${label} is over ${TIMER_LATENESS_MS_MAX} ms late`,
      );
  }
  cluster.processOf(CLIENT_NAME).resume();
}

/**
 * Soak test `workers`: client processes produce and process jobs, and are killed at random, while one kind of fault is
 * injected repeatedly. At the end, all queues are drained and the clients' history is checked.
 */
import { existsSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../../protocol/client/index.js';
import { routeQueue } from '../../../protocol/schema/routing.js';
import { checkJobHistory, type JobCheckResult, type RedeliveryCause } from '../../simulation/checkers/job-checker.js';
import { JobJournal, type JobJournalLine } from '../../simulation/checkers/job-journal.js';
import { seededRandom } from '../../simulation/environment/time.js';
import { Dice } from '../../simulation/seeds/seed-config.js';
import { ALL_QUEUES, JOB_QUEUES, JobClient } from '../../simulation/workloads/job-client.js';
import { TestCluster } from '../../support/processes/cluster.js';
import { until } from '../../support/until.js';
import { type SoakFault, SoakFaultInjector } from '../fault-injector.js';
import { now, readJournal } from '../journal.js';
import { formatCount, formatSeconds } from '../measurements.js';
import { type ConfigOf, type CriterionResult, integer } from '../scenario.js';
import { SoakRandom } from '../soak-random.js';
import { WorkerProcesses } from '../worker-processes.js';
import { createJobEnvironment } from './job-environment.js';

export const JOB_SOAK_OPTIONS = {
  seconds: integer(60, 'duration for each kind of fault'),
  seed: integer(1, 'seed for the client operations and the faults'),
};
type JobSoakConfig = ConfigOf<typeof JOB_SOAK_OPTIONS>;

interface JobSoakResult extends JobCheckResult {
  readonly fault: JobFault;
  readonly faultCount: number;
  /** The number of worker processes that were killed. */
  readonly killedProcesses: number;
  readonly produced: number;
  readonly deliveries: number;
  readonly acknowledged: number;
  readonly longestAckGap_ms: number;
}

const SHARD_COUNT = 8;
const PROCESS_COUNT = 4;
const CLIENTS_PER_PROCESS = 2;
/** The TTL of the clients' sessions. */
const SESSION_TTL_MS = 2000;
/** The minimum and maximum duration of a fault, in ms. */
const FAULT_DURATION_MS = [1000, 4000] as const;
const FAULT_FREE_MS = [1000, 3000] as const;
/** The range for the interval between two kills of worker processes. */
const KILL_INTERVAL_MS = [3000, 8000] as const;
/** Timeout for draining the queues after the faults. It is long because failed jobs are retried with backoff. */
const DRAIN_TIMEOUT_MS = 120_000;
const CALL_TIMEOUT_MS = 10_000;
const POLL_INTERVAL_MS = 100;
const SESSION_POLL_INTERVAL_MS = 300;

/** The inputs for choosing a fault: a random source, the leader of a queue's shard, and all nodes. */
interface FaultChoiceInputs {
  readonly random: SoakRandom;
  readonly leader: string;
  readonly nodes: readonly string[];
}

/** For each kind of fault, a function that picks the next fault. Null means that a member is replaced instead. */
const FAULT_GENERATORS = {
  'leader killed': ({ leader }: FaultChoiceInputs): SoakFault => ({ kind: 'kill', nodes: [leader] }),
  'follower cut off': ({ random, leader, nodes }: FaultChoiceInputs): SoakFault => ({
    kind: 'cut',
    nodes: [random.pick(nodes.filter((id) => id !== leader))],
    way: 'both',
  }),
  halves: ({ random, nodes }: FaultChoiceInputs): SoakFault => {
    const half = nodes.toSorted(() => random.below(3) - 1).slice(0, Math.floor(nodes.length / 2));
    return { kind: 'cut', nodes: half, peers: nodes.filter((id) => !half.includes(id)), way: 'both' };
  },
  'one-way cut': ({ random, leader }: FaultChoiceInputs): SoakFault => ({
    kind: 'cut',
    nodes: [leader],
    way: random.pick(['in', 'out']),
  }),
  pause: ({ random, nodes }: FaultChoiceInputs): SoakFault => ({ kind: 'pause', nodes: [random.pick(nodes)] }),
  'power cut of all': ({ nodes }: FaultChoiceInputs): SoakFault => ({ kind: 'kill', nodes }),
  'join and leave': null,
} as const;
type JobFault = keyof typeof FAULT_GENERATORS;

export async function runJobSoak(config: JobSoakConfig, report: (line: string) => void): Promise<CriterionResult[]> {
  const results: CriterionResult[] = [];
  for (const fault of Object.keys(FAULT_GENERATORS) as JobFault[])
    results.push(evaluateJobSoak(await runWithFault(fault, config, report)));
  return results;
}

async function runWithFault(
  fault: JobFault,
  { seconds: duration_s, seed }: JobSoakConfig,
  report: (line: string) => void,
): Promise<JobSoakResult> {
  const flags = ['--faults', ...(fault === 'power cut of all' ? ['--faults-hold-writes'] : [])];
  const nodes = fault === 'halves' ? 5 : 3;
  const failures: string[] = [];
  await using cluster = await TestCluster.make({ election_ms: null, name: 'soak', nodes, shards: SHARD_COUNT, flags });
  await cluster.start();
  const control = await cluster.client({ clientId: 'control', timeout_ms: CALL_TIMEOUT_MS });
  await cluster.leader('c');
  // New nodes and worker processes also need the nodes that have joined, because all the first nodes can leave.
  const addresses = [...cluster.addresses];
  await using workers = new WorkerProcesses(
    { nodes: addresses, ttl_ms: SESSION_TTL_MS, locks: [], seed: seed * 1000 },
    cluster.directory,
    CLIENTS_PER_PROCESS,
    (failure) => failures.push(failure),
    'jobs/job-worker.js',
  );
  await workers.start(PROCESS_COUNT);
  const nemesis = new SoakFaultInjector(cluster, control, workers);
  const random = new SoakRandom(seed);
  const deadline = AbortSignal.timeout(duration_s * 1000);
  const sleepBetween = ([min, max]: readonly [number, number]) =>
    sleep(random.between(min, max), undefined, { signal: deadline }).catch(() => {});
  const killLoop = (async () => {
    for (await sleepBetween(KILL_INTERVAL_MS); !deadline.aborted; await sleepBetween(KILL_INTERVAL_MS))
      workers.replace(random.below(PROCESS_COUNT));
  })();
  const sessions = new SessionTracker(control);
  const pollLoop = sessions.pollUntil(deadline);
  let faultCount = 0;
  for (await sleepBetween(FAULT_FREE_MS); !deadline.aborted; await sleepBetween(FAULT_FREE_MS)) {
    faultCount++;
    const ids = [...cluster.nodes.keys()];
    const leader = control.leaderOf(routeQueue(random.pick(JOB_QUEUES), SHARD_COUNT).group) || random.pick(ids);
    const nextFault = FAULT_GENERATORS[fault];
    if (nextFault === null) report(await replaceMember(cluster, addresses, control, random));
    else {
      const injectedFault = nextFault({ random, leader, nodes: ids });
      report(`${fault}: ${injectedFault.kind} ${'nodes' in injectedFault ? injectedFault.nodes.join(' ') : ''}`);
      await nemesis.inject(injectedFault, random.between(...FAULT_DURATION_MS), deadline);
    }
  }
  await Promise.all([killLoop, pollLoop]);
  await workers.stop();
  const record = new JobJournal();
  const drainedAt = await drainQueues(control, record);
  // A process that was killed early has no journal.
  for (const path of workers.journals.filter((journal) => existsSync(journal)))
    for (const line of readJournal<JobJournalLine>(path)) record.add(line);
  const { history } = record;
  await sessions.poll(DRAIN_TIMEOUT_MS);
  const verdict = checkJobHistory({
    ...history,
    drainedAt,
    hasEnded: sessions.mayHaveEnded,
    wallTimeSince: () => 0,
  });
  const violations = [...failures, ...verdict.violations];
  if (violations.length > 0)
    report(`the full history is in ${saveFailureReport({ ...history, emptied: drainedAt }, nemesis, cluster)}`);
  const acks = history.actions
    .filter(({ kind, ending }) => kind === 'ack' && ending === 'ok')
    .map(({ respondedAt }) => respondedAt);
  acks.sort((a, b) => a - b);
  return {
    ...verdict,
    violations,
    fault,
    faultCount,
    killedProcesses: workers.journals.length - PROCESS_COUNT,
    produced: history.produces.filter(({ ending, duplicate }) => ending === 'ok' && duplicate !== true).length,
    deliveries: history.deliveries.length,
    acknowledged: acks.length,
    longestAckGap_ms: acks.reduce((gap, at, i) => Math.max(gap, at - (acks[i - 1] ?? at)), 0),
  };
}

/** Evaluates a run against the pass criteria. */
function evaluateJobSoak({
  violations,
  lost,
  unexpectedDeliveries,
  redeliveries: again,
  ...run
}: JobSoakResult): CriterionResult {
  const causes = Object.entries(again) as [RedeliveryCause, number][];
  const redeliveries = causes
    .filter(([, count]) => count > 0)
    .map(([cause, count]) => `${cause} ${formatCount(count)}`);
  const summary = `${formatCount(run.produced)} produced, ${formatCount(run.deliveries)} delivered, ${formatCount(run.acknowledged)} acknowledged; ${lost} lost, ${unexpectedDeliveries} unexpected; redelivered: ${redeliveries.join(', ')}; longest gap ${formatSeconds(run.longestAckGap_ms)}`;
  return {
    criterion: `${run.fault} (${run.faultCount} times), ${run.killedProcesses} worker processes killed: no lost job, no unexpected job, every redelivery explained`,
    observed: [summary, ...violations.slice(0, 5)].join('; '),
    passed: violations.length === 0,
  };
}

/** Writes the history, the injected faults and the node logs to a file for debugging. Returns the file's path. */
function saveFailureReport(facts: object, { faultLog }: SoakFaultInjector, cluster: TestCluster): string {
  const path = join(tmpdir(), `concord-soak-workers-${process.pid}.json`);
  writeFileSync(path, JSON.stringify({ ...facts, deeds: faultLog, nodes: cluster.tail().split('\n') }, null, 1));
  return path;
}

/** Adds a node to the cluster, then removes a random member and waits until it has left. */
async function replaceMember(
  cluster: TestCluster,
  addresses: string[],
  control: Cluster,
  random: SoakRandom,
): Promise<string> {
  const members = [...cluster.nodes.keys()];
  const id = `n${members.length + 1}`;
  await cluster.join(id, [], addresses);
  addresses.push(cluster.node(id).plan.listen);
  const leaver = random.pick(await listMembers(control));
  await control.command('member.leave', [leaver], { timeout_ms: DRAIN_TIMEOUT_MS });
  const hasLeft = async () => {
    await sleep(POLL_INTERVAL_MS);
    return !(await listMembers(control)).includes(leaver);
  };
  await until(`${leaver} has left`, hasLeft, () => cluster.tail(), DRAIN_TIMEOUT_MS);
  return `${id} joined and ${leaver} left`;
}

async function listMembers(control: Cluster): Promise<string[]> {
  const { value } = await control.read('member.list', [], { timeout_ms: DRAIN_TIMEOUT_MS });
  return value.filter(([, , , state]) => state === 'member').map(([id = '']) => id);
}

/** Consumes and acknowledges all remaining messages. Returns the time at which all queues were empty. */
async function drainQueues(control: Cluster, record: JobJournal): Promise<number> {
  const env = createJobEnvironment(new Dice(seededRandom(1)), (line) => record.add(line));
  const worker = new JobClient(control, env);
  for (const queue of ALL_QUEUES) {
    let remaining: unknown[] = [];
    const isEmpty = async () => {
      await worker.redrive(queue, CALL_TIMEOUT_MS);
      await worker.consumeAndAck(queue, CALL_TIMEOUT_MS);
      const options = { queue, timeout_ms: DRAIN_TIMEOUT_MS };
      remaining = (await control.read('queue.peek', ['', 9, 0, 1], options)).value as unknown[];
      return remaining.length === 0;
    };
    await until(`${queue} is empty`, isEmpty, () => JSON.stringify(remaining), DRAIN_TIMEOUT_MS);
  }
  return now();
}

/** Records when each session was last known to be alive. */
class SessionTracker {
  readonly #client: Cluster;
  readonly #lastSeenAt = new Map<number, number>();

  constructor(control: Cluster) {
    this.#client = control;
  }

  /** Polls the session list until `signal` is aborted. A failed poll records nothing. */
  async pollUntil(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      await this.poll(CALL_TIMEOUT_MS).catch(() => {});
      await sleep(SESSION_POLL_INTERVAL_MS);
    }
  }

  async poll(timeout_ms: number): Promise<void> {
    const requestedAt = now();
    const { value } = await this.#client.read('session.list', [], { timeout_ms });
    for (const [id] of value) this.#lastSeenAt.set(id, requestedAt);
  }

  /** True if the session may have ended by the time `by`, because it was not seen alive after that time. */
  readonly mayHaveEnded = (session: number, by: number): boolean => (this.#lastSeenAt.get(session) ?? 0) < by;
}

/**
 * `workers`: clients in processes of their own produce and work while one kind of fault befalls the cluster again and again, and the processes are killed
 * at random. Then all queues are emptied, and what everybody was told is judged.
 */
import { existsSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../protocol/client/index.js';
import { routeQueue } from '../../protocol/groups.js';
import { TestCluster } from '../integration/cluster.js';
import { until } from '../integration/until.js';
import { Dice as WorkDice } from '../simulation/swarm.js';
import { seededRandom } from '../simulation/time.js';
import { ALL_QUEUES, JOB_QUEUES, JobClient } from '../simulation/work-client.js';
import { checkJobHistory, type JobCheckResult, type RedeliveryCause } from '../simulation/work-judge.js';
import { JobJournal, type JobJournalLine } from '../simulation/work-record.js';
import { Dice } from './dice.js';
import { counted, seconds } from './figures.js';
import type { Finding } from './finding.js';
import { now, readJournal } from './journal.js';
import { type Mischief, Nemesis } from './nemesis.js';
import { worldOf } from './work-world.js';
import { Workers } from './workers.js';

export interface JobsPlan {
  readonly fault: JobFault;
  readonly seconds: number;
  readonly seed: number;
}

/** What a run came to. */
export interface JobsRun extends JobCheckResult {
  readonly fault: JobFault;
  readonly strikes: number;
  /** Processes of workers that were killed. */
  readonly killed: number;
  readonly produced: number;
  readonly deliveries: number;
  readonly acknowledged: number;
  /** The longest time in which nobody acknowledged anything, ms. */
  readonly gap_ms: number;
}

const SHARDS = 8;
const PROCESSES = 4;
const CLIENTS_EACH = 2;
/** Sessions of the clients, ms. */
const TTL_MS = 2000;
/** What a fault takes, and the calm after it, ms. */
const STRIKE_MS = [1000, 4000] as const;
const CALM_MS = [1000, 3000] as const;
/** Between two processes of workers that are killed, ms. */
const KILL_MS = [3000, 8000] as const;
/** Until everything is done once all is well, ms: what failed waits for longer each time. */
const EMPTY_MS = 120_000;
const CALL_MS = 10_000;
const LOOK_MS = 100;
const SESSIONS_MS = 300;

/** The node that leads the shard of a queue, and all nodes. */
interface Stage {
  readonly dice: Dice;
  readonly leader: string;
  readonly nodes: readonly string[];
}

/** One fault after the other, each of that kind. */
const FAULTS = {
  'leader killed': ({ leader }: Stage): Mischief => ({ kind: 'kill', nodes: [leader] }),
  'follower cut off': ({ dice, leader, nodes }: Stage): Mischief => ({
    kind: 'cut',
    nodes: [dice.one(nodes.filter((id) => id !== leader))],
    way: 'both',
  }),
  halves: ({ dice, nodes }: Stage): Mischief => {
    const half = nodes.toSorted(() => dice.below(3) - 1).slice(0, Math.floor(nodes.length / 2));
    return { kind: 'cut', nodes: half, peers: nodes.filter((id) => !half.includes(id)), way: 'both' };
  },
  'one-way cut': ({ dice, leader }: Stage): Mischief => ({
    kind: 'cut',
    nodes: [leader],
    way: dice.one(['in', 'out']),
  }),
  pause: ({ dice, nodes }: Stage): Mischief => ({ kind: 'pause', nodes: [dice.one(nodes)] }),
  'power cut of all': ({ nodes }: Stage): Mischief => ({ kind: 'kill', nodes }),
  'join and leave': null,
} as const;
export type JobFault = keyof typeof FAULTS;
export const JOB_FAULTS = Object.keys(FAULTS) as JobFault[];

/** Goes through it and tells of each fault. */
export async function runJobs(
  { fault, seconds: length, seed }: JobsPlan,
  tell: (line: string) => void,
): Promise<JobsRun> {
  const flags = ['--faults', ...(fault === 'power cut of all' ? ['--faults-hold-writes'] : [])];
  const nodes = fault === 'halves' ? 5 : 3;
  const failures: string[] = [];
  await using cluster = await TestCluster.make({ election_ms: null, name: 'soak', nodes, shards: SHARDS, flags });
  await cluster.start();
  const control = await cluster.client({ clientId: 'control', timeout_ms: CALL_MS });
  await cluster.leader('c');
  await using workers = new Workers(
    { nodes: cluster.addresses, ttl_ms: TTL_MS, locks: [], seed: seed * 1000 },
    cluster.directory,
    CLIENTS_EACH,
    (what) => failures.push(what),
    'job-worker.js',
  );
  await workers.start(PROCESSES);
  const nemesis = new Nemesis(cluster, control, workers);
  const dice = new Dice(seed);
  const over = AbortSignal.timeout(length * 1000);
  const calm = ([least, most]: readonly [number, number]) =>
    sleep(dice.between(least, most), undefined, { signal: over }).catch(() => {});
  const killing = (async () => {
    for (await calm(KILL_MS); !over.aborted; await calm(KILL_MS)) workers.replace(dice.below(PROCESSES));
  })();
  const sessions = new Sessions(control);
  const watching = sessions.watch(over);
  let strikes = 0;
  for (await calm(CALM_MS); !over.aborted; await calm(CALM_MS)) {
    strikes++;
    const ids = [...cluster.nodes.keys()];
    const leader = control.leaderOf(routeQueue(dice.one(JOB_QUEUES), SHARDS).group) || dice.one(ids);
    const next = FAULTS[fault];
    if (next === null) tell(await replaced(cluster, control, dice));
    else {
      const mischief = next({ dice, leader, nodes: ids });
      tell(`${fault}: ${mischief.kind} ${'nodes' in mischief ? mischief.nodes.join(' ') : ''}`);
      await nemesis.strike(mischief, dice.between(...STRIKE_MS), over);
    }
  }
  await Promise.all([killing, watching]);
  await workers.stop();
  const record = new JobJournal();
  const drainedAt = await empty(control, record);
  // One that was killed early has written none.
  for (const path of workers.journals.filter((one) => existsSync(one)))
    for (const line of readJournal<JobJournalLine>(path)) record.add(line);
  const { history } = record;
  await sessions.look(EMPTY_MS);
  const verdict = checkJobHistory({
    ...history,
    drainedAt,
    hasEnded: sessions.mayHaveEnded,
    hasWallTimeSince: () => 0,
  });
  const violations = [...failures, ...verdict.violations];
  if (violations.length > 0)
    tell(`the full history is in ${keep({ ...history, emptied: drainedAt }, nemesis, cluster)}`);
  const acks = history.actions.filter(({ what, ending }) => what === 'ack' && ending === 'ok').map(({ told }) => told);
  acks.sort((a, b) => a - b);
  return {
    ...verdict,
    violations,
    fault,
    strikes,
    killed: workers.journals.length - PROCESSES,
    produced: history.produces.filter(({ ending, duplicate }) => ending === 'ok' && duplicate !== true).length,
    deliveries: history.deliveries.length,
    acknowledged: acks.length,
    gap_ms: acks.reduce((gap, at, i) => Math.max(gap, at - (acks[i - 1] ?? at)), 0),
  };
}

/** The rows for a table. */
export function jobsFinding({ violations, lost, unexpected, redeliveries: again, ...run }: JobsRun): Finding {
  const causes = Object.entries(again) as [RedeliveryCause, number][];
  const twice = causes.filter(([, count]) => count > 0).map(([cause, count]) => `${cause} ${counted(count)}`);
  const figures = `${counted(run.produced)} produced, ${counted(run.deliveries)} delivered, ${counted(run.acknowledged)} acknowledged; ${lost} lost, ${unexpected} unexpected; redelivered: ${twice.join(', ')}; longest gap ${seconds(run.gap_ms)}`;
  return {
    asked: `${run.fault} (${run.strikes} times), ${run.killed} worker processes killed: no lost job, no unexpected job, every redelivery explained`,
    found: [figures, ...violations.slice(0, 5)].join('; '),
    kept: violations.length === 0,
  };
}

/** Writes down all that is known, for whoever has to find out what went wrong. Returns the file. */
function keep(facts: object, { deeds }: Nemesis, cluster: TestCluster): string {
  const path = join(tmpdir(), `concord-soak-workers-${process.pid}.json`);
  writeFileSync(path, JSON.stringify({ ...facts, deeds, nodes: cluster.tail().split('\n') }, null, 1));
  return path;
}

/** A node joins, and another one leaves once that has its share. */
async function replaced(cluster: TestCluster, control: Cluster, dice: Dice): Promise<string> {
  const members = [...cluster.nodes.keys()];
  const id = `n${members.length + 1}`;
  await cluster.join(id);
  const leaves = dice.one(await membersOf(control));
  await control.command('member.leave', [leaves], { timeout_ms: EMPTY_MS });
  const isGone = async () => {
    await sleep(LOOK_MS);
    return !(await membersOf(control)).includes(leaves);
  };
  await until(`${leaves} has left`, isGone, () => cluster.tail(), EMPTY_MS);
  return `${id} joined and ${leaves} left`;
}

async function membersOf(control: Cluster): Promise<string[]> {
  const { value } = await control.read('member.list', [], { timeout_ms: EMPTY_MS });
  return (value as string[][]).filter(([, , , state]) => state === 'member').map(([id = '']) => id);
}

/** Takes all that is left and acknowledges it: when nothing was there any more. */
async function empty(control: Cluster, record: JobJournal): Promise<number> {
  const world = worldOf(new WorkDice(seededRandom(1)), (line) => record.add(line));
  const worker = new JobClient(control, world);
  for (const queue of ALL_QUEUES) {
    let left: unknown[] = [];
    const isEmpty = async () => {
      await worker.redrive(queue, CALL_MS);
      await worker.consumeAndAck(queue, CALL_MS);
      const options = { queue, timeout_ms: EMPTY_MS };
      left = (await control.read('queue.look', ['', 9, 0, 1], options)).value as unknown[];
      return left.length === 0;
    };
    await until(`${queue} is empty`, isEmpty, () => JSON.stringify(left), EMPTY_MS);
  }
  return now();
}

/** When sessions were last known to live. */
class Sessions {
  readonly #control: Cluster;
  readonly #seen = new Map<number, number>();

  constructor(control: Cluster) {
    this.#control = control;
  }

  /** Looks now and then until `signal` is aborted. While nobody answers nothing is known. */
  async watch(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      await this.look(CALL_MS).catch(() => {});
      await sleep(SESSIONS_MS);
    }
  }

  async look(timeout_ms: number): Promise<void> {
    const asked = now();
    const { value } = await this.#control.read('session.list', [], { timeout_ms });
    for (const [id] of value as [number][]) this.#seen.set(id, asked);
  }

  /** It may have ended by that time: it was not seen after it. */
  readonly mayHaveEnded = (session: number, by: number): boolean => (this.#seen.get(session) ?? 0) < by;
}

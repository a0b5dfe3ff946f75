/**
 * Plays one seed. Safety: clients are at work while everything goes wrong that the cluster has to survive, and all promises are checked after every event.
 * Liveness: the faults end for a random majority, which has to elect leaders, serve and agree. Then all faults end, nothing that clients did may be left in the
 * cluster, and the history of all clients has to be linearizable.
 */
import { FILE_SETTINGS, fileLimitsFor } from '../../node/files/settings.js';
import { toProposal } from '../../node/replicas/replica.js';
import { decodeEntry, encodeTickEntry } from '../../node/services/entry.js';
import type { MachineLimits } from '../../node/services/machines.js';
import { StorageError } from '../../node/storage/errors.js';
import { decode, encode } from '../../protocol/codec.js';
import { encodeEnvelope } from '../../protocol/envelope.js';
import { COORDINATION_GROUP, routeQueue } from '../../protocol/groups.js';
import { DEFAULT_QUEUE, OPERATIONS } from '../../protocol/operations.js';
import { CacheWork } from './cache-workload.js';
import { drawChanges } from './changes.js';
import { CheckpointWatch } from './checkpoint-watch.js';
import { SimulatedCluster } from './cluster.js';
import { BackupWork } from './features/backup-workload.js';
import { BatchWork } from './features/batch-workload.js';
import { FeatureContext } from './features/context.js';
import { drawFeature, drawFeatureSwarm, isFeature } from './features/draw.js';
import { checkIdle } from './features/idle-check.js';
import { JobWork } from './features/job-workload.js';
import { ScheduleWork } from './features/schedule-workload.js';
import { UserWork } from './features/user-workload.js';
import { FileWork } from './file-workload.js';
import { LockWork } from './lock-workload.js';
import { drawZones } from './mischief-zones.js';
import { Nemesis } from './nemesis.js';
import { Operator } from './operator.js';
import { BrokenPromise } from './promise.js';
import { QueueWork } from './queue-workload.js';
import { replay } from './shadow.js';
import {
  Dice,
  drawCaches,
  drawComparisons,
  drawDates,
  drawQueues,
  drawSwarm,
  drawWork,
  harmToCaches,
  type Swarm,
  type WorkName,
} from './swarm.js';
import { seededRandom } from './time.js';
import { misplaced, suffice } from './whereabouts.js';
import { led, Stranger } from './words.js';
import { WorkerWork } from './worker-workload.js';
import { type Work, Workload } from './workload.js';

/** Faults go on at least for FAULTY_MS_MIN, and until clients have made enough calls; but at most for FAULTY_MS_MAX. */
const FAULTY_MS_MIN = 30_000;
const FAULTY_MS_MAX = 150_000;
/** With fewer commands or successes than these, a seed proves nothing: it is void. */
const COMMANDS_MIN = 1000;
const SUCCESSES_MIN = 300;
/**
 * Within this time, ms, a healed majority has to elect leaders, then to serve, then to agree: a node that has missed everything may catch up in small appends.
 */
const HEALED_MS_MAX = 120_000;
/** Longest time until shards have moved and leaving members are gone, ms: two shards move at a time, and each replica is caught up first. */
const SETTLED_MS_MAX = 180_000;
/** A leader without any answer may believe for this long that it leads, ms: twice the election timeout, by any clock. */
const LEADER_ALONE_MS_MAX = 2500;
/** For this long, no new term may begin, ms: the leaders are alive and heard. */
const CALM_MS = 5000;
const NIGHT_MS = 8 * 3_600_000;
/** One-way delay while all is well, ms: short enough for every election timeout that a seed may draw. */
const NEAR = { min: 0.1, spread: 3 };
/** Interval between checks whether clients have made enough calls, ms. */
const LOOK_MS = 500;
/** Last lines of the trace that are reported with a broken promise. */
const LAST_LINES = 40;
/** Each part of a seed has its own source of random numbers, so that the properties of a seed do not depend on the order of its events. */
const SWARM_SALT = 0x5eed;
const QUEUES_SALT = 0x9ea5;
const CHANGES_SALT = 0xc4a9;
const CACHES_SALT = 0xcac4e;
const WORK_SALT = 0x3063;
const FILES_SALT = 0xf11e;
const DATES_SALT = 0xda7e;
const COMPARISONS_SALT = 0xd19e57;
const ZONES_SALT = 0x20e5;
const FEATURE_SALT = 0xfea7;
const FEATURE_SWARM_SALT = 0xfea75;

/** The workloads of clients. */
const WORK = { queue: QueueWork, locks: LockWork, caches: CacheWork, workers: WorkerWork, files: FileWork };
const FEATURES = { jobs: JobWork, schedules: ScheduleWork, batches: BatchWork, users: UserWork, backups: BackupWork };

/** The result of a run. */
export interface Run {
  readonly seed: number;
  /** True when clients made too few calls for the run to prove anything. */
  readonly void: boolean;
  /** Number of commands and reads, and of those that succeeded. */
  readonly commands: number;
  readonly succeeded: number;
  /** Simulated time, ms. */
  readonly simulated_ms: number;
  readonly events: number;
  /** How often each fault was met. */
  readonly faults: ReadonlyMap<string, number>;
  readonly trace: readonly string[];
}

/** Thrown when a seed has broken a promise, or a node has met what it never should. */
export class Broken extends Error {
  override readonly name = 'SeedFailure';
  /** The promise, in one line. */
  readonly promise: string;
  readonly trace: readonly string[];

  constructor(seed: number, trace: readonly string[], options: { readonly cause: unknown }) {
    const { cause } = options;
    const what = cause instanceof Error ? cause.message : String(cause);
    super([`seed ${seed}: ${what}`, ...trace.slice(-LAST_LINES)].join('\n'), options);
    this.promise = what.split('\n', 1)[0] ?? '';
    this.trace = trace;
  }
}

/** The properties of a seed. `work`: what clients do, instead of what the seed would draw. */
export function swarmOf(seed: number, work?: WorkName): Swarm {
  const dice = (salt: number) => new Dice(seededRandom(seed ^ salt));
  const drawn = drawSwarm(dice(SWARM_SALT));
  const swarm = { ...drawn, queues: drawQueues(dice(QUEUES_SALT)), ...drawCaches(dice(CACHES_SALT)) };
  const workload = work ?? drawFeature(dice(FEATURE_SALT)) ?? drawWork(dice(WORK_SALT), drawn.workload);
  const harm = workload === 'caches' && harmToCaches(drawn);
  // So short that unneeded chunks are removed while other files are being put.
  const files = workload === 'files' && { files: { keep_ms: dice(FILES_SALT).one([5000, 20_000, 3_600_000]) } };
  const changed = drawChanges(dice(CHANGES_SALT), { ...swarm, workload, ...harm, ...files });
  const dated = drawDates(dice(DATES_SALT), { ...changed, compare_ms: drawComparisons(dice(COMPARISONS_SALT)) });
  const featured = isFeature(workload) ? drawFeatureSwarm(dice(FEATURE_SWARM_SALT), dated) : dated;
  return drawZones(seed, dice(ZONES_SALT), featured);
}

/** Plays a seed to its end. `look` gets the cluster before anything has happened. @throws Broken */
export async function explore(
  seed: number,
  work?: WorkName,
  look: (cluster: SimulatedCluster) => void = () => {},
): Promise<Run> {
  const swarm = swarmOf(seed, work);
  const cluster = new SimulatedCluster(seed, swarm);
  if (swarm.skew_ms !== undefined) cluster.machine(swarm.astray).wrong_ms = swarm.skew_ms;
  look(cluster);
  const { stackTraceLimit } = Error;
  // Workers send the stack traces of failed jobs. Those depend on the caller and on file paths, which a seed must not.
  if (swarm.workload === 'jobs' || swarm.workload === 'workers') Error.stackTraceLimit = 0;
  try {
    return await new Story(seed, cluster, swarm).play();
  } catch (error) {
    throw new Broken(seed, cluster.trace, { cause: error });
  } finally {
    Error.stackTraceLimit = stackTraceLimit;
  }
}

class Story {
  readonly #seed: number;
  readonly #cluster: SimulatedCluster;
  readonly #swarm: Swarm;
  readonly #dice: Dice;
  readonly #work: Work;
  readonly #workload: Workload;
  readonly #nemesis: Nemesis;
  readonly #limits: MachineLimits;

  constructor(seed: number, cluster: SimulatedCluster, swarm: Swarm) {
    this.#seed = seed;
    this.#cluster = cluster;
    this.#swarm = swarm;
    this.#dice = new Dice(cluster.random);
    const dice = this.#dice;
    const { workload } = swarm;
    this.#work = isFeature(workload)
      ? new FEATURES[workload](new FeatureContext(cluster, swarm, dice), swarm)
      : new WORK[workload](cluster, swarm, dice);
    this.#workload = new Workload(cluster, swarm, dice, this.#work);
    this.#limits = { ...fileLimitsFor(swarm.files ?? FILE_SETTINGS), ...swarm.limits };
    const entries = (...which: Parameters<typeof cluster.judge.entries>) => cluster.judge.entries(...which);
    const checkpoints = new CheckpointWatch(cluster.groups, entries, this.#limits);
    cluster.written = (id, head, state) => {
      cluster.count('checkpoint written');
      checkpoints.written(id, head, state);
    };
    this.#nemesis = new Nemesis({ cluster, swarm, dice, clients: () => this.#workload.clients });
  }

  async play(): Promise<Run> {
    const cluster = this.#cluster;
    cluster.network.delay_ms = NEAR;
    cluster.start(...cluster.ids);
    await this.#agree(() => cluster.ids, 'are bootstrapped');
    await this.#workload.prepare(HEALED_MS_MAX);
    const proves = await this.#safety();
    const { asked: commands, succeeded } = this.#work.calls;
    await this.#liveness();
    await this.#recovery();
    const { faults, time, trace } = cluster;
    this.#checkShadows();
    await this.#work.check();
    cluster.note(`${succeeded} of ${commands} commands succeeded`);
    const simulated_ms = time.now();
    return {
      seed: this.#seed,
      void: !proves,
      commands,
      succeeded,
      simulated_ms,
      events: time.events,
      faults,
      trace,
    };
  }

  /** True when clients have made enough calls. */
  async #safety(): Promise<boolean> {
    const cluster = this.#cluster;
    const workload = this.#workload;
    const { network, time } = cluster;
    network.delay_ms = this.#swarm.delay_ms;
    network.split = this.#swarm.split;
    network.frameFaults = this.#swarm.frameFaults;
    const begun = time.now();
    const { calls } = this.#work;
    const proves = () => calls.asked >= COMMANDS_MIN && calls.succeeded >= SUCCESSES_MIN;
    workload.start();
    this.#nemesis.start();
    while (time.now() < begun + FAULTY_MS_MIN || (!proves() && time.now() < begun + FAULTY_MS_MAX)) {
      await cluster.pass(LOOK_MS);
      // Throws what clients have found to be broken.
      void workload.underWay;
    }
    this.#nemesis.stop();
    return proves();
  }

  // The other nodes stay as they are: down, or cut off so that nobody hears them.
  async #liveness(): Promise<void> {
    const cluster = this.#cluster;
    const quorum = this.#drawQuorum();
    cluster.note(`liveness: ${quorum.join()} are healed, the other nodes are isolated`);
    cluster.network.split = 0;
    cluster.network.frameFaults = null;
    cluster.network.delay_ms = NEAR;
    cluster.heal();
    for (const id of quorum) this.#nemesis.heal(id);
    for (const id of cluster.ids) {
      if (quorum.includes(id)) continue;
      cluster.resume(id);
      if (cluster.isUp(id) && this.#dice.happens(0.5)) cluster.kill(id);
      for (const other of [...cluster.ids, ...this.#workload.clients]) {
        cluster.network.block(id, other);
        cluster.network.block(other, id);
      }
    }
    for (const name of this.#workload.clients) cluster.processOf(name).resume();
    await this.#serve(quorum);
    await cluster.result(this.#workload.serve(HEALED_MS_MAX));
    this.#workload.stop();
    this.#workload.killLost(quorum);
    await cluster.until(() => this.#workload.underWay === 0, HEALED_MS_MAX, 'all calls complete');
    await this.#agree(() => quorum, 'converge');
    await cluster.pass(LEADER_ALONE_MS_MAX);
    const alone = cluster.ids.filter((id) => !quorum.includes(id));
    for (const group of cluster.groups)
      for (const leader of cluster.leaders(group))
        if (alone.includes(leader)) throw new BrokenPromise(`${leader} still leads ${group} although it is isolated`);
    await this.#calm(quorum);
  }

  // The leaders are alive and reachable. But with member changes or several shards, a leader transfers its leadership
  // when it leaves a group or leads more than its share.
  async #calm(nodes: readonly string[]): Promise<void> {
    const cluster = this.#cluster;
    const { time } = cluster;
    const terms = () =>
      cluster.groups.map((group) => Math.max(...nodes.map((id) => cluster.replica(id, group)?.raft.term ?? 0))).join();
    const end = time.now() + (this.#swarm.newcomers > 0 || this.#swarm.shards > 1 ? HEALED_MS_MAX : 0);
    for (;;) {
      const before = terms();
      await cluster.pass(CALM_MS);
      if (terms() === before) return;
      if (time.now() > end)
        throw new BrokenPromise(`terms increased from ${before} to ${terms()} in a healthy cluster`);
    }
  }

  async #recovery(): Promise<void> {
    const cluster = this.#cluster;
    cluster.heal();
    for (const id of cluster.ids) this.#nemesis.heal(id);
    await this.#dismiss();
    // A node whose disk has rotted may find out only now.
    const living = () => cluster.ids.filter((id) => !cluster.isRetired(id));
    await this.#agree(living, 'converge');
    await this.#settle();
    await this.#misdirect();
    await this.#sleep(living);
    await cluster.result(this.#workload.drain(HEALED_MS_MAX));
    if (isFeature(this.#swarm.workload)) {
      await this.#workload.silence();
      await checkIdle(cluster);
    }
    await this.#agree(living, 'converge');
    // A node that was removed is down, and need not remove old log any more.
    const tidiers = () =>
      living()
        .filter((id) => cluster.isUp(id))
        .map((id) => cluster.machine(id));
    const fits = () => tidiers().every((machine) => machine.segments().length <= this.#segmentsMax());
    await cluster.until(fits, HEALED_MS_MAX, 'logs are compacted to their budget');
    const isTidy = () => tidiers().every((machine) => machine.leftOver() === 0);
    await cluster.until(isTidy, HEALED_MS_MAX, 'rows that belong to no checkpoint are dropped');
  }

  /** Removes nodes that do not come back from the cluster: a node under repair waits until it hears them, or learns that they are gone. */
  async #dismiss(): Promise<void> {
    const cluster = this.#cluster;
    const operator = new Operator(cluster);
    for (const id of cluster.ids)
      if (cluster.isRetired(id) && cluster.map?.member(id)?.state === 'member')
        await cluster.result(operator.ask('member.leave', [id]));
  }

  /** Stops all nodes for a night. Afterwards all clocks are there, so a group knows how long that was if a majority of its voters has right clocks. */
  async #sleep(living: () => readonly string[]): Promise<void> {
    const cluster = this.#cluster;
    const before = new Map(cluster.groups.map((group) => [group, cluster.judge.committed(group)]));
    for (const id of cluster.ids) cluster.cutPower(id);
    cluster.leap(NIGHT_MS);
    cluster.start(...living());
    for (const [group, last] of before) {
      const leader = await led(cluster, group);
      const voters = cluster.replica(leader, group)?.raft.configuration.voters ?? [];
      const isKnown = 2 * voters.filter((id) => cluster.machine(id).wrong_ms === 0).length > voters.length;
      cluster.replica(leader, group)?.propose(toProposal(encodeTickEntry()), null);
      await cluster.until(
        () => cluster.judge.entries(group, last).length > 1,
        HEALED_MS_MAX,
        `${group} commits new entries`,
      );
      for (const { entry } of cluster.judge.entries(group, last)) {
        const told = decodeEntry(entry);
        if (isKnown && told?.kind === 'date' && (told.wall === 0 || told.isClockReset))
          throw new BrokenPromise(`${group} did not determine the length of the overnight outage`);
      }
    }
    await this.#agree(living, 'converge');
  }

  /** Waits until all shards and members are where they should be. */
  async #settle(): Promise<void> {
    const { zones, copies } = this.#swarm;
    const replicas = () => (zones === undefined ? copies : (this.#cluster.map?.replicas ?? copies));
    const misplacedNow = () => misplaced(this.#cluster, replicas());
    await this.#dismiss();
    await this.#cluster.until(() => misplacedNow() === '', SETTLED_MS_MAX, misplacedNow);
  }

  /** A client with a wrong hash puts a message into every shard except the right one. The replay of the shards shows whether one accepts it. */
  async #misdirect(): Promise<void> {
    const cluster = this.#cluster;
    const right = routeQueue(DEFAULT_QUEUE, this.#swarm.shards).group;
    const wrong = cluster.groups.slice(1).filter((group) => group !== right);
    if (wrong.length === 0) return;
    const ask = async (group: string, session: number, name: 'session.open' | 'queue.enqueue', argument: unknown) => {
      const stranger = await new Stranger(cluster, await led(cluster, group)).connected();
      return await stranger.ask({
        kind: 'command',
        correlation: 1,
        envelope: envelopeOf(group, session, name, argument),
      });
    };
    const opened = await ask(COORDINATION_GROUP, 0, 'session.open', ['careless', this.#swarm.ttl_ms]);
    const session = opened.kind === 'reply' ? Number(decode(opened.result)) : 0;
    for (const group of wrong) await ask(group, session, 'queue.enqueue', [encode('lost')]);
  }

  /** Segments that fit the budget, plus the one that is written to and the one that was made in advance. */
  #segmentsMax(): number {
    const { budgets, segment_bytes } = this.#swarm;
    return budgets.log_budget / segment_bytes + 2;
  }

  /** Draws some of the nodes whose disks can be trusted: so few that no group could do without any of them. */
  #drawQuorum(): string[] {
    const cluster = this.#cluster;
    let left = cluster.ids.filter((id) => id !== this.#swarm.frail && !cluster.isRetired(id));
    for (;;) {
      const smaller = left
        .map((id) => left.filter((other) => other !== id))
        .filter((ids) => suffice(cluster, (id) => ids.includes(id)));
      if (smaller.length === 0) return left;
      left = smaller[this.#dice.below(smaller.length)] ?? left;
    }
  }

  /**
   * Waits until the members of each group among `nodes` have a leader, and everything that is committed now. They need not have more, because clients are at
   * work and a slow node may never have all of it.
   */
  async #serve(nodes: readonly string[]): Promise<void> {
    const cluster = this.#cluster;
    for (const group of cluster.groups) {
      const partners = () => cluster.partners(group).filter((id) => nodes.includes(id));
      const goal = cluster.judge.committed(group);
      const isThere = () => {
        const replicas = partners().map((id) => cluster.replica(id, group));
        const hasAll = replicas.every((one) => one !== undefined && !one.suspended && one.applied >= goal);
        return hasAll && replicas.some((one) => one?.raft.isEstablishedLeader);
      };
      const what = () => `${partners()} elect a leader and apply entry ${goal} in ${group}`;
      await cluster.until(isThere, HEALED_MS_MAX, what);
    }
  }

  /** Waits until the nodes have a leader in each group and have applied the same entries, and compares their states. @throws BrokenPromise */
  async #agree(nodes: () => readonly string[], what: string): Promise<void> {
    const cluster = this.#cluster;
    for (const group of cluster.groups) {
      const partners = () => cluster.partners(group).filter((id) => nodes().includes(id));
      const agreed = () => {
        const replicas = partners().map((id) => cluster.replica(id, group));
        const [first] = replicas;
        if (!replicas.some((replica) => replica?.raft.isEstablishedLeader)) return false;
        // A replica that is still being restored knows nothing yet.
        return replicas.every(
          (replica) => replica !== undefined && !replica.suspended && replica.applied === first?.applied,
        );
      };
      await cluster.until(agreed, HEALED_MS_MAX, () => `${partners().join()} ${what} in ${group}`);
      const prints = new Map(partners().map((id) => [id, this.#print(id, group)]));
      const rotten = [...prints.keys()].filter((id) => prints.get(id) === null);
      if (rotten.length > 0) {
        // A row that nobody has read for long is damaged in their state stores: another start finds that.
        for (const id of rotten) cluster.kill(id);
        cluster.start(...rotten);
        await this.#agree(nodes, what);
        return;
      }
      if (new Set(prints.values()).size !== 1)
        throw new BrokenPromise(
          `replicas of ${group} on ${[...prints.keys()].join()} applied the same entries but have different states`,
        );
    }
  }

  /** A hash of the group's state; null when rows of it have rotted. */
  #print(id: string, group: string): string | null {
    try {
      return this.#cluster.replica(id, group)?.machine.fingerprint() ?? '';
    } catch (error) {
      if (id === this.#swarm.frail && error instanceof StorageError) return null;
      throw error;
    }
  }

  #checkShadows(): void {
    const cluster = this.#cluster;
    for (const group of cluster.groups) {
      const [id = ''] = cluster.partners(group).filter((one) => cluster.isUp(one));
      const replica = cluster.replica(id, group);
      const print = replay(
        group,
        cluster.judge.entries(group).slice(0, replica?.applied),
        this.#swarm.shards,
        this.#limits,
      );
      if (print !== replica?.machine.fingerprint())
        throw new BrokenPromise(`${group}: replaying the committed log gives a different state than that of ${id}`);
    }
  }
}

/** The envelope of the first command of a session in a group. */
function envelopeOf(group: string, session: number, name: 'session.open' | 'queue.enqueue', argument: unknown): Buffer {
  const place = { group, session, lane: session === 0 ? 0 : 1, confirmed: 0, name: '', fence: '', principal: '' };
  return encodeEnvelope({ ...place, deadline_ms: 5000, operation: OPERATIONS[name].number, body: encode(argument) });
}

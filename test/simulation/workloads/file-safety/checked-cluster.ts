/** A cluster with a `ToleranceChecker`, and the converse checks: a cluster that is safe must also report that. */
import { hashToString } from '../../../../node/services/files/rows.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { fileSafetyOf } from '../../../../protocol/schema/cluster-reports.js';
import { computeQuorumMargins, computeTolerance } from '../../../../protocol/schema/failure-tolerance.js';
import type { ClusterStatus } from '../../../../tui/health/cluster-status.js';
import { findFileConditions } from '../../../../tui/health/find-conditions.js';
import { describeProblems } from '../../../../tui/health/problems.js';
import { countPlacedShards, groupRows } from '../../../../tui/health/status-rows.js';
import { InvariantViolation } from '../../checkers/invariant-violation.js';
import { ToleranceChecker } from '../../checkers/tolerance-checker.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { readStatus } from '../../cluster/status.js';
import { splitIntoChunks } from '../../scenarios/files/file-client.js';
import type { Dice, SeedConfig } from '../../seeds/seed-config.js';
import type { Uploader } from './uploader.js';

/** The time in which a healed cluster must have copied all files, and must report that, in ms. */
const SETTLE_MS_MAX = 90_000;
const POLL_INTERVAL_MS = 500;
const UPLOAD_EPISODE_SHARE = 0.7;
const CONCURRENT_UPLOADS = 100;
const READ_FILES_MAX = 20;

export class CheckedCluster {
  readonly cluster: SimulatedCluster;
  readonly config: SeedConfig;
  readonly dice: Dice;
  readonly uploader: Uploader;
  readonly checker: ToleranceChecker;
  #clientCount = 0;

  constructor(cluster: SimulatedCluster, config: SeedConfig, dice: Dice, uploader: Uploader) {
    this.cluster = cluster;
    this.config = config;
    this.dice = dice;
    this.uploader = uploader;
    this.checker = new ToleranceChecker(cluster);
    this.checker.start();
  }

  get members(): string[] {
    return [...(this.cluster.map?.members() ?? [])].map(({ id }) => id);
  }

  /** Runs a task with a new client, and advances the simulated time until it has ended. */
  withClient<T>(task: (client: Cluster) => Promise<T>): Promise<T> {
    return this.cluster.result(this.#runClient(task));
  }

  /** Runs an episode, in most cases while a client changes files. Then ends the faults of the network and the disks. */
  async runWithUploads(episode: () => Promise<void>): Promise<void> {
    const { cluster } = this;
    let isDone = !this.dice.happens(UPLOAD_EPISODE_SHARE);
    const client = await cluster.result(this.#connect());
    const uploads = this.uploader.run(cluster, client, () => isDone).catch((error) => cluster.fail(error));
    await episode();
    isDone = true;
    cluster.heal();
    for (const id of cluster.ids) cluster.disk(id).faults.heal();
    await cluster.result(uploads.then(() => client.close()));
  }

  async uploadSmallFiles(count: number): Promise<void> {
    await this.withClient(async (client) => {
      for (let first = 0; first < count; first += CONCURRENT_UPLOADS)
        await Promise.all(
          Array.from({ length: CONCURRENT_UPLOADS }, (_, i) => this.uploader.put(client, `small/${first + i}`, 10)),
        );
    });
    this.cluster.count('over 1,000 files uploaded');
    await this.settle();
  }

  /** Changes files on a settled cluster, which must raise no alarm. @throws InvariantViolation */
  async checkOrdinaryChanges(count: number): Promise<void> {
    // A revert to a version without a copy is not ordinary: it fails, or makes the file a lost one.
    if (this.#findLostVersions().length > 0) return;
    await this.expectNoAlarm(() =>
      this.withClient(async (client) => {
        for (let i = 0; i < count; i++) await this.uploader.change(this.cluster, client);
      }),
    );
  }

  /** During the task, files must cause no problem, lower no figure and make no node unready. */
  async expectNoAlarm(task: () => Promise<void>): Promise<void> {
    const { checker } = this;
    checker.onStatus = (status) => {
      const [condition] = findFileConditions(status);
      const alarm =
        (condition && JSON.stringify(condition)) ?? this.#findUnderstatement(status) ?? this.#findNodeUnreadyForFiles();
      if (alarm !== undefined) throw new InvariantViolation(`false alarm during ordinary uploads: ${alarm}`);
    };
    await task();
    checker.onStatus = null;
  }

  /**
   * Waits until a healed cluster reports exactly the files that are lost, and gives them up or uploads them again. It
   * must then become healthy, with the failure tolerance of its placement. @throws InvariantViolation
   */
  async settle(): Promise<void> {
    const { cluster, dice } = this;
    const findLostPaths = () => this.#findLostVersions().flatMap(({ isNewest, path }) => (isNewest ? path : []));
    await this.waitFor(() => {
      const status = readStatus(cluster);
      const [reported, actual] = [fileSafetyOf(status)?.lost, findLostPaths().length];
      if (reported !== actual) return `the cluster reports ${reported} lost files, but ${actual} are lost`;
      return this.findPlacementChange(status) ?? this.#findMissingCopy() ?? this.#findNodeUnreadyForFiles();
    });
    const lost = findLostPaths();
    if (lost.length > 0) {
      cluster.count('lost files reported');
      await this.withClient(async (client) => {
        const listed: string[] = [];
        for await (const { path, on } of client.files.list()) if (on.length === 0) listed.push(path);
        if (listed.join() !== lost.join())
          throw new InvariantViolation(`the files without a copy are ${lost}, but the cluster lists ${listed}`);
        await Promise.all(
          lost.map((path) => (dice.happens(0.9) ? client.files.remove(path) : this.uploader.put(client, path, 10))),
        );
      });
    }
    await this.waitFor(() => {
      const status = readStatus(cluster);
      return describeProblems(status)[0] ?? this.#findUnderstatement(status) ?? this.#findNodeUnreadyForFiles();
    });
  }

  /** Reads files back through the client. @throws InvariantViolation */
  async readFiles(): Promise<void> {
    const newest = this.checker.versions.filter(({ isNewest }) => isNewest).slice(0, READ_FILES_MAX);
    await this.withClient(async ({ files }) => {
      for (const { path, root } of newest) {
        const data = Buffer.concat(await files.get(path).toArray());
        if (hashToString(splitIntoChunks(data).root) !== root || !this.uploader.chunksByRoot.has(root))
          throw new InvariantViolation(`${path} contains ${data.length} bytes that no client wrote`);
      }
    });
  }

  /** Waits until `findProblem` returns undefined. @throws InvariantViolation */
  async waitFor(findProblem: () => string | undefined): Promise<void> {
    const { cluster } = this;
    const end = cluster.time.now() + SETTLE_MS_MAX;
    for (;;) {
      this.checker.check();
      const problem = findProblem();
      if (problem === undefined) return;
      if (cluster.time.now() > end) throw new InvariantViolation(`still after ${SETTLE_MS_MAX} ms: ${problem}`);
      await cluster.advance(POLL_INTERVAL_MS);
    }
  }

  /** Describes a change of members, zones or voters that has not ended, or returns undefined. */
  findPlacementChange(status = readStatus(this.cluster)): string | undefined {
    const { cluster, members } = this;
    const { map } = cluster;
    if (map === undefined) return 'no node has the cluster map';
    const pending = cluster.ids.find((id) =>
      members.includes(id)
        ? !cluster.machine(id).node ||
          map.member(id)?.state !== 'member' ||
          map.zoneOf(id) !== (cluster.zones.get(id) ?? '')
        : cluster.isUp(id) && map.member(id) === undefined,
    );
    if (pending !== undefined) return `${pending} is starting, joining, leaving or changing its zone`;
    const moving = groupRows(status, status.groups).find(
      ({ group, leader, doing, replicas }) =>
        leader === null ||
        doing !== null ||
        replicas.length < Math.min(3, members.length, map.replicas) ||
        map.placement(group)?.settled === false ||
        replicas.some((id) => cluster.replica(id, group)?.raft.view().configuration.outgoing.length !== 0),
    );
    if (moving !== undefined) return `${moving.group} has no leader, or changes its voters`;
    return countPlacedShards(status, map.replicas) < status.groups.length - 1 ? 'shards must move' : undefined;
  }

  #findLostVersions() {
    const { checker, members } = this;
    return checker.versions.filter((version) => !checker.holdersOf(version).some((id) => members.includes(id)));
  }

  #findMissingCopy(): string | undefined {
    const { checker, members } = this;
    for (const version of checker.versions) {
      const holders = checker.holdersOf(version).filter((id) => members.includes(id));
      if (holders.length > 0 && holders.length < members.length)
        return `version ${version.number} of ${version.path} is only on ${holders}`;
    }
    return undefined;
  }

  #findUnderstatement(status: ClusterStatus): string | undefined {
    const { nodes, zones } = computeQuorumMargins(status).placement;
    const verdict = computeTolerance(status);
    // This bound does not depend on the code under test.
    const nodes_min = Math.min(status.members.length, this.cluster.map?.replicas ?? 0) >= 3 ? 1 : 0;
    const isExact =
      [verdict.node_failures, verdict.node_failures_left].every((figure) => figure === Math.max(nodes, nodes_min)) &&
      [verdict.zone_failures, verdict.zone_failures_left].every((figure) => (figure ?? zones) === zones);
    return isExact
      ? undefined
      : `the placement survives ${nodes} node and ${zones} zone failures, but the verdict is ${JSON.stringify(verdict)}`;
  }

  /** A follower is also unready for the moment between a commit and its application, which is not about files. */
  #findNodeUnreadyForFiles(): string | undefined {
    for (const id of this.members) {
      const reason = this.cluster.machine(id).node?.notReadyReason();
      if (reason?.includes('files')) return `${id} is not ready: ${reason}`;
    }
    return undefined;
  }

  #connect(): Promise<Cluster> {
    return this.cluster.client(`w${this.#clientCount++}`, { timeout_ms: 20_000, ttl_ms: 60_000 });
  }

  async #runClient<T>(task: (client: Cluster) => Promise<T>): Promise<T> {
    await using client = await this.#connect();
    return await task(client);
  }
}

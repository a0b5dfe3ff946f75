/**
 * Checks the cluster's reported failure tolerance against the disks: if it claims to survive N failures, then more
 * than N nodes or zones must have each committed file version, and the committed entries of each Raft group.
 *
 * The cluster's state supplies only the list of versions, the members and their zones, never who has a copy.
 */
import type { RaftLogView } from '../../../node/raft/raft-log.js';
import type { VersionRow } from '../../../node/services/files/rows.js';
import { computeTolerance } from '../../../protocol/schema/failure-tolerance.js';
import type { ClusterStatus } from '../../../tui/health/cluster-status.js';
import type { SimulatedCluster } from '../cluster/cluster.js';
import { readStatus } from '../cluster/status.js';
import { DiskChunks } from './disk-chunks.js';
import { InvariantViolation } from './invariant-violation.js';

/** The longest time between two checks, in ms. */
const CHECK_INTERVAL_MS = 500;

export interface RetainedVersion extends Pick<VersionRow, 'number' | 'root' | 'size'> {
  readonly path: string;
  /** True for the newest version of a file that exists. */
  readonly isNewest: boolean;
}

/** Some committed data, and the nodes that have it on disk. */
interface Copies {
  readonly subject: string;
  readonly holders: readonly string[];
  /** The nodes that have had the data, but not any more. */
  readonly formerHolders: readonly string[];
  /** False for an earlier file version. Once that has no copy, no further failure can lose it. */
  readonly isNeeded: boolean;
}

export class ToleranceChecker {
  /** If set, each change of a file causes a check, and this function receives the status. */
  onStatus: ((status: ClusterStatus) => void) | null = null;
  readonly #cluster: SimulatedCluster;
  readonly #disks = new Map<string, DiskChunks>();
  /** The log of each replica, keyed by `node/group`. What was durable when a node went down is still on its disk. */
  readonly #logs = new Map<string, RaftLogView>();
  readonly #lastCommits = new Map<string, { readonly index: number; readonly term: number | undefined }>();
  /** The nodes that have ever had a version, by its root. */
  readonly #pastHolders = new Map<string, Set<string>>();
  #versions: readonly RetainedVersion[] = [];
  /** The entry of the coordination group as of which `#versions` is current. */
  #listedIndex = 0;
  #listedChange = 0;
  /** A purge deletes versions without a change number. */
  #listedChunks = 0;
  /** One version for each distinct set of holders. */
  #fileCopies: readonly Copies[] = [];
  #progress = 0;
  #checkedAt = 0;

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster;
  }

  /** The committed file versions that are retained and not empty, as of the last check. */
  get versions(): readonly RetainedVersion[] {
    return this.#versions;
  }

  /** Checks periodically, and after each event that appends or applies an entry while some data has few copies. */
  start(): void {
    const cluster = this.#cluster;
    const { onEvent } = cluster;
    cluster.onEvent = () => {
      onEvent();
      let progress = 0;
      for (const id of cluster.ids)
        for (const { applied, raft } of cluster.machine(id).node?.groups.replicas() ?? [])
          progress += 1 + applied + raft.log.last;
      const isDue = cluster.time.now() >= this.#checkedAt + CHECK_INTERVAL_MS;
      if (isDue || (progress !== this.#progress && this.#needsVerdict())) this.check();
      this.#progress = progress;
    };
  }

  /** Returns the nodes that had the complete version on disk at the last check, including removed nodes. */
  holdersOf(version: RetainedVersion): string[] {
    return [...this.#disks].filter(([, disk]) => disk.has(version)).map(([id]) => id);
  }

  /** @throws InvariantViolation */
  check(): void {
    const cluster = this.#cluster;
    this.#checkedAt = cluster.time.now();
    const allCopies = [...this.#findEntryCopies(), ...this.#findFileCopies()];
    const status = readStatus(cluster);
    if (status.members.every(({ state }) => state === null)) return;
    const verdict = computeTolerance(status);
    const members = status.members.map(({ id }) => id);
    const up = status.members.filter(({ state }) => state !== null).map(({ id }) => id);
    for (const { subject, holders, formerHolders, isNeeded } of allCopies) {
      // The cluster cannot know what a node has lost while it is down, or through corruption that nothing has read.
      const hasHiddenLoss = (id: string) =>
        cluster.machine(id).isCorrupted || (formerHolders.includes(id) && !up.includes(id));
      const all = members.filter((id) => holders.includes(id) || hasHiddenLoss(id));
      if (!isNeeded && !members.some((id) => holders.includes(id))) continue;
      const running = all.filter((id) => up.includes(id));
      for (const [figure, ids, count] of [
        ['node_failures', all, all.length],
        ['node_failures_left', running, running.length],
        ['zone_failures', all, this.#countZones(all)],
        ['zone_failures_left', running, this.#countZones(running)],
      ] as const)
        if ((verdict[figure] ?? 0) >= Math.max(1, count))
          throw new InvariantViolation(
            `Visible: the cluster reports ${figure} ${verdict[figure]}, but ${subject} is only on ${ids.join() || 'no node'}`,
          );
    }
    if (verdict.limited_by_files) cluster.count('verdict limited by files');
    for (const { state } of status.members) {
      const { lacking, confirmed } = state?.file_copies ?? {};
      if (lacking && confirmed) cluster.count(`node lacks files (obstacle: ${lacking.obstacle ?? 'none'})`);
    }
    if (verdict.node_failures > 0) cluster.count('verdict above 0 checked');
    if ((verdict.zone_failures ?? 0) > 0) cluster.count('zone verdict above 0 checked');
    this.onStatus?.(status);
  }

  /** A verdict is expensive, and no quorum survives more failures than data on a majority of the members does. */
  #needsVerdict(): boolean {
    const cluster = this.#cluster;
    const listedChange = this.#listedChange;
    const allCopies = [...this.#findEntryCopies(), ...this.#findFileCopies()];
    if (this.onStatus !== null && listedChange !== this.#listedChange) return true;
    const members = [...(cluster.map?.members() ?? [])].map(({ id }) => id);
    const isOnMajority = (ids: readonly string[]) =>
      2 * members.filter((id) => ids.includes(id)).length > members.length &&
      2 * this.#countZones(members.filter((id) => ids.includes(id))) > this.#countZones(members);
    return !allCopies.every(({ holders }) => isOnMajority(holders));
  }

  /** A node without a zone is a zone of its own. */
  #countZones(ids: readonly string[]): number {
    const zoneOf = this.#cluster.map?.zoneOf;
    return new Set(ids.map((id) => zoneOf?.(id) || `node ${id}`)).size;
  }

  /** By Log Matching, a node that has the last committed entry of a Raft group has all earlier ones. */
  #findEntryCopies(): Copies[] {
    const cluster = this.#cluster;
    return cluster.groups.map((group) => {
      for (const id of cluster.ids) {
        const raft = cluster.replica(id, group)?.raft;
        if (raft === undefined) continue;
        this.#logs.set(`${id}/${group}`, raft.log);
        if (raft.commit > (this.#lastCommits.get(group)?.index ?? 0))
          this.#lastCommits.set(group, { index: raft.commit, term: raft.log.termAt(raft.commit) });
      }
      const { index, term } = this.#lastCommits.get(group) ?? { index: 0 };
      const holders = cluster.ids.filter((id) => {
        const log = this.#logs.get(`${id}/${group}`);
        if (index === 0) return true;
        return log !== undefined && log.durable >= index && (log.start.index >= index || log.termAt(index) === term);
      });
      return { subject: `entry ${index} of ${group}`, holders, formerHolders: [], isNeeded: true };
    });
  }

  #findFileCopies(): readonly Copies[] {
    const cluster = this.#cluster;
    let hasChanged = false;
    for (const id of cluster.ids) {
      const disk = this.#disks.get(id) ?? new DiskChunks(cluster.machine(id));
      this.#disks.set(id, disk);
      hasChanged = [disk.refresh(), this.#listVersions(id), hasChanged].includes(true);
    }
    if (!hasChanged) return this.#fileCopies;
    const copiesByKey = new Map<string, Copies>();
    for (const version of this.#versions) {
      const { root, number, path, isNewest } = version;
      const holders = this.holdersOf(version);
      const past = this.#pastHolders.get(root) ?? new Set();
      this.#pastHolders.set(root, past);
      for (const id of holders) past.add(id);
      const formerHolders = past.size === holders.length ? [] : [...past].filter((id) => !holders.includes(id));
      const key = `${holders}/${formerHolders}/${isNewest}`;
      if (!copiesByKey.has(key))
        copiesByKey.set(key, { subject: `version ${number} of ${path}`, holders, formerHolders, isNeeded: isNewest });
    }
    this.#fileCopies = [...copiesByKey.values()];
    return this.#fileCopies;
  }

  /** Takes the versions from a node that has applied more entries than any before it. Returns true if they changed. */
  #listVersions(id: string): boolean {
    const groups = this.#cluster.machine(id).node?.groups;
    if (groups === undefined || groups.coordination.suspended || groups.coordination.applied <= this.#listedIndex)
      return false;
    this.#listedIndex = groups.coordination.applied;
    if (groups.files.lastChangeNumber === this.#listedChange && groups.files.totalChunks === this.#listedChunks)
      return false;
    this.#listedChange = groups.files.lastChangeNumber;
    this.#listedChunks = groups.files.totalChunks;
    const versions: RetainedVersion[] = [];
    for (let file = groups.files.fileAfter(''); file !== undefined; file = groups.files.fileAfter(file[0])) {
      const [path, { versions: rows, deletionNumber }] = file;
      for (const [i, { number, root, size }] of rows.entries())
        if (size > 0) versions.push({ path, number, root, size, isNewest: i === 0 && deletionNumber === 0 });
    }
    this.#versions = versions;
    return true;
  }
}

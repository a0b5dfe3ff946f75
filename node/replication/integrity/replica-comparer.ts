/**
 * Compares the replicas of each Raft group. The leader proposes a digest entry periodically and on demand. Each replica
 * sends its state digest to all others and evaluates the result, so a known difference survives a leader change. Only
 * the leader acts on a difference: it repeats the comparison and rebuilds one replica at a time.
 */
import { ConcordError } from '../../../protocol/errors.js';
import { Backoff } from '../../../protocol/platform/backoff.js';
import type { ComparisonResult, ReplicaDifference } from '../../../protocol/schema/node-state.js';
import type { MessageOf } from '../../../protocol/wire/messages.js';
import { encodeDigestEntry } from '../../engine/log-entries.js';
import { RULES_V4 } from '../../engine/rules.js';
import type { LogPosition } from '../../engine/service.js';
import type { GroupId, NodeId } from '../../raft/types.js';
import { DIGEST_VERSION, type TableHashes } from '../../state-machine/digest.js';
import { type Replica, toProposal } from '../replicas/replica.js';
import { compareDigests, replicaToRebuild, updateDifference } from './compare-digests.js';
import { type IntegrityHost, otherMembers } from './host.js';
import { ReplicaDigester } from './replica-digester.js';

/** A replica that applies a digest entry this late (in cluster time) is catching up, and computes no digest. */
const DIGEST_ENTRY_AGE_MS_MAX = 30_000;
/** After computing its digest, a replica waits for its peers' digests this long, plus twice its computing time. */
const PEER_DIGEST_WAIT_MS = 5000;
/** Delay before a digest entry is proposed again, and initial backoff for rechecking replicas that differ. */
const COMPARISON_RETRY_MS = 1000;
const RECHECK_BACKOFF_MS_MAX = 900_000;
/** The interval between comparisons of a Raft group is at least this multiple of the digest's computing time. */
const INTERVAL_TO_DIGEST_TIME_MIN = 50;
const VERSION_NO_DIGEST = 0;

type ComparisonCallback = (error: ConcordError | null, result: ComparisonResult | null) => void;

/** The state digests that the replicas of a Raft group computed at one log index. */
interface DigestRound {
  readonly index: number;
  /** Each member's state digest; null if the member has no digest, or a digest of another version. */
  readonly digests: Map<NodeId, TableHashes | null>;
  startedAt: number | undefined;
  closesAt: number;
  computing_ms: number;
}

interface ComparisonState {
  readonly replica: Replica;
  round: DigestRound | undefined;
  lastClosedIndex: number;
  difference: ReplicaDifference | undefined;
  /** On the leader: the previous comparison result, which counts only within the same term. */
  previous: { readonly term: number; readonly result: ComparisonResult } | undefined;
  nextComparisonAt: number;
  readonly recheckBackoff: Backoff;
  /** Operator requests, each waiting for a comparison at a log index above `afterIndex`. */
  requests: { readonly afterIndex: number; readonly deadline: number; readonly respond: ComparisonCallback }[];
}

export class ReplicaComparer {
  /** Number of comparisons of two or more replicas since the node started. */
  completedCount = 0;
  readonly #host: IntegrityHost;
  readonly #interval_ms: number;
  readonly #stoppedPeers: (group: GroupId) => readonly NodeId[];
  readonly #digester: ReplicaDigester;
  readonly #stateByGroup = new Map<GroupId, ComparisonState>();
  #nextCheckAt = 0;

  /** An `interval_ms` of 0 disables periodic comparisons. */
  constructor(host: IntegrityHost, interval_ms: number, stoppedPeers: (group: GroupId) => readonly NodeId[]) {
    this.#host = host;
    this.#interval_ms = interval_ms || Number.POSITIVE_INFINITY;
    this.#stoppedPeers = stoppedPeers;
    this.#digester = new ReplicaDigester(host, (replica, index, tables) =>
      this.#onDigestComputed(replica, index, tables),
    );
    const replicas = [...host.groups.replicas()];
    for (const [i, replica] of replicas.entries()) {
      // Stagger the Raft groups' first comparisons over the second half of the interval.
      const nextComparisonAt = host.now() + this.#interval_ms * (0.5 + (0.5 * i) / replicas.length);
      const initial = { round: undefined, difference: undefined, previous: undefined };
      this.#stateByGroup.set(replica.raft.id, {
        replica,
        ...initial,
        lastClosedIndex: 0,
        nextComparisonAt,
        recheckBackoff: new Backoff(COMPARISON_RETRY_MS, RECHECK_BACKOFF_MS_MAX),
        requests: [],
      });
    }
  }

  differenceOf(group: GroupId): ReplicaDifference | undefined {
    return this.#stateByGroup.get(group)?.difference;
  }

  /** Compares the replicas of a Raft group that this node leads. `deadline` is monotonic ms. */
  requestComparison(replica: Replica, deadline: number, respond: ComparisonCallback): void {
    const { id, log, configuration } = replica.raft;
    if (replica.stopped !== null) {
      respond(null, compareDigests(replica.applied, new Map(), configuration));
      return;
    }
    this.#stateByGroup.get(id)?.requests.push({ afterIndex: log.last, deadline, respond });
    this.#scheduleComparison(id, 0);
  }

  onDigestEntryApplied(replica: Replica, { index, time }: LogPosition): void {
    const group = this.#stateByGroup.get(replica.raft.id);
    const round = group && replica.time - time < DIGEST_ENTRY_AGE_MS_MAX ? getOrStartRound(group, index) : undefined;
    if (round === undefined) return;
    round.startedAt = this.#host.now();
    this.#digester.start(replica, index);
  }

  onDigest(from: NodeId, { group: id, index, version, tables }: MessageOf<'digest'>): void {
    const group = this.#stateByGroup.get(id);
    if (group !== undefined)
      getOrStartRound(group, index)?.digests.set(from, version === DIGEST_VERSION ? tables : null);
    this.#nextCheckAt = 0;
  }

  /** Rechecks a known difference, because the new leader may be able to repair what the previous one could not. */
  onLeaderChanged(id: GroupId): void {
    const group = this.#stateByGroup.get(id);
    this.#nextCheckAt = 0;
    if (group?.difference === undefined) return;
    group.recheckBackoff.reset();
    this.#scheduleComparison(id, COMPARISON_RETRY_MS);
  }

  /** Returns the monotonic time at which the next call is due. */
  onIterationEnd(now: number): number {
    const digestsAt = this.#digester.isIdle ? Number.POSITIVE_INFINITY : this.#digester.onIterationEnd(now);
    if (now >= this.#nextCheckAt) {
      this.#nextCheckAt = Number.POSITIVE_INFINITY;
      for (const group of this.#stateByGroup.values())
        this.#nextCheckAt = Math.min(this.#advanceGroup(group, now), this.#nextCheckAt);
    }
    return Math.min(digestsAt, this.#nextCheckAt);
  }

  close(): void {
    this.#digester.close();
  }

  #onDigestComputed(replica: Replica, index: number, tables: TableHashes | null): void {
    const { id } = replica.raft;
    const digest = {
      group: id,
      index,
      version: tables === null ? VERSION_NO_DIGEST : DIGEST_VERSION,
      tables: [...(tables ?? [])],
    };
    for (const peer of otherMembers(replica, this.#host.self)) this.#host.send(peer, { kind: 'digest', ...digest });
    const round = this.#stateByGroup.get(id)?.round;
    if (round?.index !== index) return;
    const now = this.#host.now();
    round.digests.set(this.#host.self, tables);
    round.computing_ms = now - (round.startedAt ?? now);
    round.closesAt = now + PEER_DIGEST_WAIT_MS + 2 * round.computing_ms;
    this.#nextCheckAt = 0;
    this.#host.notifyChanged();
  }

  /** Returns the monotonic time at which this Raft group must be checked again. */
  #advanceGroup(group: ComparisonState, now: number): number {
    const { replica } = group;
    if (group.round !== undefined && (now >= group.round.closesAt || this.#hasAllDigests(replica, group.round)))
      this.#closeRound(group, group.round, now);
    this.#failRequests(group, now);
    const isRunning = group.round?.startedAt !== undefined;
    if (replica.raft.isLeader && !isRunning && now >= group.nextComparisonAt) {
      group.nextComparisonAt = now + COMPARISON_RETRY_MS;
      // Periodic comparisons run one at a time, to limit their load.
      const isUrgent = group.requests.length > 0 || group.difference !== undefined;
      const canCompare = replica.raft.isEstablishedLeader && !replica.suspended;
      const hasPeers = otherMembers(replica, this.#host.self).length > 0;
      if (!isUrgent && !hasPeers) group.nextComparisonAt = now + this.#interval_ms;
      else if (canCompare && (isUrgent || this.#digester.isIdle)) {
        replica.propose(toProposal(encodeDigestEntry(), RULES_V4), null);
        group.nextComparisonAt = now + PEER_DIGEST_WAIT_MS;
      }
    }
    return Math.min(
      replica.raft.isLeader && !isRunning ? group.nextComparisonAt : Number.POSITIVE_INFINITY,
      group.round?.closesAt ?? Number.POSITIVE_INFINITY,
      ...group.requests.map(({ deadline }) => deadline),
    );
  }

  #hasAllDigests(replica: Replica, { digests }: DigestRound): boolean {
    const connected = this.#host.peers().filter((id) => replica.raft.includes(id));
    return [this.#host.self, ...connected].every((id) => digests.has(id));
  }

  #failRequests(group: ComparisonState, now: number): void {
    const { id, isLeader } = group.replica.raft;
    const failed = group.requests.filter(({ deadline }) => !isLeader || now >= deadline);
    group.requests = group.requests.filter((request) => !failed.includes(request));
    for (const { respond } of failed)
      respond(
        isLeader
          ? new ConcordError('DEADLINE', `the comparison of ${id} is still running: retry with a longer --timeout`)
          : new ConcordError('NOT_LEADER'),
        null,
      );
  }

  #closeRound(group: ComparisonState, { index, digests, computing_ms }: DigestRound, now: number): void {
    const { raft } = group.replica;
    const usable = new Map([...digests].flatMap(([id, tables]) => (tables === null ? [] : [[id, tables] as const])));
    const result = compareDigests(index, usable, raft.configuration);
    const wasDifferent = group.difference !== undefined;
    group.round = undefined;
    group.lastClosedIndex = index;
    group.difference = updateDifference(group.difference, result);
    if (result.compared.length > 1) this.completedCount++;
    if (result.nodes.length > 0) this.#host.logEvent('replicas differ', { group: raft.id, ...result });
    else if (wasDifferent && group.difference === undefined)
      this.#host.logEvent('replicas agree', { group: raft.id, index });
    if (raft.isLeader) this.#requestRebuildIfNeeded(group, result);
    // If a replica was too busy to compute a digest, retry soon. Otherwise a busy group might never be checked.
    const needsRecheck = group.difference !== undefined || digests.size > usable.size;
    const delay_ms = needsRecheck ? Math.min(group.recheckBackoff.nextDelayMs(), this.#interval_ms) : this.#interval_ms;
    const idle_ms = group.difference === undefined ? INTERVAL_TO_DIGEST_TIME_MIN * computing_ms : 0;
    if (!needsRecheck) group.recheckBackoff.reset();
    const satisfied = group.requests.filter(({ afterIndex }) => afterIndex < index);
    group.requests = group.requests.filter(({ afterIndex }) => afterIndex >= index);
    group.nextComparisonAt = group.requests.length > 0 ? now : now + Math.max(delay_ms, idle_ms);
    for (const { respond } of satisfied) respond(null, result);
    this.#host.notifyChanged();
  }

  #requestRebuildIfNeeded(group: ComparisonState, result: ComparisonResult): void {
    const { id, term } = group.replica.raft;
    const { previous } = group;
    group.previous = { term, result };
    if (previous?.term !== term || this.#stoppedPeers(id).length > 0) return;
    const node = replicaToRebuild(this.#host.self, previous.result, result);
    if (node === undefined) return;
    const sources = result.majority.filter((member) => previous.result.majority.includes(member));
    this.#host.logEvent('rebuild requested', { group: id, node, sources });
    this.#host.send(node, { kind: 'rebuild', group: id, term, sources });
    // Avoid a duplicate request: wait for two new comparisons. By then `node` reports its replica as stopped for the
    // rebuild, which blocks further requests.
    group.previous = undefined;
    group.recheckBackoff.reset();
  }

  #scheduleComparison(id: GroupId, delay_ms: number): void {
    const group = this.#stateByGroup.get(id);
    if (group !== undefined) group.nextComparisonAt = Math.min(group.nextComparisonAt, this.#host.now() + delay_ms);
    this.#nextCheckAt = 0;
    this.#host.notifyChanged();
  }
}

/** Returns the round for `index`, replacing any earlier round, or undefined if `index` is superseded or closed. */
function getOrStartRound(group: ComparisonState, index: number): DigestRound | undefined {
  if (index <= group.lastClosedIndex || index < (group.round?.index ?? 0)) return undefined;
  if (group.round?.index !== index)
    group.round = {
      index,
      digests: new Map(),
      startedAt: undefined,
      closesAt: Number.POSITIVE_INFINITY,
      computing_ms: 0,
    };
  return group.round;
}

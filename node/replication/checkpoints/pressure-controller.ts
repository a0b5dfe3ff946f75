/**
 * Keeps the jobs that finish on a full disk from using up the reserve. Each node reports how far it has drawn on its
 * reserve, and how much history its shards should drop. Each leader turns these reports into `pressure` entries.
 *
 * A report names the total that a shard should have dropped since its creation. The reports of several nodes therefore
 * do not add up, and an outdated one has no effect.
 */
import type { PressureStatus } from '../../../protocol/schema/node-state.js';
import { encodePressureEntry } from '../../engine/log-entries.js';
import { RULES_V6 } from '../../engine/rules.js';
import type { Gossip, PressureReport } from '../../network/gossip.js';
import { STATE_MASKS } from '../../services/queues/core/state-names.js';
import { ShardQueueService } from '../../services/queues/queues.js';
import type { NodeEvent } from '../../stats/node-event.js';
import { type Admission, PRESSURE } from '../../storage/disk-reserve.js';
import type { Groups } from '../groups/groups.js';
import { type Replica, toProposal } from '../replicas/replica.js';
import { divideDrops } from './drop-shares.js';
import { EarlyDropLog } from './early-drop-log.js';
import type { StateStorage } from './state-storage.js';

const POLL_INTERVAL_MS = 50;
/** Delay before an entry is proposed again, because a leadership transfer can drop the first proposal. */
const REPROPOSE_DELAY_MS = 1000;
/** The jobs in flight of one queue must fit into this fraction of the reserve, because they can all finish at once. */
const IN_FLIGHT_RESERVE_FRACTION = 1 / 4;
/** What a job in flight is assumed to store, in addition to the copy of its body. */
const IN_FLIGHT_JOB_BYTES = 32 << 10;
/** Commands wait for history to be dropped only if that frees at least this fraction of the reserve. */
const AWAITED_RESERVE_FRACTION = 1 / 32;
/** Commands wait this long on an exhausted reserve, because the next checkpoints often free the log's segments. */
const EXHAUSTION_WAIT_MS = 2000;
/** The number of queues per shard whose sizes decide how much the shard must drop. */
const COMPARED_QUEUES = 32;

export interface PressureHost {
  gossip(): Gossip;
  connectedPeers(): readonly string[];
  /** True if this leader refuses new data. */
  lacksSpace(replica: Replica): boolean;
  event(name: NodeEvent, fields: Record<string, unknown>): void;
}

interface Shard {
  readonly replica: Replica;
  readonly queues: ShardQueueService;
}

/** Dropped history frees space only with a checkpoint. */
interface DropProgress {
  /** The shard had dropped `appliedBytes` at this log index. */
  readonly index: number;
  readonly appliedBytes: number;
  /** The part of `appliedBytes` that a checkpoint is known to cover. */
  readonly storedBytes: number;
}

export class PressureController {
  readonly #groups: Groups;
  readonly #storage: StateStorage;
  readonly #host: PressureHost;
  readonly #progressByShard = new Map<Replica, DropProgress>();
  readonly #lastProposals = new Map<Replica, { readonly index: number; readonly at: number }>();
  /** For each shard whose reserve was exhausted at the last poll, the monotonic time since which it has been. */
  readonly #exhaustedSince = new Map<Replica, number>();
  readonly #earlyDropLog = new EarlyDropLog((fields) => this.#host.event('dropping job history', fields));
  #polledAt = -POLL_INTERVAL_MS;
  #isActive = false;
  #isFreeingSpace = false;
  /** The node's count of dropped history when it last saw no pressure. */
  #droppedBefore = 0;
  #hasLoggedDrop = false;

  constructor(groups: Groups, storage: StateStorage, host: PressureHost) {
    this.#groups = groups;
    this.#storage = storage;
    this.#host = host;
  }

  get status(): PressureStatus | undefined {
    if (!this.#isActive) return undefined;
    const stopped = this.#shards().filter(({ replica, queues }) => replica.raft.isLeader && queues.isWithholdingJobs);
    return {
      stopped: stopped.map(({ replica }) => replica.raft.id),
      dropped: this.#droppedCount - this.#droppedBefore,
    };
  }

  /** True if the shard has no space left even for the data of accepted jobs, and waiting frees none. */
  isExhausted(replica: Replica): boolean {
    const hasWaited = this.#polledAt - (this.#exhaustedSince.get(replica) ?? this.#polledAt) >= EXHAUSTION_WAIT_MS;
    return hasWaited && !this.#isFreeingSpace && this.#levelOf(replica) === PRESSURE.exhausted;
  }

  /** Accounts for a command that helps an accepted job to end, unless it must wait for space to be freed. */
  admitFinishing(replica: Replica, bytes: number): Admission {
    const level = this.#levelOf(replica);
    if (level >= PRESSURE.overdrawn && this.#isFreeingSpace) return 'backlog';
    // Checkpoints can be blocked, and a command that waited for them would hold up the deletions of its session.
    if (level === PRESSURE.exhausted) return this.isExhausted(replica) ? 'admitted' : 'backlog';
    return this.#storage.checkpoints.isWaitingForFollower ? 'backlog' : this.#storage.reserve.admitFinishing(bytes);
  }

  poll(now: number): void {
    if (now < this.#polledAt + POLL_INTERVAL_MS) return;
    this.#polledAt = now;
    const gossip = this.#host.gossip();
    const shards = this.#shards();
    for (const { replica, queues } of shards)
      this.#earlyDropLog.poll(replica.raft.id, queues.lifecycle.retention.earlyDrops.list(replica.time), now);
    const { pressure: level, reserve } = this.#storage;
    const reserve_bytes = level === PRESSURE.none ? 0 : reserve.space.reserveBytes;
    const report: PressureReport = { kind: 'pressure', level, reserve_bytes, targets: this.#planDrops(shards) };
    gossip.setPressure(report);
    this.#isActive = this.#isAnyNodeLow || shards.some(({ queues }) => queues.lifecycle.pressure.isRefusing);
    if (!this.#isActive) this.#droppedBefore = this.#droppedCount;
    const hasDropped = this.#droppedCount > this.#droppedBefore;
    if (hasDropped && !this.#hasLoggedDrop) this.#host.event('dropping job history', {});
    this.#hasLoggedDrop = hasDropped;
    if (!this.#isActive) {
      this.#progressByShard.clear();
      this.#exhaustedSince.clear();
      return;
    }
    for (const shard of shards) {
      this.#trackProgress(shard);
      this.#trackExhaustion(shard, now);
      if (this.#canPropose(shard.replica, now)) this.#decide(shard, report, now);
    }
  }

  /** Returns the monotonic time at which `poll` must be called. */
  deadline(): number {
    return this.#isActive || this.#isAnyNodeLow ? this.#polledAt + POLL_INTERVAL_MS : Number.POSITIVE_INFINITY;
  }

  get #isAnyNodeLow(): boolean {
    return this.#storage.isLowOnSpace || this.#host.gossip().isAnyPeerLowOnSpace;
  }

  get #droppedCount(): number {
    return Object.values(this.#groups.serviceCounts.queues.droppedHistory).reduce((sum, count) => sum + count);
  }

  #shards(): Shard[] {
    return [...this.#groups.shards()].flatMap((replica) => {
      const queues = replica.machine.service(ShardQueueService);
      const isRunning = !replica.suspended && replica.stopped === null && this.#groups.isMemberOf(replica);
      return queues !== undefined && isRunning ? [{ replica, queues }] : [];
    });
  }

  /** Divides the missing space among the shards with the largest queues, if the jobs of any shard need it. */
  #planDrops(shards: readonly Shard[]): [group: string, dropTarget: number][] {
    const { reserve, store, checkpoints } = this.#storage;
    this.#isFreeingSpace = false;
    if (!reserve.isRefusing || !shards.some(needsSpace)) return [];
    const historyBytes = shards.reduce((sum, { queues }) => sum + queues.history.bytes, 0);
    const bytes = reserve.bytesToFree(historyBytes);
    if (bytes === 0) return [];
    this.#isFreeingSpace =
      Math.min(bytes, historyBytes) > reserve.space.reserveBytes * AWAITED_RESERVE_FRACTION &&
      !store.isDiskFull &&
      !checkpoints.isBlocked;
    const histories = shards.map((shard) => {
      const { history, lifecycle } = shard.queues;
      const { storedBytes } = this.#progressOf(shard);
      const pendingBytes = lifecycle.pressure.state.droppedBytes - storedBytes;
      return { bytes: history.bytes, largestSizes: history.largestSizes(COMPARED_QUEUES), pendingBytes, storedBytes };
    });
    const shares = divideDrops(histories, bytes);
    return histories.flatMap(({ pendingBytes, storedBytes }, i) => {
      const share = shares[i] as number;
      return share > pendingBytes ? [[(shards[i] as Shard).replica.raft.id, storedBytes + share]] : [];
    });
  }

  /** What a shard has dropped before the present lack of space counts as stored. */
  #progressOf({ replica, queues }: Shard): DropProgress {
    const { droppedBytes } = queues.lifecycle.pressure.state;
    return this.#progressByShard.get(replica) ?? { index: 0, appliedBytes: droppedBytes, storedBytes: droppedBytes };
  }

  #trackProgress(shard: Shard): void {
    const { replica, queues } = shard;
    const { index, appliedBytes: storedBytes } = this.#progressOf(shard);
    if (this.#storage.checkpoints.indexOf(replica.raft.id) < index) return;
    const appliedBytes = queues.lifecycle.pressure.state.droppedBytes;
    this.#progressByShard.set(replica, { index: replica.applied, appliedBytes, storedBytes });
  }

  #trackExhaustion({ replica }: Shard, now: number): void {
    if (this.#levelOf(replica) !== PRESSURE.exhausted) this.#exhaustedSince.delete(replica);
    else if (!this.#exhaustedSince.has(replica)) this.#exhaustedSince.set(replica, now);
  }

  #canPropose(replica: Replica, now: number): boolean {
    const last = this.#lastProposals.get(replica);
    const isInFlight = last !== undefined && replica.applied < last.index && now < last.at + REPROPOSE_DELAY_MS;
    return replica.raft.isEstablishedLeader && !isInFlight && replica.machine.rules.version >= RULES_V6;
  }

  #decide(shard: Shard, ownReport: PressureReport, now: number): void {
    const { replica, queues } = shard;
    const { raft } = replica;
    const { state, isStopped } = queues.lifecycle.pressure;
    const voters = this.#host.connectedPeers().filter((id) => raft.hasVoter(id));
    const reports = [ownReport, ...voters.map((id) => this.#host.gossip().pressureOf(id))];
    const jobs_max = this.#host.lacksSpace(replica) ? this.#inFlightLimitOf(shard, reports) : null;
    const targets = reports.flatMap(({ targets }) => targets).filter(([group]) => group === raft.id);
    const dropTarget = queues.history.bytes === 0 ? 0 : Math.max(0, ...targets.map(([, target]) => target));
    if (jobs_max === state.jobs_max && dropTarget <= Math.max(state.droppedBytes, state.dropTarget)) return;
    this.#lastProposals.set(replica, { index: raft.log.last + 1, at: now });
    replica.propose(toProposal(encodePressureEntry({ jobs_max, dropTarget }), RULES_V6), null);
    if (isStopped !== (jobs_max === 0))
      this.#host.event(isStopped ? 'deliveries resumed' : 'deliveries stopped', { group: raft.id });
  }

  /** The limit is a power of two, so that it rarely needs a new entry. */
  #inFlightLimitOf({ replica, queues }: Shard, reports: readonly PressureReport[]): number {
    if (this.#levelOf(replica) >= PRESSURE.overdrawn) return 0;
    const { bytes, size } = queues.lifecycle.messages;
    const reserves = reports.map(({ reserve_bytes }) => reserve_bytes).filter((reserve) => reserve > 0);
    const reserveBytes = Math.min(this.#storage.reserve.space.reserveBytes, ...reserves);
    const jobs = (reserveBytes * IN_FLIGHT_RESERVE_FRACTION) / (IN_FLIGHT_JOB_BYTES + bytes / Math.max(1, size));
    return 2 ** Math.floor(Math.log2(Math.max(1, jobs)));
  }

  /** Returns the highest pressure within the best majority that includes this leader. */
  #levelOf(replica: Replica): number {
    if (!this.#host.lacksSpace(replica)) return PRESSURE.none;
    const { self } = this.#groups.multiRaft;
    const { commit } = replica.raft;
    const matchIndexes = replica.raft.matchIndexes();
    // A lagging follower's report omits the entries that it lacks, so it would let the others be overrun.
    const connected = this.#host.connectedPeers();
    const caughtUp = connected.filter((id) => (matchIndexes[id] ?? commit) >= commit);
    const peers = replica.raft.isQuorum((id) => id === self || caughtUp.includes(id)) ? caughtUp : connected;
    const hasQuorumAt = (level: number) =>
      replica.raft.isQuorum(
        (id) => id === self || (peers.includes(id) && this.#host.gossip().pressureOf(id).level <= level),
      );
    return Math.max(this.#storage.pressure, Object.values(PRESSURE).find(hasQuorumAt) ?? PRESSURE.none);
  }
}

function needsSpace({ queues }: Shard): boolean {
  const { pressure, messages } = queues.lifecycle;
  return queues.isWithholdingJobs || (pressure.isRefusing && messages.countInStates(STATE_MASKS.taken) > 0);
}

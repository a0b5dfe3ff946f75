/**
 * Gossips this node's latency report, and runs the judge of slow members. Every node runs the judge, so that a new
 * leader of `c` has the recent history, but only the leader records verdicts.
 */
import type { RoundTrip } from '../../../protocol/schema/node-state.js';
import { OPERATIONS } from '../../../protocol/schema/operations.js';
import type { Environment } from '../../environment/environment.js';
import type { NodeFiles } from '../../files/node-files.js';
import type { InternalClient } from '../../network/internal-client.js';
import type { LatencyReport } from '../../network/latency-report.js';
import type { NodeNetwork } from '../../network/network.js';
import type { Groups } from '../../replication/groups/groups.js';
import { type JudgedMember, ROUND_MS, SlowJudge, type VerdictChange } from '../../replication/placement/slow-judge.js';
import type { NodeHandlers, NodeOptions } from '../config/node-options.js';

/** The links of a slow or suspect member get a ping if they have had no probe for this long. */
const SUSPECT_PROBE_INTERVAL_MS = 200;
/** The probe interval for a member that is clearly slow, which can last forever. Each round still has a sample. */
const SLOW_PROBE_INTERVAL_MS = 1000;

const SET_SLOW = OPERATIONS['member.slow'];

export interface SlowMemberMonitorHost {
  readonly env: Environment;
  readonly options: NodeOptions;
  readonly handlers: NodeHandlers;
  readonly groups: Groups;
  readonly network: NodeNetwork;
  readonly internalClient: InternalClient;
  readonly files: NodeFiles;
  notifyStatusChanged(): void;
}

interface Usage {
  readonly at: number;
  readonly cpu_s: number;
  readonly bytes: number;
}

export class SlowMemberMonitor {
  readonly #host: SlowMemberMonitorHost;
  readonly #judge = new SlowJudge();
  /** The totals at the last two rounds, oldest first, so that the load covers the same period as the round trips. */
  readonly #usages: Usage[] = [];
  #peersToProbe: readonly string[] = [];
  #probeInterval_ms = SUSPECT_PROBE_INTERVAL_MS;
  #nextRoundAt = Number.NEGATIVE_INFINITY;
  #isRecording = false;

  constructor(host: SlowMemberMonitorHost) {
    this.#host = host;
  }

  /** Needs no deadline, because heartbeats trigger loop iterations regularly. */
  onIterationEnd(now: number): void {
    const { peers, members } = this.#host.network;
    for (const peer of this.#peersToProbe)
      if (now - peers.roundTrips.lastProbeAt(peer) >= this.#probeInterval_ms) peers.ping(peer);
    if (now < this.#nextRoundAt) return;
    // The rounds that a stall has skipped are not made up for, because they would all have the same evidence.
    this.#nextRoundAt = Math.max(this.#nextRoundAt + ROUND_MS, now + ROUND_MS / 2);
    const report = this.#measure(now);
    if (members.gossip.setLatency(report)) this.#host.notifyStatusChanged();
    if (!this.#host.groups.coordination.suspended) this.#judgeRound(report);
  }

  #measure(now: number): LatencyReport {
    const { env, network, files } = this.#host;
    const { peers, clients } = network;
    const roundTrips = new Map<string, RoundTrip>();
    for (const peer of peers.ids()) {
      const roundTrip = peers.roundTrips.summarize(peer, now);
      if (roundTrip !== undefined) roundTrips.set(peer, roundTrip);
    }
    const { user = 0, system = 0 } = env.process?.cpu() ?? {};
    const bytes = [clients.traffic, ...peers.ids().map((peer) => peers.trafficOf(peer))].reduce(
      (sum, { receivedBytes, sentBytes }) => sum + receivedBytes + sentBytes,
      files.transferredBytes,
    );
    const usage = { at: now, cpu_s: user + system, bytes };
    const [before = usage] = this.#usages;
    if (this.#usages.push(usage) > 2) this.#usages.shift();
    // The total of bytes falls when a member is removed.
    const perSecond = (growth: number) => Math.max(0, Math.round((1000 * growth) / Math.max(1, now - before.at)));
    return {
      roundTrips,
      cpu_percent: perSecond(100 * (usage.cpu_s - before.cpu_s)),
      bytes_per_s: perSecond(bytes - before.bytes),
    };
  }

  #judgeRound(ownReport: LatencyReport): void {
    const { options, groups, network } = this.#host;
    const { clusterMap, coordination } = groups;
    const { gossip } = network.members;
    const members = [...clusterMap.members()].map(
      ({ id }): JudgedMember => ({
        id,
        report: id === options.id ? ownReport : gossip.latencyOf(id),
        isBehind: id === options.id ? gossip.isBehind : gossip.isPeerBehind(id),
        slow: clusterMap.avoidanceOf(id)?.slow ?? null,
        relapses: clusterMap.relapsesOf(id),
      }),
    );
    const change = options.avoid_slow_nodes === false ? clearAnyVerdict(members) : this.#judge.judge(members);
    const suspects = members
      .filter(({ id, slow }) => slow !== null || this.#judge.needsSamples(id))
      .map(({ id }) => id);
    this.#peersToProbe = suspects.includes(options.id) ? network.peers.ids() : suspects;
    const isClear = suspects.every((id) => this.#judge.isClearlySlow(id));
    this.#probeInterval_ms = isClear ? SLOW_PROBE_INTERVAL_MS : SUSPECT_PROBE_INTERVAL_MS;
    if (change !== undefined && coordination.raft.isEstablishedLeader && !this.#isRecording) this.#record(change);
  }

  #record({ id, slow }: VerdictChange): void {
    const { groups, internalClient, handlers } = this.#host;
    const { term } = groups.coordination.raft;
    const fields = { id, slow: slow !== null, median_ms: 0, tail_ms: 0, others_ms: 0, ...slow, term };
    this.#isRecording = true;
    internalClient.runCommand('member.slow', SET_SLOW.argument.toTuple(fields), (hasChanged) => {
      this.#isRecording = false;
      if (hasChanged === true)
        handlers.event(slow === null ? 'member no longer slow' : 'member slow', { member: id, ...slow });
    });
  }
}

function clearAnyVerdict(members: readonly JudgedMember[]): VerdictChange | undefined {
  const member = members.find(({ slow }) => slow !== null);
  return member && { id: member.id, slow: null };
}

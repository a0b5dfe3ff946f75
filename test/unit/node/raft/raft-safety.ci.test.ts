/**
 * Randomized Raft test. Each seed mixes lost, duplicated, delayed and reordered messages, closed links, one-way
 * partitions, paused nodes, slow and hanging disks, crashes that lose unsynced data, compaction, snapshots, loss of
 * synced data, and membership changes. Raft's safety properties must hold after every event. After healing, the cluster
 * must work again and reach its target membership.
 */
import { expect } from 'chai';
import { CONFIGURATION_ENTRY, type Members } from '../../../../node/raft/types.js';
import { RaftCluster } from '../../../support/raft/raft-cluster.js';
import { DATA_LOSS_KINDS } from '../../../support/raft/raft-disk.js';
import { GROUP } from '../../../support/raft/raft-harness.js';
import { patch } from '../../../support/stub.js';

const SEED_COUNT = 200;
const STEPS_PER_SEED = 200;

interface CoverageCounts {
  proposedEntries: number;
  committedEntries: number;
  reads: number;
  installedSnapshots: number;
  repairs: number;
  configurationChanges: number;
}

const THREE_NODES = ['n1', 'n2', 'n3'];
const FIVE_NODES = [...THREE_NODES, 'n4', 'n5'];
const SIX_NODES = [...FIVE_NODES, 'n6'];

function runSeed(seed: number): CoverageCounts {
  // Half of the seeds send one entry at a time and disrupt most new leaders, to provoke the overwrite of an uncommitted
  // entry in figure 8 of the Raft paper.
  const targetsFigure8 = seed % 2 === 0;
  // Two in seven seeds change the membership continually.
  const changesMembers = seed % 7 < 2;
  const initialVoters = seed % 5 === 0 ? FIVE_NODES : THREE_NODES;
  const cluster = new RaftCluster({
    seed,
    ids: changesMembers ? SIX_NODES : initialVoters,
    configuration: { voters: initialVoters, outgoing: [], learners: [] },
    // The limits are small enough to force disk reads, split entry batches and fill the in-flight window.
    settings: {
      election_ms: 60,
      heartbeat_ms: 10,
      resend_ms: 30,
      appends_in_flight_max: targetsFigure8 ? 1 : 3,
      append_bytes_max: 200,
      append_bytes_in_flight_max: 500,
      append_runs_max: targetsFigure8 ? 1 : 4,
      run_bytes_max: 30,
      log_cache_bytes_max: seed % 3 === 0 ? 1 << 20 : 300,
    },
  });
  const latency_ms = cluster.randomBelow(2) === 0 ? 1 : 1 + cluster.randomBelow(25);
  const pace = [4, 12, 40, 100][cluster.randomBelow(4)] ?? 40;
  const coverage: CoverageCounts = {
    proposedEntries: 0,
    committedEntries: 0,
    reads: 0,
    installedSnapshots: 0,
    repairs: 0,
    configurationChanges: 0,
  };
  // A third of the seeds never compact. The others compact the whole log, or keep six entries for lagging followers.
  const tail = [-1, 0, 6][seed % 3] ?? 0;
  const randomNode = () => cluster.ids[cluster.randomBelow(cluster.ids.length)] ?? 'n1';
  const propose = (id: string) => {
    if (cluster.isUp(id) && typeof cluster.propose(id, `word ${coverage.proposedEntries}`) === 'number')
      coverage.proposedEntries++;
  };
  let target: Members = { voters: initialVoters, learners: [] };
  let lastLeader = '';
  cluster.start();
  cluster.network.latency_ms = latency_ms;
  for (let step = 0; step < STEPS_PER_SEED; step++) {
    cluster.advance(cluster.randomBelow(pace));
    for (let i = cluster.randomBelow(4); i > 0; i--) {
      const id = cluster.randomBelow(3) === 0 ? randomNode() : cluster.leader() || randomNode();
      if (cluster.randomBelow(2) === 0) propose(id);
      else if (cluster.isUp(id)) cluster.read(id);
    }
    const leader = cluster.leader();
    if (leader !== '' && leader !== lastLeader && cluster.randomBelow(4) < (targetsFigure8 ? 3 : 1))
      disruptNewLeader(cluster, leader, propose);
    lastLeader = leader;
    injectRandomFault(cluster, randomNode);
    if (changesMembers && cluster.randomBelow(12) === 0) target = randomMembership(cluster);
    cluster.setTarget(target);
    if (tail >= 0) {
      randomlyCompactAndLoseData(cluster, tail);
      if (leader !== '' && cluster.isUp(leader) && cluster.randomBelow(12) === 0)
        loseDataAfterCommit(cluster, leader, propose);
    }
    cluster.network.latency_ms = Math.max(latency_ms, cluster.network.latency_ms);
    for (const id of cluster.ids) if (cluster.randomBelow(8) === 0) cluster.start(id);
    for (const id of cluster.ids) if (cluster.randomBelow(4) === 0) cluster.resume(id);
  }
  cluster.heal();
  // The simulation can crash a node directly after a snapshot or a repair, so restart any stopped node.
  const hasConverged = () => cluster.start().hasConverged();
  cluster.until(hasConverged, 5000);
  const acceptsProposal = () =>
    cluster.leader() !== '' && typeof cluster.propose(cluster.leader(), 'the last word') === 'number';
  cluster.until(acceptsProposal, 5000);
  cluster.until(hasConverged, 5000);
  const hasReachedTarget = () => {
    cluster.start().setTarget(target);
    const view = cluster.leader() === '' ? null : cluster.group(cluster.leader()).view();
    return view !== null && view.targetMembers === null && view.configuration.outgoing.length === 0 && hasConverged();
  };
  cluster.until(hasReachedTarget, 10_000);
  const members = cluster.members();
  expect(members).to.have.members([...target.voters, ...target.learners]);
  coverage.committedEntries = cluster.checker.commitIndex('g');
  coverage.reads = cluster.readsServed;
  const states = members.map((id) => cluster.machine(id).appliedEntries(GROUP));
  expect(new Set(states.map((state) => state.join())).size, 'all members have the same state').to.equal(1);
  coverage.configurationChanges = states[0]?.filter(isConfigurationEntry).length ?? 0;
  coverage.installedSnapshots = cluster.snapshotsInstalled;
  coverage.repairs = cluster.repairsCompleted;
  return coverage;
}

// Picks a random target membership. It prefers all current members but one, only one of them, or a random number of
// them.
function randomMembership(cluster: RaftCluster): Members {
  const present = shuffled(cluster, cluster.members());
  const absent = shuffled(
    cluster,
    cluster.ids.filter((id) => !present.includes(id)),
  );
  const keptCount = [present.length - 1, 1, cluster.randomBelow(cluster.ids.length)][cluster.randomBelow(3)] ?? 1;
  const order = [...present.slice(0, keptCount), ...absent, ...present.slice(keptCount)];
  const voters = order.slice(0, 3 + cluster.randomBelow(3));
  return { voters, learners: cluster.randomBelow(3) === 0 ? order.slice(voters.length, voters.length + 1) : [] };
}

function shuffled(cluster: RaftCluster, ids: readonly string[]): string[] {
  const remaining = [...ids];
  return ids.flatMap(() => remaining.splice(cluster.randomBelow(remaining.length), 1));
}

function isConfigurationEntry(entry: string): boolean {
  return Buffer.from(entry.slice(entry.indexOf(':') + 1), 'base64')[0] === CONFIGURATION_ENTRY;
}

// Randomly starts slow checkpoints on running nodes, and destroys data on stopped nodes.
function randomlyCompactAndLoseData(cluster: RaftCluster, tail: number): void {
  for (const id of cluster.runningIds)
    if (cluster.randomBelow(6) === 0) cluster.checkpoint(id, tail, 1 + cluster.randomBelow(20));
  for (const id of cluster.ids) if (!cluster.isUp(id) && cluster.randomBelow(12) === 0) loseRandomData(cluster, id);
}

function loseRandomData(cluster: RaftCluster, id: string): void {
  const { entryBatches } = cluster.machine(id).diskOf(GROUP);
  const first = entryBatches[0]?.first ?? 1;
  const last = entryBatches.at(-1)?.first ?? 1;
  cluster.loseData(
    id,
    DATA_LOSS_KINDS[cluster.randomBelow(DATA_LOSS_KINDS.length)] ?? 'all',
    first + cluster.randomBelow(last - first + 1),
  );
}

// Runs the scenario that repair guards against: a bare majority commits, one of its members loses its disk and
// restarts, and the leader fails before that member is resynced.
function loseDataAfterCommit(cluster: RaftCluster, leader: string, propose: (id: string) => void): void {
  const { voters } = cluster.group(leader).view().configuration;
  const others = cluster.runningIds.filter((id) => id !== leader && voters.includes(id));
  const chosen = others[cluster.randomBelow(others.length)];
  if (chosen === undefined) return;
  const majority = [leader, chosen, ...others.filter((id) => id !== chosen)].slice(0, (voters.length >> 1) + 1);
  for (const id of cluster.ids) if (!majority.includes(id)) cluster.isolate(id);
  for (let i = 1 + cluster.randomBelow(4); i > 0; i--) propose(leader);
  if (cluster.randomBelow(3) === 0) cluster.setDiskLatency(leader, 60);
  cluster.advance(1 + cluster.randomBelow(40));
  cluster.crash(chosen);
  loseRandomData(cluster, chosen);
  cluster.heal();
  for (const id of cluster.ids) if (!majority.includes(id)) cluster.block(leader, id);
  cluster.start(chosen);
  cluster.advance(cluster.randomBelow(30));
  if (cluster.randomBelow(2) === 0) cluster.isolate(leader);
  else cluster.crash(leader);
  cluster.advance(cluster.randomBelow(300));
}

// Partitions a newly elected leader, proposes entries to it, and crashes it half of the time.
function disruptNewLeader(cluster: RaftCluster, leader: string, propose: (id: string) => void): void {
  if (cluster.randomBelow(2) === 0) cluster.isolate(leader);
  else for (const id of cluster.ids) if (cluster.randomBelow(3) > 0) cluster.block(leader, id);
  for (let i = cluster.randomBelow(4); i > 0; i--) propose(leader);
  cluster.advance(cluster.randomBelow(6));
  if (cluster.randomBelow(2) === 0) cluster.crash(leader);
}

function injectRandomFault(cluster: RaftCluster, randomNode: () => string): void {
  const id = randomNode();
  switch (cluster.randomBelow(16)) {
    case 0:
      cluster.crash(id);
      break;
    case 1:
      for (const node of cluster.ids) cluster.crash(node);
      break;
    case 4:
      cluster.sever(id, randomNode());
      break;
    case 5:
      cluster.block(id, randomNode());
      break;
    case 6:
      cluster.isolate(cluster.leader() || id);
      break;
    case 7:
      cluster.setDiskLatency(id, [1, 5, 60, Number.POSITIVE_INFINITY][cluster.randomBelow(4)] ?? 1);
      break;
    case 8:
      if (cluster.leader() !== '') cluster.transferLeadership(cluster.leader(), id);
      break;
    case 9:
      patch(cluster.network, {
        lossPercent: cluster.randomBelow(30),
        duplicationPercent: cluster.randomBelow(30),
        latency_ms: 1 + cluster.randomBelow(30),
      });
      break;
    case 2:
      cluster.pause(id);
      break;
    case 3:
      cluster.pause(cluster.leader() || id);
      break;
    case 10:
    case 11:
    case 12:
    case 13:
      cluster.heal();
      break;
    default:
      break;
  }
}

describe('Raft group under random faults', () => {
  const total: CoverageCounts = {
    proposedEntries: 0,
    committedEntries: 0,
    reads: 0,
    installedSnapshots: 0,
    repairs: 0,
    configurationChanges: 0,
  };

  for (let first = 1; first <= SEED_COUNT; first += 50)
    it(`preserves Election Safety, Log Matching, Leader Completeness and State Machine Safety for 50 seeds from ${first}`, () => {
      for (let seed = first; seed < first + 50; seed++) {
        try {
          const coverage = runSeed(seed);
          total.proposedEntries += coverage.proposedEntries;
          total.committedEntries += coverage.committedEntries;
          total.reads += coverage.reads;
          total.installedSnapshots += coverage.installedSnapshots;
          total.repairs += coverage.repairs;
          total.configurationChanges += coverage.configurationChanges;
        } catch (error) {
          throw new Error(`seed ${seed}: ${(error as Error).message}`, { cause: error });
        }
      }
    });

  it('covers enough proposals, commits, reads, snapshots, repairs and membership changes across all seeds', () => {
    expect(total.proposedEntries).to.be.greaterThan(5 * SEED_COUNT);
    expect(total.committedEntries).to.be.greaterThan(5 * SEED_COUNT);
    expect(total.reads).to.be.greaterThan(SEED_COUNT);
    expect(total.installedSnapshots).to.be.greaterThan(SEED_COUNT / 2);
    expect(total.repairs).to.be.greaterThan(SEED_COUNT / 4);
    expect(total.configurationChanges).to.be.greaterThan(SEED_COUNT);
  });
});

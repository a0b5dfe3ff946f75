/**
 * Makes the same partition twice in one cluster, by fault injection and with nftables, and compares the outcome of each
 * service on each node. Real packet loss is the reference for the `partition` command.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { type Cluster, connect } from '../../protocol/client/index.js';
import { formatMarkdownTable, print, verify } from '../support/report.js';
import { connectToSwitch, type SimulatedMachine } from './machine.js';
import { ANY_NODE, type Outcomes, probeServices } from './service-probes.js';
import { awaitOutput, NODE_SCRIPT, runConcord, type SimulatedSite } from './site.js';

interface Partition {
  readonly nodeCount: number;
  readonly sides: readonly [readonly string[], readonly string[]];
}

/** In each partition, every Raft group keeps a majority. */
export const PARTITIONS: Readonly<Record<string, Partition>> = {
  'isolated-node': { nodeCount: 3, sides: [['m1'], ['m2', 'm3']] },
  'cut-link': { nodeCount: 3, sides: [['m1'], ['m2']] },
  'split-of-five': {
    nodeCount: 5,
    sides: [
      ['m1', 'm2'],
      ['m3', 'm4', 'm5'],
    ],
  },
};

/** Longer than an election, a cache lease and the detection of a dead link. */
const SETTLE_MS = 15_000;
const ROUNDS_MAX = 6;

const addressOf = (machine: SimulatedMachine) => `${machine.address}:7101`;

export async function comparePartitions(site: SimulatedSite, { nodeCount, sides }: Partition): Promise<string> {
  connectToSwitch();
  const machines = Array.from({ length: nodeCount }, () => site.addMachine());
  const peers = machines.map((machine) => `${machine.name}=${addressOf(machine)}`).join(',');
  for (const machine of machines) {
    const identity = ['--id', machine.name, '--listen', addressOf(machine), '--peers', peers];
    const node = machine.start(
      [NODE_SCRIPT, ...identity, '--data', '/var/lib/concord', '--insecure', '--faults'],
      null,
    );
    for (const stream of [node.stdout, node.stderr]) stream?.resume();
  }
  const nodes = machines.map(addressOf);
  const operator = site.addMachine();
  const target = ['--connect', nodes.join(',')];
  const concord = (...args: string[]) => runConcord(operator, ...target, ...args);
  const awaitHealthy = () => awaitOutput(operator, [...target, 'health'], /^healthy/);
  await awaitHealthy();
  const client = await connect({ nodes, timeout_ms: 15_000 });
  await sleep(SETTLE_MS);
  const leaders = client.groups.map((group) => [group, client.leaderOf(group)] as const);
  verify(listFailures(await probeUntilStable(client)).length === 0, 'every call succeeds without a partition');

  async function measure(method: string, cut: () => unknown, heal: () => unknown): Promise<Outcomes> {
    // Which node loses its leader to a cut link depends on where the leaders are.
    for (const [group, leader] of leaders)
      if (client.leaderOf(group) !== leader) await concord('transfer', leader, '--group', group);
    print(describeLeaders(client));
    await cut();
    await sleep(SETTLE_MS);
    const outcomes = await probeUntilStable(client);
    print(`${describeLeaders(client)}\n${formatOutcomes(outcomes)}`);
    await heal();
    await awaitHealthy();
    verify(listFailures(await probeUntilStable(client)).length === 0, `every call succeeds after the cut by ${method}`);
    return outcomes;
  }

  const injected = await measure(
    'injection',
    () => concord('partition', ...sides[0], '|', ...sides[1], '--yes'),
    () => concord('heal'),
  );
  const [left = [], right = []] = sides.map((side) => machines.filter(({ name }) => side.includes(name)));
  const setFirewalls = (isCut: boolean) => {
    for (const machine of left) machine.dropPacketsFrom(isCut ? right : []);
    for (const machine of right) machine.dropPacketsFrom(isCut ? left : []);
  };
  const real = await measure(
    'nftables',
    () => setFirewalls(true),
    () => setFirewalls(false),
  );

  verify(isDeepStrictEqual(injected, real), 'each service has the same outcomes on each node');
  const failures = listFailures(real);
  verify(!failures.includes(ANY_NODE), 'every call that names no node succeeds');
  verify(failures.length > 0, 'the partition makes some calls fail that name a node');
  return `${Object.values(real).flatMap(Object.values).length} equal outcomes, of which ${failures.length} are failures`;
}

/** The first calls after a change can still be waiting for a dead connection or a former leader. */
async function probeUntilStable(client: Cluster): Promise<Outcomes> {
  let outcomes = await probeServices(client);
  for (let round = 1; round < ROUNDS_MAX; round++) {
    const previous = outcomes;
    outcomes = await probeServices(client);
    if (isDeepStrictEqual(previous, outcomes)) return outcomes;
  }
  throw new Error(`the outcomes still change after ${ROUNDS_MAX} rounds:\n${formatOutcomes(outcomes)}`);
}

/** Returns the node of each failed call. */
function listFailures(outcomes: Outcomes): string[] {
  return Object.values(outcomes).flatMap((row) => Object.keys(row).filter((node) => row[node] === 'failed'));
}

function describeLeaders(client: Cluster): string {
  return `leaders: ${client.groups.map((group) => `${group}=${client.leaderOf(group)}`).join(' ')}`;
}

function formatOutcomes(outcomes: Outcomes): string {
  const nodes = Object.keys(Object.values(outcomes)[0] ?? {}).sort();
  const rows = Object.keys(outcomes)
    .sort()
    .map((call) => [call, ...nodes.map((node) => outcomes[call]?.[node] ?? '')]);
  return formatMarkdownTable(['Call', ...nodes], rows);
}

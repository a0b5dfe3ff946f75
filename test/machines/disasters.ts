/**
 * Disaster scenarios. Each applies the manual's recovery steps under a checking client, and returns its report line.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { NODE_CONFIG_FILE } from '../../protocol/config/settings.js';
import { print, verify } from '../support/report.js';
import { type AuditResult, CheckingClient } from './checking-client.js';
import type { SimulatedMachine } from './machine.js';
import { addNode, awaitOutput, NODE_SCRIPT, runConcord, type SimulatedSite } from './site.js';

const DATA_DIRECTORY = '/var/lib/concord';
const PARTITION_MS = 60_000;
/** How long the load runs before and after each failure. */
const LOAD_DURATION_MS = 3000;

const addressOf = (machine: SimulatedMachine) => `${machine.address}:7101`;
const formatSeconds = (ms: number) => `${(ms / 1000).toFixed(1)} s`;
const startNode = (machine: SimulatedMachine) =>
  machine.start([NODE_SCRIPT, '--config', NODE_CONFIG_FILE], null).stdout?.resume();

/** Sets up a cluster with one machine for each list of `setup` flags, in order. */
async function setUpCluster(
  site: SimulatedSite,
  flagsPerMachine: readonly string[][],
): Promise<[SimulatedMachine, ...SimulatedMachine[]]> {
  const first = site.addMachine();
  await first.startAndAwaitOutput([NODE_SCRIPT, 'setup', ...(flagsPerMachine[0] ?? [])], /\| sudo concord-node setup/);
  const others: SimulatedMachine[] = [];
  for (const flags of flagsPerMachine.slice(1)) {
    const machine = site.addMachine();
    await addNode(machine, first, flags);
    others.push(machine);
  }
  await awaitOutput(first, ['health'], /^healthy/);
  return [first, ...others];
}

const setUpThreeNodes = (site: SimulatedSite) =>
  setUpCluster(site, [[], [], []]) as Promise<[SimulatedMachine, SimulatedMachine, SimulatedMachine]>;

async function issueSecret(machine: SimulatedMachine, ...args: string[]): Promise<string> {
  const output = await runConcord(machine, 'user', 'checker', ...args);
  return /checker@\S+/.exec(output)?.[0] ?? '';
}

/** Writes the nodes' host names to the client's /etc/hosts, in place of a DNS server. Returns their addresses. */
function publishHostNames(client: CheckingClient, machines: readonly SimulatedMachine[]): string[] {
  writeFileSync(
    client.machine.hostPathOf('/etc/hosts'),
    machines.map(({ address, name }) => `${address} ${name}\n`).join(''),
  );
  return machines.map(({ name }) => `${name}:7101`);
}

async function startClient(
  site: SimulatedSite,
  machines: readonly [SimulatedMachine, ...SimulatedMachine[]],
): Promise<CheckingClient> {
  const client = new CheckingClient(site.addMachine());
  const all = [...machines, client.machine];
  for (const machine of all) for (const other of all) if (machine !== other) machine.pinArpEntry(other);
  await client.connect(publishHostNames(client, machines), await issueSecret(machines[0], 'write', 'all'));
  await sleep(LOAD_DURATION_MS);
  return client;
}

async function runAudit(client: CheckingClient): Promise<AuditResult> {
  await sleep(LOAD_DURATION_MS);
  const audit = await client.audit();
  verify(audit.duplicated === 0, 'no retried message was stored twice');
  verify(audit.reusedTokens === 0, 'every fencing token was higher than the previous token');
  verify(audit.isCurrent, 'the key and the file have their last acknowledged values');
  return audit;
}

function formatAudit({ lost, acknowledged, longestStall_ms }: AuditResult): string {
  return `${lost} of ${acknowledged} messages lost, longest stall ${formatSeconds(longestStall_ms)}`;
}

async function runLosslessAudit(client: CheckingClient): Promise<string> {
  const audit = await runAudit(client);
  verify(audit.lost === 0, formatAudit(audit));
  return formatAudit(audit);
}

function replaceAddresses(machine: SimulatedMachine, changes: ReadonlyMap<string, string>): void {
  const path = machine.hostPathOf(NODE_CONFIG_FILE);
  writeFileSync(
    path,
    readFileSync(path, 'utf8').replace(/[\d.]+:7101/g, (old) => changes.get(old) ?? old),
  );
}

async function partitionAllNodes(site: SimulatedSite): Promise<string> {
  const machines = await setUpThreeNodes(site);
  const client = await startClient(site, machines);
  for (const machine of machines) machine.setIsolated(true);
  await sleep(PARTITION_MS);
  for (const machine of machines) machine.setIsolated(false);
  const resumed_ms = await client.awaitProbeSuccess();
  await awaitOutput(machines[0], ['health'], /^healthy/);
  return `${await runLosslessAudit(client)}; service resumed ${formatSeconds(resumed_ms)} after the partition healed`;
}

async function changeAllAddresses(site: SimulatedSite): Promise<string> {
  const machines = await setUpThreeNodes(site);
  const client = await startClient(site, machines);
  const changes = new Map<string, string>();
  for (const [index, machine] of machines.entries()) {
    const old = addressOf(machine);
    machine.changeAddress(101 + index);
    changes.set(old, addressOf(machine));
  }
  publishHostNames(client, machines);
  await Promise.all(machines.map((machine) => machine.stop('SIGTERM')));
  for (const machine of machines) {
    replaceAddresses(machine, changes);
    startNode(machine);
  }
  await client.awaitProbeSuccess();
  for (const machine of machines) await awaitOutput(machines[0], ['nodes'], new RegExp(addressOf(machine)));
  await awaitOutput(machines[0], ['health'], /^healthy/);
  return runLosslessAudit(client);
}

/**
 * Destroys two of three nodes and recovers from the third. Acknowledged messages can be lost, because the surviving
 * node may lag behind the majority.
 */
async function loseTwoOfThreeNodes(site: SimulatedSite): Promise<string> {
  const [m1, m2, m3] = await setUpThreeNodes(site);
  const client = await startClient(site, [m1, m2, m3]);
  await Promise.all([m1.destroy(), m2.destroy()]);
  await m3.stop('SIGTERM');
  print((await m3.run([NODE_SCRIPT, 'recover', '--output', '/root/recovered.backup', DATA_DIRECTORY])).trimEnd());
  await runConcord(m3, 'backup', '--verify', '/root/recovered.backup');
  await m3.run([NODE_SCRIPT, 'reset', '--yes', '--force']);
  await m3.startAndAwaitOutput(
    [NODE_SCRIPT, 'setup', '--from', '/root/recovered.backup'],
    /\| sudo concord-node setup/,
  );
  await client.connect([addressOf(m3)], await issueSecret(m3, 'secret'));
  await addNode(site.addMachine(), m3);
  await addNode(site.addMachine(), m3);
  await awaitOutput(m3, ['health'], /^healthy/);
  return formatAudit(await runAudit(client));
}

async function loseTwoOfFiveNodes(site: SimulatedSite): Promise<string> {
  const machines = await setUpCluster(site, [['--replicas', '5'], [], [], [], []]);
  await awaitOutput(machines[0], ['status'], /survives.* 2 node.*/);
  const client = await startClient(site, machines);
  await Promise.all(machines.slice(0, 2).map((machine) => machine.destroy()));
  await client.awaitProbeSuccess();
  return runLosslessAudit(client);
}

async function loseZone(site: SimulatedSite): Promise<string> {
  const zones = ['a', 'a', 'b', 'b', 'c', 'c'];
  const machines = await setUpCluster(
    site,
    zones.map((zone) => ['--zone', zone]),
  );
  await awaitOutput(machines[0], ['status'], /survives.* 1 zone.*/);
  const client = await startClient(site, machines);
  await Promise.all(machines.filter((_, index) => zones[index] === 'a').map((machine) => machine.destroy()));
  await client.awaitProbeSuccess();
  return runLosslessAudit(client);
}

export const DISASTERS = {
  partition: partitionAllNodes,
  addresses: changeAllAddresses,
  'two-of-three': loseTwoOfThreeNodes,
  'two-of-five': loseTwoOfFiveNodes,
  zone: loseZone,
};

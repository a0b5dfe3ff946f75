/** Rare failures, each with the manual's remedy and a checking client. A scenario returns its line of the report. */
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { NODE_CONFIG_FILE } from '../../protocol/settings.js';
import { type Audit, CheckingClient } from './checking-client.js';
import type { Machine } from './machine.js';
import { addNode, awaitOutput, concordOn, NODE, need, print, type Site } from './site.js';

const DATA = '/var/lib/concord';
const PARTITION_MS = 60_000;
/** The load runs for this long before and after each failure. */
const LOAD_MS = 3000;

const addressOf = (machine: Machine) => `${machine.address}:7101`;
const seconds = (ms: number) => `${(ms / 1000).toFixed(1)} s`;
const startNode = (machine: Machine) => machine.start([NODE, '--config', NODE_CONFIG_FILE], null).stdout?.resume();

/** Sets up one machine per list of flags, in order. */
async function setUpCluster(site: Site, flagsOfMachines: readonly string[][]): Promise<[Machine, ...Machine[]]> {
  const first = site.addMachine();
  await first.until([NODE, 'setup', ...(flagsOfMachines[0] ?? [])], /\| sudo concord-node setup/);
  const others: Machine[] = [];
  for (const flags of flagsOfMachines.slice(1)) {
    const machine = site.addMachine();
    await addNode(machine, first, flags);
    others.push(machine);
  }
  await awaitOutput(first, ['health'], /^healthy/);
  return [first, ...others];
}

const setUpThree = (site: Site) => setUpCluster(site, [[], [], []]) as Promise<[Machine, Machine, Machine]>;

async function secretFrom(machine: Machine, ...words: string[]): Promise<string> {
  const output = await concordOn(machine, 'user', 'checker', ...words);
  return /checker@\S+/.exec(output)?.[0] ?? '';
}

/** Gives the client the host names of the nodes, as a DNS server would. */
function publishNames(client: CheckingClient, machines: readonly Machine[]): string[] {
  writeFileSync(
    client.machine.pathOf('/etc/hosts'),
    machines.map(({ address, name }) => `${address} ${name}\n`).join(''),
  );
  return machines.map(({ name }) => `${name}:7101`);
}

async function startClient(site: Site, machines: readonly [Machine, ...Machine[]]): Promise<CheckingClient> {
  const client = new CheckingClient(site.addMachine());
  const all = [...machines, client.machine];
  for (const one of all) for (const other of all) if (one !== other) one.pinNeighbour(other);
  await client.connect(publishNames(client, machines), await secretFrom(machines[0], 'write', 'all'));
  await sleep(LOAD_MS);
  return client;
}

async function auditOf(client: CheckingClient): Promise<Audit> {
  await sleep(LOAD_MS);
  const audit = await client.audit();
  need(audit.duplicated === 0, 'no retried message was stored twice');
  need(audit.reusedTokens === 0, 'every fencing token was higher than the previous token');
  need(audit.isCurrent, 'the key and the file have their last acknowledged values');
  return audit;
}

function summaryOf({ lost, acknowledged, longestStall_ms }: Audit): string {
  return `${lost} of ${acknowledged} messages lost, longest stall ${seconds(longestStall_ms)}`;
}

async function losslessSummary(client: CheckingClient): Promise<string> {
  const audit = await auditOf(client);
  need(audit.lost === 0, summaryOf(audit));
  return summaryOf(audit);
}

function replaceAddresses(machine: Machine, changes: ReadonlyMap<string, string>): void {
  const path = machine.pathOf(NODE_CONFIG_FILE);
  writeFileSync(
    path,
    readFileSync(path, 'utf8').replace(/[\d.]+:7101/g, (old) => changes.get(old) ?? old),
  );
}

async function partition(site: Site): Promise<string> {
  const machines = await setUpThree(site);
  const client = await startClient(site, machines);
  for (const machine of machines) machine.isolate(true);
  await sleep(PARTITION_MS);
  for (const machine of machines) machine.isolate(false);
  const resumed_ms = await client.awaitService();
  await awaitOutput(machines[0], ['health'], /^healthy/);
  return `${await losslessSummary(client)}; service resumed ${seconds(resumed_ms)} after the partition healed`;
}

async function allAddressesChange(site: Site): Promise<string> {
  const machines = await setUpThree(site);
  const client = await startClient(site, machines);
  const changes = new Map<string, string>();
  for (const [index, machine] of machines.entries()) {
    const old = addressOf(machine);
    machine.renumber(101 + index);
    changes.set(old, addressOf(machine));
  }
  publishNames(client, machines);
  await Promise.all(machines.map((machine) => machine.stop('SIGTERM')));
  for (const machine of machines) {
    replaceAddresses(machine, changes);
    startNode(machine);
  }
  await client.awaitService();
  for (const machine of machines) await awaitOutput(machines[0], ['nodes'], new RegExp(addressOf(machine)));
  await awaitOutput(machines[0], ['health'], /^healthy/);
  return losslessSummary(client);
}

/** Acknowledged messages can be lost here, because the survivor may lag behind the majority. */
async function twoOfThreeLost(site: Site): Promise<string> {
  const [m1, m2, m3] = await setUpThree(site);
  const client = await startClient(site, [m1, m2, m3]);
  await Promise.all([m1.destroy(), m2.destroy()]);
  await m3.stop('SIGTERM');
  print((await m3.run([NODE, 'recover', '--output', '/root/recovered.backup', DATA])).trimEnd());
  await concordOn(m3, 'backup', '--verify', '/root/recovered.backup');
  await m3.run([NODE, 'reset', '--yes', '--force']);
  await m3.until([NODE, 'setup', '--from', '/root/recovered.backup'], /\| sudo concord-node setup/);
  await client.connect([addressOf(m3)], await secretFrom(m3, 'secret'));
  await addNode(site.addMachine(), m3);
  await addNode(site.addMachine(), m3);
  await awaitOutput(m3, ['health'], /^healthy/);
  return summaryOf(await auditOf(client));
}

async function twoOfFiveLost(site: Site): Promise<string> {
  const machines = await setUpCluster(site, [['--replicas', '5'], [], [], [], []]);
  await awaitOutput(machines[0], ['status'], /survives.* 2 node.*/);
  const client = await startClient(site, machines);
  await Promise.all(machines.slice(0, 2).map((machine) => machine.destroy()));
  await client.awaitService();
  return losslessSummary(client);
}

async function zoneLost(site: Site): Promise<string> {
  const zones = ['a', 'a', 'b', 'b', 'c', 'c'];
  const machines = await setUpCluster(
    site,
    zones.map((zone) => ['--zone', zone]),
  );
  await awaitOutput(machines[0], ['status'], /survives.* 1 zone.*/);
  const client = await startClient(site, machines);
  await Promise.all(machines.filter((_, index) => zones[index] === 'a').map((machine) => machine.destroy()));
  await client.awaitService();
  return losslessSummary(client);
}

async function firstNodeWiped(site: Site): Promise<string> {
  const [m1, m2, m3] = await setUpThree(site);
  const client = await startClient(site, [m1, m2, m3]);
  await m1.stop('SIGKILL');
  rmSync(m1.pathOf(DATA), { recursive: true });
  mkdirSync(m1.pathOf(DATA), { mode: 0o700 });
  const refusal = await m1.run([NODE, '--config', NODE_CONFIG_FILE]).catch((error: Error) => error.message);
  need(/ended with 2: .*has no data/s.test(refusal), `the wiped node refuses to start: ${refusal.trim()}`);
  await concordOn(m2, 'remove', 'n1', '--force', '--yes');
  await m1.run([NODE, 'reset', '--yes']);
  await addNode(m1, m2);
  await awaitOutput(m1, ['health'], /^healthy/);
  return losslessSummary(client);
}

export const DISASTERS = {
  partition,
  addresses: allAddressesChange,
  'two-of-three': twoOfThreeLost,
  'two-of-five': twoOfFiveLost,
  zone: zoneLost,
  wiped: firstNodeWiped,
};

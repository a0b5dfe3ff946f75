/** The procedures of node/docs/maintenance.md. */
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { parse, stringify } from 'yaml';
import { NODE_CONFIG_FILE } from '../../../protocol/config/settings.js';
import { verify } from '../../support/report.js';
import type { SimulatedMachine } from '../machine.js';
import { parseInvitation } from '../site.js';
import { DATA_DIRECTORY, HOME, type Operator } from './operator.js';
import { awaitSafety, SAFETY_HEADING, survive } from './safety.js';
import type { Runbook, Section } from './section.js';

async function waitUntilSafe(operator: Operator, section: Section): Promise<void> {
  await section.run(operator.m1);
}

async function drain(operator: Operator, section: Section): Promise<void> {
  const { m1, m2 } = operator;
  await operator.run(m1, 'sudo concord transfer n1 --all');
  await section.run(m1, 1);
  await operator.run(m2, "sudo concord node n1 | grep 'leads 0 .*avoided drained'");
  await operator.checkCluster(m1);
  await section.run(m1);
  await operator.awaitOutput(m2, "sudo concord node n1 | grep -c 'leads [1-9]'", '1');
}

/** The "new release" is this build. The release suite `upgrade` upgrades from earlier releases. */
async function upgrade(operator: Operator, section: Section): Promise<void> {
  const { m1, m2, m3 } = operator;
  await section.run(m1, 2);
  const commandsPerNode = section.remaining.length;
  verify(section.remaining.at(-1)?.includes('/readyz/quorum') === true, 'the last step waits for a quorum');
  for (const machine of [m1, m2, m3]) appendFileSync(machine.hostPathOf(NODE_CONFIG_FILE), 'http: 127.0.0.1:7181\n');
  for (const machine of [m1, m2]) {
    await section.run(machine);
    section.rewind(commandsPerNode);
  }
  await section.run(m3, 1);
  await operator.storeLargeFiles(m1);
  await awaitSafety(
    operator,
    [m3],
    () => section.run(m3, 1),
    () => section.run(m3),
  );
  await survive(operator, m1, [m3]);
}

async function compact(operator: Operator, section: Section): Promise<void> {
  await section.run(operator.m1);
  await operator.checkCluster(operator.m1);
}

async function addNode(operator: Operator, section: Section): Promise<void> {
  const { m1, m4 } = operator;
  await awaitSafety(operator, [m4], async () => operator.join(await section.run(m1), m4));
  await survive(operator, m1, [m4]);
}

/** The node on m4, which must take over, still lacks files when the removal begins. */
async function removeNode(operator: Operator, section: Section): Promise<void> {
  const { m1, m2, m3, m4 } = operator;
  await operator.run(m4, 'sudo systemctl stop concord-node');
  // On a busy machine, the removal can outlast the transfer of one round.
  for (let round = 0; round < 2; round++) await operator.storeLargeFiles(m1);
  await awaitSafety(operator, [m4], async () => {
    await operator.run(m4, 'sudo systemctl start concord-node');
    await operator.awaitOutput(m1, 'sudo concord status', 'up 4 of 4');
    await section.run(m1);
    await operator.reset(m3);
  });
  await survive(operator, m2, [m4]);
}

/** Replaces two nodes in a row and then fails the third, so that only the new nodes are left to serve the files. */
async function replaceNode(operator: Operator, section: Section): Promise<void> {
  const { m1, m2, m4 } = operator;
  const commandCount = section.remaining.length;
  const replace = async (machine: SimulatedMachine, id: string) => {
    await operator.crash(machine);
    m2.limitIncomingBandwidth(null);
    // The wiped machine serves as the new one, because later sections run commands on it.
    await operator.run(
      machine,
      `sudo rm -r /etc/concord /etc/systemd/system/concord-node.service ${DATA_DIRECTORY} ${HOME}/.config`,
    );
    const output = await section.run(m1, commandCount, { n2: id });
    await awaitSafety(operator, [machine], () => operator.join(output, machine));
  };
  await replace(m2, 'n2');
  section.rewind(commandCount);
  await replace(m4, 'n4');
  await survive(operator, m1, [m2, m4]);
}

async function replaceLostData(operator: Operator, section: Section): Promise<void> {
  const { m1, m2 } = operator;
  await operator.crash(m1);
  await operator.run(m1, `sudo find ${DATA_DIRECTORY} -mindepth 1 -delete`);
  const refusal = await operator.run(m1, `sudo concord-node --config ${NODE_CONFIG_FILE}`, 2);
  verify(refusal.includes('has no data'), 'the node refuses to start without its data');
  const invitation = parseInvitation(await section.run(m2, 3));
  await awaitSafety(operator, [m1], () => section.run(m1, undefined, { INVITATION: invitation }));
  await survive(operator, m2, [m1]);
}

/** The block holds settings. Its lines replace the same settings of the node on m2. */
async function changeAddress(operator: Operator, section: Section): Promise<void> {
  const { m1, m2, m4 } = operator;
  const changes = parse(section.remaining.map(() => section.take().text).join('\n'));
  await operator.run(m2, 'sudo systemctl stop concord-node');
  for (const machine of [m1, m2, m4])
    await operator.run(machine, `sudo ip address add ${machine.address.replace('10.0.', '10.1.')}/24 dev eth`);
  await operator.run(m2, `sudo ip address del ${m2.address}/24 dev eth && sudo ip route add default dev eth`);
  const path = m2.hostPathOf(NODE_CONFIG_FILE);
  writeFileSync(path, stringify({ ...parse(readFileSync(path, 'utf8')), ...changes }));
  await operator.run(m2, `sudo concord-node --check --config ${NODE_CONFIG_FILE}`);
  await operator.run(m2, 'sudo systemctl start concord-node');
  await operator.awaitOutput(m1, 'sudo concord nodes', '10.1.0.12:7101');
  await operator.checkCluster(m2);
}

export const MAINTENANCE: Runbook = {
  page: 'maintenance',
  prepare: (operator) => operator.setUpCluster(),
  procedures: {
    [SAFETY_HEADING]: waitUntilSafe,
    'Draining a node': drain,
    'Rolling upgrade': upgrade,
    'Disk full: reclaiming disk space': compact,
    'Reclaiming the space of removed files': compact,
    'Adding a node': addNode,
    'Removing a node': removeNode,
    'Replacing a failed node': replaceNode,
    'A node that has lost its data': replaceLostData,
    'Changing node addresses': changeAddress,
  },
};

/** The procedures of node/docs/maintenance.md. */
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { parse, stringify } from 'yaml';
import { NODE_CONFIG_FILE } from '../../../protocol/config/settings.js';
import { verify } from '../../support/report.js';
import { parseInvitation } from '../site.js';
import { DATA_DIRECTORY, HOME, type Operator } from './operator.js';
import type { Runbook, Section } from './section.js';

/** The "new release" is this build. The release suite `upgrade` upgrades from earlier releases. */
async function upgrade(operator: Operator, section: Section): Promise<void> {
  const { m1, m2, m3 } = operator;
  await section.run(m1, 2);
  const commandsPerNode = section.remaining.length;
  for (const machine of [m1, m2, m3]) {
    appendFileSync(machine.hostPathOf(NODE_CONFIG_FILE), 'http: 127.0.0.1:7181\n');
    verify(section.remaining.at(-1)?.includes('/readyz/quorum') === true, 'the last step waits for a quorum');
    await section.run(machine);
    if (machine !== m3) section.rewind(commandsPerNode);
  }
  await operator.checkCluster(m1);
}

async function compact(operator: Operator, section: Section): Promise<void> {
  await section.run(operator.m1);
  await operator.checkCluster(operator.m1);
}

async function addNode(operator: Operator, section: Section): Promise<void> {
  await operator.join(await section.run(operator.m1), operator.m4);
  await operator.checkCluster(operator.m4);
}

async function removeNode(operator: Operator, section: Section): Promise<void> {
  await section.run(operator.m1);
  await operator.reset(operator.m3);
  await operator.checkCluster(operator.m1);
}

async function replaceNode(operator: Operator, section: Section): Promise<void> {
  const { m1, m2 } = operator;
  await operator.crash(m2);
  const output = await section.run(m1);
  // The wiped machine serves as the new one, because the next section runs commands on m2.
  await operator.run(
    m2,
    `sudo rm -r /etc/concord /etc/systemd/system/concord-node.service ${DATA_DIRECTORY} ${HOME}/.config`,
  );
  await operator.join(output, m2);
  await operator.checkCluster(m2);
}

async function replaceLostData(operator: Operator, section: Section): Promise<void> {
  const { m1, m2 } = operator;
  await operator.crash(m1);
  await operator.run(m1, `sudo find ${DATA_DIRECTORY} -mindepth 1 -delete`);
  const refusal = await operator.run(m1, `sudo concord-node --config ${NODE_CONFIG_FILE}`, 2);
  verify(refusal.includes('has no data'), 'the node refuses to start without its data');
  const invitation = parseInvitation(await section.run(m2, 3));
  await section.run(m1, undefined, { INVITATION: invitation });
  await operator.checkCluster(m1);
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

/** The procedures of node/docs/deployment.md. */
import { cpSync } from 'node:fs';
import { HOME, type Operator } from './operator.js';
import type { Runbook, Section } from './section.js';

const INSTALL_REASON = 'needs the npm registry; the release suite `packages:install` tests this method';
const NODE_NUMBERS = [1, 2, 3];

async function setUp(operator: Operator, section: Section): Promise<void> {
  const { m1, m2, m3 } = operator;
  await operator.join(await section.run(m1), m2, m3);
  await operator.checkCluster(m1);
}

async function drainDistantNode(operator: Operator, section: Section): Promise<void> {
  const { m1, m2 } = operator;
  await section.run(m1);
  await operator.run(m2, 'sudo systemctl stop concord-node');
  await operator.readBack(m1);
  await operator.run(m2, 'sudo systemctl start concord-node');
  await operator.awaitOutput(m1, 'sudo concord node n3', 'leads 0');
  await operator.checkCluster(m1);
}

async function reset(operator: Operator, section: Section): Promise<void> {
  await section.run(operator.m3);
  await operator.checkIsReset(operator.m3);
  await operator.checkCluster(operator.m1);
}

/** The comments in this block show the output of a cluster of five nodes. */
async function raiseReplicationFactor(operator: Operator, section: Section): Promise<void> {
  const { m1, m3, m4, m5 } = operator;
  await operator.join(await operator.run(m1, 'sudo concord invite'), m3, m4, m5);
  const awaitComment = async () => {
    const [command = '', comment = ''] = section.take().text.split(/ +# /);
    await operator.awaitOutput(m1, command, comment);
  };
  await awaitComment();
  await section.run(m1, 1);
  await awaitComment();
  await operator.checkCluster(m5);
  // The remaining sections need the machines and their port.
  for (const machine of operator.machines) await operator.crash(machine);
  for (const machine of operator.machines) await operator.run(machine, 'sudo rm -r /etc/concord');
}

async function startManually(operator: Operator, section: Section): Promise<void> {
  const { m1 } = operator;
  const { text } = section.take();
  operator.storedRounds = 0;
  // The second start is on nodes that hold data and have been idle.
  for (const isRestart of [false, true]) {
    for (const n of NODE_NUMBERS) {
      const command = text.replace(/(?<=--id n|--listen \S+710|--data \S+n)1\b/g, `${n}`);
      await operator.startNode(m1, command, `data/n${n}`);
    }
    await operator.checkData(m1, '127.0.0.1:7103');
    if (!isRestart) for (const n of NODE_NUMBERS) await operator.awaitIdle(m1, `${HOME}/data/n${n}`);
    await m1.stop('SIGTERM');
  }
}

async function moveLocalCluster(operator: Operator, section: Section): Promise<void> {
  const { m1, m2, m3, m4 } = operator;
  operator.storedRounds = 0;
  // Without --data, the local cluster would be the one of this checkout.
  await operator.run(m4, 'concord up --data data/local 3>&-');
  await operator.checkData(m4, '127.0.0.1:7101');
  for (const n of NODE_NUMBERS) await operator.awaitIdle(m4, `${HOME}/data/local/n${n}`);
  await operator.run(m4, 'concord down --data data/local');
  await section.run(m4, 1);
  const { text } = section.take();
  for (const [index, machine] of [m1, m2, m3].entries()) {
    const id = `n${index + 1}`;
    cpSync(m4.hostPathOf(`${HOME}/data/local/${id}`), machine.hostPathOf(`${HOME}/${id}`), { recursive: true });
    cpSync(m4.hostPathOf(`${HOME}/certs`), machine.hostPathOf(HOME), { recursive: true });
    await operator.startNode(machine, text.replace(/(?<=--id |--data )n1\b/g, id), id);
  }
  const certificates = ['cert', 'key', 'ca'].map((name) => `${HOME}/${name}.pem`);
  await operator.checkData(m1, `${m3.address}:7101`, certificates);
}

export const DEPLOYMENT: Runbook = {
  page: 'deployment',
  procedures: {
    Deployment: setUp,
    'Two near nodes and a distant third': drainDistantNode,
    'Resetting a machine': reset,
    'Replication factor and zones': raiseReplicationFactor,
    'Starting nodes manually': startManually,
    'Moving a local cluster to several machines': moveLocalCluster,
  },
  notRun: [
    {
      text: 'sudo git clone https://git.example/concord.git /opt/concord\ncd /opt/concord && sudo npm install --global .',
      reason: INSTALL_REASON,
    },
    { text: 'sudo npm install --global --install-links git+https://git.example/concord.git', reason: INSTALL_REASON },
  ],
};

/** The procedures of node/docs/certificates.md. */
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { TestCertificateAuthority } from '../../support/certificate-authority.js';
import { verify } from '../../support/report.js';
import { HOME, type Operator } from './operator.js';
import type { Runbook, Section } from './section.js';

const OPERATOR_SECRET_FILE = `${HOME}/.config/concord/concord.secret`;

function parseSecret(output: string): string {
  const secret = /\S+@concord\/\S+/.exec(output)?.[0];
  if (secret === undefined) throw new Error(`no secret in ${output}`);
  return `${secret}\n`;
}

async function rotate(operator: Operator, section: Section): Promise<void> {
  const { m1, m2, m3, m4 } = operator;
  const readCertificate = () => readFileSync(m3.hostPathOf('/etc/concord/certificates/cert.pem'), 'utf8');
  const oldCertificate = readCertificate();
  const resizerFile = m4.hostPathOf(`${HOME}/resizer.secret`);
  writeFileSync(resizerFile, parseSecret(await operator.run(m1, 'sudo concord user resizer write all')), {
    mode: 0o600,
  });

  await section.run(m1, 1);
  appendFileSync(resizerFile, parseSecret(await section.run(m1, 1)));
  for (const [user, machine] of Object.entries({ 'ann-n2': m2, 'ann-n3': m3 })) {
    const output = await operator.run(m1, `concord --connect concord user ${user} secret`);
    appendFileSync(machine.hostPathOf(OPERATOR_SECRET_FILE), parseSecret(output));
  }
  await section.run(m1);

  verify(readCertificate() !== oldCertificate, 'the nodes have a new certificate');
  await operator.checkCluster(m3);
  await operator.run(m2, 'concord --connect concord users');
  await operator.run(m4, `concord --connect ${m1.address}:7101 --secret-file resizer.secret enqueue thumbnail`);
}

/** Gives a certificate to a node that has stored data without one. */
async function useOwnAuthority(operator: Operator, section: Section): Promise<void> {
  const { m5 } = operator;
  for (const machine of operator.activeMachines) await operator.crash(machine);
  const { cert, key, ca } = new TestCertificateAuthority().issueNodeCertificate('concord.example.com');
  const settings = 'id: n1\ndata: data\nlisten: 127.0.0.1:7101\npeers: { n1: "127.0.0.1:7101" }\n';
  const certificates = { 'tls.crt': cert, 'tls.key': key, 'ca.crt': ca };
  for (const [name, text] of Object.entries({ ...certificates, 'node.yaml': settings }))
    writeFileSync(m5.hostPathOf(`${HOME}/${name}`), text, { mode: 0o600 });
  operator.storedRounds = 0;
  await operator.startNode(m5, 'concord-node --config node.yaml', 'data');
  await operator.checkData(m5, '127.0.0.1:7101');
  await operator.awaitIdle(m5, `${HOME}/data`);
  await m5.stop('SIGTERM');

  await operator.startNode(m5, section.take().text, 'data');
  const paths = Object.keys(certificates).map((name) => `${HOME}/${name}`);
  await operator.checkData(m5, '127.0.0.1:7101', paths);
}

export const CERTIFICATES: Runbook = {
  page: 'certificates',
  prepare: (operator) => operator.setUpCluster(),
  procedures: { 'Rotating the certificate from setup': rotate, 'Using your own CA': useOwnAuthority },
};

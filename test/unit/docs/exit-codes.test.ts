/** Compares the manual's table of exit codes with the systemd unit, the Compose file and the Kubernetes manifest. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { parse, parseAllDocuments } from 'yaml';
import { NODE_EXIT } from '../../../node/process/config/exit-codes.js';
import { renderUnit } from '../../../node/process/setup/systemd-unit.js';
import { projectRoot } from '../../mutations/project-files.js';
import { readExitCodeTable } from '../../support/docs/exit-code-table.js';

const readProjectFile = (path: string) => readFileSync(join(projectRoot(), path), 'utf8');

describe('the table of exit codes', () => {
  const rows = readExitCodeTable();

  it('lists every exit code of a node', () => {
    expect([...new Set(rows.map(({ code }) => code))]).to.deep.equal(Object.values(NODE_EXIT));
  });

  it('states after which codes the systemd unit restarts the node', () => {
    const unit = renderUnit({ program: ['/node', '/main.js'], user: 'concord', writableDirectories: ['/data'] });
    expect(unit.split('\n')).to.include.members(['Restart=always', 'RestartSec=1', 'StartLimitIntervalSec=0']);
    const prevented = /^RestartPreventExitStatus=(.*)$/m.exec(unit)?.[1]?.split(' ').map(Number);
    for (const { code, cause, systemd } of rows.filter((row) => row.systemd !== '-'))
      expect(systemd, cause).to.equal(prevented?.includes(code) ? 'no restart' : 'restart');
  });

  it('promises a restart after every code and after a reboot, as the Compose file and the manifest do', () => {
    for (const { cause, containers } of rows) expect(containers, cause).to.be.oneOf(['restart', '-']);
    const { certs: _, ...services } = parse(readProjectFile('configs/docker-compose.yml'), { merge: true }).services;
    for (const name of Object.keys(services)) expect(services[name].restart, name).to.equal('unless-stopped');
    const objects = parseAllDocuments(readProjectFile('configs/kubernetes.yaml')).map((document) => document.toJS());
    const { restartPolicy = 'Always' } = objects.find((object) => object?.kind === 'StatefulSet').spec.template.spec;
    expect(restartPolicy).to.equal('Always');
  });
});

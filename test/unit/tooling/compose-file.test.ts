/** Tests the gateway's service in the Compose file, without Docker. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { parse } from 'yaml';
import { createGatewayCommand } from '../../../tui/gateway/options.js';
import { projectRoot } from '../../mutations/project-files.js';

describe('the gateway in the Compose file', () => {
  const text = readFileSync(join(projectRoot(), 'configs/docker-compose.yml'), 'utf8');
  const { gateway } = parse(text, { merge: true }).services;

  it('is off by default, and published only on loopback', () => {
    expect(gateway).to.deep.include({ profiles: ['gateway'], ports: ['127.0.0.1:7180:7180'] });
  });

  it("has the nodes' hardening, but not their key", () => {
    expect(gateway).to.deep.include({ read_only: true, cap_drop: ['ALL'] });
    expect(gateway).not.to.have.any.keys('volumes', 'volumes_from');
  });

  it('has a valid command line that accepts the name of its service', () => {
    const command = createGatewayCommand().exitOverride().parse(gateway.command, { from: 'user' });
    expect(command.opts()).to.deep.include({ listen: '[::]:7180', allowHost: ['gateway'] });
  });
});

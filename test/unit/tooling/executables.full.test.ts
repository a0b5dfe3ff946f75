/** Tests that the executables start in the ways that the manual describes. */
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { projectRoot } from '../../mutations/project-files.js';

const VERSION_PATTERN = /^\d+\.\d+\.\d+\n$/;

describe('executables in a source checkout', () => {
  const root = projectRoot();

  it('starts the CLI with `npx concord` without contacting the registry', () => {
    const cache = mkdtempSync(join(tmpdir(), 'concord-npx-'));
    try {
      const env = { ...process.env, npm_config_cache: cache, npm_config_offline: 'true' };
      expect(execFileSync('npx', ['concord', '--version'], { cwd: root, env, encoding: 'utf8' })).to.match(
        VERSION_PATTERN,
      );
    } finally {
      rmSync(cache, { recursive: true });
    }
  });

  it('starts the node through /bin/sh, because `env` takes no options on Alpine', () => {
    const main = join(root, 'dist/node/main.js');
    expect(readFileSync(main, 'utf8')).to.match(/^#!\/bin\/sh\n/);
    expect(execFileSync(main, ['--version'], { encoding: 'utf8' })).to.match(VERSION_PATTERN);
  });

  it('refuses to start the node on a Node.js that is too old', () => {
    const pretend = "data:text/javascript,Object.defineProperty(process.versions, 'node', { value: '26.0.9' })";
    const args = ['--import', pretend, join(root, 'dist/node/main.js'), '--version'];
    const { status, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8' });
    expect([status, stderr]).to.deep.equal([2, 'concord-node: Node.js 26.0.9 is too old: install 26.1.0 or newer\n']);
  });
});

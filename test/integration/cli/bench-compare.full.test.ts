/** Tests `npm run bench:compare` as a process, with a mock as the only other server. */
import { execFile } from 'node:child_process';
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { expect } from 'chai';
import { describeIf, LINUX } from '../../support/conditional-tests.js';

const PROGRAM = fileURLToPath(new URL('../../bench/compare/main.js', import.meta.url));

/** A `redis-server` that acknowledges every command. Each command of the benchmark contains one asterisk. */
const MOCK_REDIS = `#!${process.execPath}
if (process.argv.includes('--version')) console.log('1.2.3');
else require('net').createServer((socket) => {
  socket.on('data', (chunk) => socket.write('+OK\\r\\n'.repeat(String(chunk).split('*').length - 1)));
  socket.on('error', () => {});
}).listen(process.argv[process.argv.indexOf('--port') + 1], '127.0.0.1');
`;

// The test replaces PATH, in which the supervisor needs `ps` on other platforms.
describeIf(LINUX, 'npm run bench:compare', () => {
  it('measures Concord and the installed server with the largest cache value, and leaves no files', async function () {
    this.timeout(90_000);
    const home = mkdtempSync(join(tmpdir(), 'bench-test-'));
    try {
      writeFileSync(join(home, 'redis-server'), MOCK_REDIS, { mode: 0o755 });
      const load = ['--runs', '1', '--seconds', '0.2', '--in-flight', '1', '--size', '899995'];
      const env = { ...process.env, PATH: home, TMPDIR: home };
      const { stdout, stderr } = await promisify(execFile)(process.execPath, [PROGRAM, ...load], { env });
      expect(stdout.match(/(?<=^ +1 +)\w+/gm)).to.deep.equal(['Concord', 'Redis']);
      expect(stdout).to.not.contain('failed');
      expect(stderr).to.contain('skipping etcd');
      expect(readdirSync(home)).to.deep.equal(['redis-server']);
    } finally {
      rmSync(home, { recursive: true });
    }
  });
});

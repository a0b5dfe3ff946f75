/** Tests `--no-follow` on a healthy cluster in which the first node has a replica of only some shards. */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';

const CLI = fileURLToPath(new URL('../../../tui/main.js', import.meta.url));

describe('--no-follow on a healthy cluster', function () {
  this.timeout(120_000);
  let cluster: TestCluster;

  before(async () => {
    cluster = await startTestCluster({ nodes: 4, settings: { shards: 8, election_ms: 5000 } });
  });
  after(() => cluster?.close());

  function run(line: string): Promise<string> {
    const flags = ['--connect', cluster.addresses[3] ?? '', '--no-follow', '--json', '--timeout', '30s'];
    return new Promise((resolve) =>
      execFile(process.execPath, [CLI, ...flags, ...line.split(' ')], (_, output) => resolve(output)),
    );
  }

  for (const line of ['enqueue 5', 'exec acquire deploy', 'size @n1', 'status', 'queues'])
    it(`runs \`${line}\` or names the leader's address, and calls nothing unavailable`, async () => {
      const output = await run(line);
      expect(output).not.to.match(/unreachable|unavailable/i);
      const { error } = JSON.parse(output);
      if (error === null) return;
      expect(error.code).to.be.oneOf(['NOT_LEADER', 'MOVED']);
      expect(error.details.address).to.be.oneOf(cluster.addresses);
    });
});

/**
 * Tests `concord drill` on real nodes: its rejections, the meaning of `leader`, and its cleanup. example.full.test.ts
 * runs two drills, and the release suite `drills` runs all included drills.
 */
import { spawn } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect } from 'chai';
import { resolveConfigFile } from '../../../tui/supervisor/locate.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { CLI_PROGRAM } from '../../support/processes/programs.js';
import { describeIncludedDrill } from '../../support/tui/drill-cases.js';

const DRILL_DIRECTORY = join(dirname(resolveConfigFile(null)), 'drills');

/** Runs `concord` and returns its exit code and stdout. Sends SIGTERM when the output has `terminateAt`. */
async function runCli(args: readonly string[], terminateAt?: string): Promise<{ code: unknown; text: string }> {
  const child = spawn(process.execPath, [CLI_PROGRAM, ...args], { stdio: ['ignore', 'pipe', 'inherit'] });
  const chunks: Buffer[] = [];
  child.stdout.on('data', (chunk) => {
    chunks.push(chunk);
    if (terminateAt !== undefined && !child.killed && `${Buffer.concat(chunks)}`.includes(terminateAt)) child.kill();
  });
  const code = await new Promise((resolve) => child.on('close', resolve));
  return { code, text: `${Buffer.concat(chunks)}` };
}

describe('concord drill', function () {
  this.timeout(90_000);

  it('exits with code 2 before running a drill if the JUnit report cannot be written', async () => {
    const file = join(tmpdir(), 'no-such-folder', 'drills.xml');
    const { code, text } = await runCli([
      'drill',
      join(DRILL_DIRECTORY, 'leader-killed.yaml'),
      '--json',
      '--junit',
      file,
    ]);
    expect(code).to.equal(2);
    expect(text.trim().split('\n'), 'no verdict').to.have.length(1);
    expect(JSON.parse(text).error.message).to.include(`cannot write ${file}`);
  });

  describe("on the user's cluster", () => {
    let cluster: TestCluster;
    const run = (args: readonly string[], terminateAt?: string) =>
      runCli([...args, '--data', cluster.folder, '--timeout', '30s'], terminateAt);
    const drill = (text: string, args: readonly string[], terminateAt?: string) => {
      const file = join(cluster.folder, 'drill.yaml');
      writeFileSync(file, text);
      return run(['drill', file, '--recordings', cluster.folder, ...args], terminateAt);
    };

    before(async () => {
      cluster = await startTestCluster({ faults: true });
    });

    after(() => cluster.close());

    it('exits with code 2 if the nodes cannot simulate the power failure that the file declares', async () => {
      const { code, text } = await run(['drill', 'power-cut', '--json']);
      expect(code).to.equal(2);
      expect(JSON.parse(text).error.message).to.include('--faults-hold-writes');
    });

    it("keeps the user's data in the queue and the key of its load, and names the command that deletes it", async () => {
      for (const [create, read, remove] of [
        ['produce', 'peek', 'purge'],
        ['write', 'read', 'del'],
      ] as const) {
        await run([create, 'drill', 'precious']);
        const { code, text } = await run(['drill', 'follower-killed', '--json']);
        expect([code, JSON.parse(text).error.code]).to.deep.equal([2, 'USAGE']);
        expect(text).to.include(`concord ${remove} drill`);
        expect((await run([read, 'drill'])).text).to.include('precious');
        await run([remove, 'drill', '--yes']);
      }
    });

    it("passes the manual's drill, whose `leader` leads the drill's queue and not the default queue", async () => {
      const manual = readFileSync(new URL('../../../../tui/docs/drills.md', import.meta.url), 'utf8');
      const [, example = ''] = /## Writing a drill\n[\s\S]*?```yaml\n([\s\S]*?)```/.exec(manual) ?? [];
      const lead = (node: string, queue: string) => `  - { run: transfer ${node} --group ${queue}, within: 30s }\n`;
      const { code, text } = await drill(
        example.replace('steps:\n', `$&${lead('n1', 'drill')}${lead('n3', 'default')}`),
        ['--json'],
      );
      expect(code, text).to.equal(0);
      const { faults, undone } = JSON.parse(text).result;
      expect(faults[1]).to.deep.include({ command: 'kill leader', nodes: ['n1'], old_leader: 'n1', verified: true });
      expect(faults[1].new_term).to.be.above(faults[1].old_term);
      expect(undone).to.deep.equal(['ended `slow` on n2', 'started n1']);
    });

    it("undoes its own faults after SIGTERM, and keeps the user's fault on the same node", async () => {
      await run(['slow', 'n2', '1ms', '--disk']);
      const steps = ['fill n2', 'pause n3', { sleep: '5m' }];
      expect((await drill(JSON.stringify({ version: 1, steps }), [], 'paused n3')).code).to.equal(130);
      const { problems } = JSON.parse((await run(['health', '--json'])).text).result;
      expect(problems.join()).to.include('injected fault: n2 fsync takes 1 ms');
      expect(problems.join()).to.not.match(/full|paused/);
    });
  });
});

describeIncludedDrill('follower-killed', 3);

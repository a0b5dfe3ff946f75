/** Tests `startTestCluster` under a real mocha process, in a project of its own. */
import { execFile } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { startTestCluster } from '../../../tui/testing.js';
import { projectRoot } from '../../mutations/project-files.js';
import { createExampleProject } from '../../support/docs/example-project.js';
import { expectRejection } from '../../support/processes/local-cluster.js';

const MOCHA = join(projectRoot(), 'node_modules/mocha/bin/mocha.js');
const EXIT_TIMEOUT_MS = 90_000;

describe('startTestCluster under mocha', function () {
  this.timeout(120_000);
  let project = '';
  let temp = '';

  before(() => {
    project = createExampleProject(['chai']);
    temp = mkdtempSync(join(tmpdir(), 'mocha-'));
  });
  after(() => {
    for (const directory of [project, temp]) rmSync(directory, { recursive: true, force: true });
  });

  /** `code` is null if mocha had to be killed. The supervisor removes a cluster's directory after its nodes. */
  async function runMocha(source: string, ...flags: string[]) {
    writeFileSync(join(project, 'example.test.mjs'), source);
    const options = { cwd: project, env: { ...process.env, TMPDIR: temp }, timeout: EXIT_TIMEOUT_MS };
    const result = await new Promise<{ code: number | null; output: string }>((resolve) => {
      const child = execFile(process.execPath, [MOCHA, ...flags, 'example.test.mjs'], options, (_, out, err) =>
        resolve({ code: child.exitCode, output: out + err }),
      );
    });
    return { ...result, clusters: readdirSync(temp).filter((name) => name.startsWith('concord-temp-')) };
  }

  function readExample(file: string): string {
    const page = readFileSync(join(projectRoot(), 'protocol/client/docs/testing.md'), 'utf8');
    return /^```javascript\n(.*?)^```/ms.exec(page.slice(page.indexOf(file)))?.[1] ?? '';
  }

  it("describes the cluster after a failed test, with the manual's hook", async () => {
    const { code, output } = await runMocha(readExample('lock.test.mjs').replace('equal(true)', 'equal(false)'));
    expect(code, output).to.equal(1);
    expect(output).to.include('partitioned from client app').and.include('lock billing: held by client-');
  });

  for (const file of ['failover.test.mjs', 'partition.test.mjs', 'lock.test.mjs'])
    it(`passes the manual's ${file} with mocha's default options`, async () => {
      const { code, output, clusters } = await runMocha(readExample(file));
      expect(output).to.include('1 passing');
      expect({ code, clusters }, output).to.deep.equal({ code: 0, clusters: [] });
    });

  it("starts with a loader in NODE_OPTIONS, and loads it in none of the cluster's processes", async () => {
    writeFileSync(join(project, 'loader.cjs'), "require('node:fs').appendFileSync(__dirname + '/loads', 'x');");
    for (const loader of ['./loader.cjs', join(project, 'loader.cjs')]) {
      const { code, output } = await runMocha(`
        import { startTestCluster } from 'concord/testing';
        process.env.NODE_OPTIONS = ${JSON.stringify(`--import ${loader}`)};
        it('starts', async () => (await startTestCluster({ nodes: 1 })).close()).timeout(60_000);`);
      expect(code, output).to.equal(0);
    }
    expect(readdirSync(project)).not.to.include('loads');
  });

  it('exits and leaves no cluster if the hook that starts it times out, and lets other suites pass', async () => {
    const { code, output, clusters } = await runMocha(`
      import { startTestCluster } from 'concord/testing';
      for (const timeout of [1, 60_000])
        describe('timeout ' + timeout, function () {
          this.timeout(timeout);
          let testCluster, cluster;
          before(async () => {
            testCluster = await startTestCluster({ nodes: 1 });
            cluster = await testCluster.connect({ timeout_ms: 30_000 });
          });
          after(function () { this.timeout(60_000); return testCluster?.close(); });
          it('enqueues', () => cluster.queue().enqueue(1));
        });`);
    expect(output).to.include('Timeout of 1ms exceeded').and.include('1 passing');
    expect({ code, clusters }, output).to.deep.equal({ code: 1, clusters: [] });
  });

  it('exits if a root hook of the TDD interface times out, and the teardown then throws', async () => {
    const source = `
      import { startTestCluster } from 'concord/testing';
      let testCluster;
      suiteSetup(async () => { testCluster = await startTestCluster({ nodes: 1 }); });
      suiteTeardown(() => testCluster.close());
      test('never runs', () => {});`;
    const { code, output, clusters } = await runMocha(source, '--ui', 'tdd', '--timeout', '1');
    expect({ code, clusters }, output).to.deep.equal({ code: 2, clusters: [] });
  });

  it('closes a client that is still connecting when an `after` hook closes the cluster', async () => {
    const testCluster = await startTestCluster({ nodes: 1 });
    const [client] = await Promise.all([testCluster.connect({ timeout_ms: 30_000 }), testCluster.close()]);
    await expectRejection(client.queue().size(), 'CLOSED');
  });
});

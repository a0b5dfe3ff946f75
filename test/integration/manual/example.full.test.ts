/** Runs the library's example service and the getting-started project, unmodified. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import { decodeRecording } from '../../../tui/screen/recording/recording-file.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { projectRoot } from '../../mutations/project-files.js';
import { createExampleProject, readExamples, withAddresses } from '../../support/docs/example-project.js';
import { ChildProgram } from '../../support/processes/program.js';

const [EXAMPLE_PROGRAM, CLI_PROGRAM, DRILL_DIRECTORY] = [
  'protocol/client/example.mjs',
  'dist/tui/main.js',
  'configs/drills',
].map((path) => join(projectRoot(), path)) as [string, string, string];
/** Interval between two uploads, in ms. */
const UPLOAD_INTERVAL_MS = 300;

describe('client library examples', function () {
  this.timeout(240_000);
  let cluster: TestCluster;
  let project = '';
  /** Describes the programs of the current test, because a timeout does not show which one has stopped responding. */
  let describePrograms: (() => string) | undefined;

  before(async () => {
    project = createExampleProject();
    cluster = await startTestCluster();
  });

  afterEach(function () {
    if (this.currentTest?.state === 'failed' && describePrograms) console.error(describePrograms());
  });

  after(async () => {
    await cluster?.close();
    rmSync(project, { recursive: true, force: true });
  });

  /** Starts the example service. Resolves, once it listens, to its process and to helpers for HTTP requests. */
  async function startService() {
    const program = new ChildProgram(EXAMPLE_PROGRAM, cluster.addresses.join(), '0');
    await program.waitForOutput('http://');
    const [address = ''] = program.lines;
    const requests: string[] = [];
    const request = async (method: string, path: string, body?: Buffer) => {
      requests.push(`${new Date().toISOString()} ${method} /${path}`);
      const type = { 'content-type': 'image/png' };
      const response = await fetch(`${address}/${path}`, { method, headers: type, ...(body && { body }) });
      const bytes = Buffer.from(await response.arrayBuffer());
      return { status: response.status, type: response.headers.get('content-type'), bytes };
    };
    const requestJson = async (method: string, path: string, body?: Buffer) =>
      JSON.parse((await request(method, path, body)).bytes.toString());
    return { program, request, requestJson, requests };
  }

  it('runs the worker, the producer and the test of the getting-started page', async () => {
    for (const code of readExamples('protocol/client/docs/getting-started.md')) {
      const fileName = code.slice('// '.length, code.indexOf('\n'));
      writeFileSync(join(project, fileName), withAddresses(code, cluster.addresses));
    }
    const worker = new ChildProgram(join(project, 'worker.mjs'));
    await worker.waitForOutput('waiting for jobs');
    const producer = new ChildProgram(join(project, 'producer.mjs'));
    expect([await producer.ended, producer.stdout], producer.stderr).to.deep.equal([0, 'Hello, Ada!\n']);
    worker.process.kill('SIGINT');
    expect(await worker.ended, worker.stderr).to.equal(0);

    const test = new ChildProgram('--test', join(project, 'greetings.test.mjs'));
    expect(await test.ended, test.stdout).to.equal(0);
    expect(test.stdout).to.include('handles jobs after a node crash').and.to.include('pass 1');
  });

  it('loses no upload to the example service during a leader failure, a rolling restart and a killed worker', async () => {
    const [first, second] = [await startService(), await startService()];
    const picture = (i: number) => Buffer.alloc(50_000, i + 1);
    const files = ['leader-killed', 'rolling-restart'].map((name) => join(DRILL_DIRECTORY, `${name}.yaml`));
    const junitFile = join(cluster.folder, 'drills.xml');
    const drill = new ChildProgram(
      CLI_PROGRAM,
      'drill',
      ...files,
      '--data',
      cluster.folder,
      '--json',
      '--junit',
      junitFile,
      '--recordings',
      cluster.folder,
    );
    describePrograms = () =>
      [
        `drill (exit code ${drill.process.exitCode}): ${drill.stdout}${drill.stderr}`,
        `service (exit code ${first.program.process.exitCode}, signalled: ${first.program.process.killed}): ${first.program.stderr}`,
        `last requests before ${new Date().toISOString()}: ${first.requests.slice(-5).join(', ')}`,
      ].join('\n');
    const drillEnded = drill.ended.then(() => true);
    const jobs: number[] = [];
    while (!(await Promise.race([drillEnded, sleep(UPLOAD_INTERVAL_MS, false)])) || jobs.length <= 10) {
      const { size, job, error } = await first.requestJson('PUT', `img/${jobs.length}.png`, picture(jobs.length));
      expect(size, error).to.equal(50_000);
      if (jobs.push(job) === 10) second.program.process.kill('SIGKILL');
    }
    expect(await drill.ended, drill.stdout + drill.stderr).to.equal(0);
    const [killed, restarted] = drill.lines.map((line) => JSON.parse(line).result);
    expect(killed).to.include({ drill: 'leader-killed', passed: true });
    expect(restarted).to.include({ drill: 'rolling-restart', passed: true });
    expect(readFileSync(junitFile, 'utf8')).to.include('<testsuite name="rolling-restart"');
    const recording = decodeRecording(readFileSync(join(cluster.folder, 'leader-killed.recording')), 'leader-killed');
    const eventTexts = recording.stateAt(recording.endTime).feed.map((event) => event.text);
    expect(eventTexts.join('\n')).to.match(/drill started\n(?:.*\n)*.*drill step: kill n\d/);
    // The kill must have caused a failover, or this test would prove nothing.
    expect(eventTexts.join('\n')).to.match(/n\d took over its/);
    expect(recording.opensAt).to.be.within(recording.startTime, recording.endTime);
    for (const [i, job] of jobs.entries()) {
      expect(await first.requestJson('GET', `job/${job}`)).to.deep.include({
        kind: 'completed',
        value: { path: `thumb/${i}.png` },
      });
      const thumb = await first.request('GET', `thumb/${i}.png`);
      expect(thumb).to.deep.include({ status: 200, type: 'image/png', bytes: picture(i).subarray(0, 100) });
    }
    const page = await first.requestJson('GET', '');
    expect(page.pictures).to.have.length(jobs.length);
    expect(page.pictures[0]).to.deep.equal({ path: 'thumb/0.png', views: 1 });
    expect(page.jobs).to.include({ ready: 0, taken: 0, dead: 0 });
    first.program.process.kill('SIGTERM');
    expect(await first.program.ended).to.equal(0);
  });
});

/** Tests the graceful shutdown of workers in a process that has other signal listeners, library copies or threads. */
import { rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { expect } from 'chai';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { createExampleProject, readExamples, withAddresses } from '../../support/docs/example-project.js';
import { ChildProgram } from '../../support/processes/program.js';

const SIGNAL_EXIT = `(await import('node:module')).createRequire(${JSON.stringify(import.meta.url)})(
  ${JSON.stringify(createRequire(import.meta.url).resolve('signal-exit'))},
)((_, signal) => console.log('exit handler', signal));`;

describe('the graceful shutdown of a worker beside other code', function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  let project = '';
  before(async () => {
    cluster = await startTestCluster({ nodes: 1 });
    project = createExampleProject();
  });
  after(async () => {
    if (project !== '') rmSync(project, { recursive: true, force: true });
    await cluster?.close();
  });

  const connecting = () => `connect({ nodes: ${JSON.stringify(cluster.addresses)}, timeout_ms: 30_000 })`;

  /** Starts a worker with one job, which ends `duration_ms` after SIGTERM. A timer keeps the process alive. */
  const startJob = (queue: string, duration_ms: number) => `
    setInterval(() => {}, 1000);
    const queue = (await ${connecting()}).queue('${queue}');
    await queue.produce(1);
    let worker;
    await new Promise((started) => worker = queue.work(async () => {
      started();
      while (worker.state === 'running') await new Promise((resolve) => setTimeout(resolve, 10));
      setTimeout(() => console.log('draining'), 400);
      await new Promise((resolve) => setTimeout(resolve, ${duration_ms}));
      console.log('finished');
    }, { drain_ms: 600_000 }));`;

  async function terminate(source: string): Promise<ChildProgram> {
    const program = ChildProgram.fromSource(`${source} console.log('ready');`);
    await program.waitForOutput('ready');
    program.process.kill('SIGTERM');
    return program;
  }

  async function outcomeOf(program: ChildProgram) {
    await program.ended;
    return [...program.lines.slice(2), program.process.signalCode];
  }

  it('finishes the job, runs the handlers of signal-exit and ends the process, in either load order', async () => {
    const sources = [SIGNAL_EXIT + startJob('first', 500), startJob('last', 500) + SIGNAL_EXIT];
    const expected = ['finished', 'exit handler SIGTERM', 'SIGTERM'];
    expect(await Promise.all(sources.map((source) => terminate(source).then(outcomeOf)))).to.eql([expected, expected]);
  });

  it('runs the handlers of signal-exit and ends the process at a second signal', async () => {
    const program = await terminate(SIGNAL_EXIT + startJob('second', 600_000));
    await program.waitForOutput('draining');
    program.process.kill('SIGTERM');
    expect(await outcomeOf(program)).to.eql(['exit handler SIGTERM', 'SIGTERM']);
  });

  it('lets a job outlast the exit delay of an idle worker in another copy of the library', async () => {
    const copy = join(project, 'copy.mjs');
    writeFileSync(
      copy,
      `import { connect } from 'concord-client'; await (await ${connecting()}).queue('idle').work(() => {}).ready;`,
    );
    const program = await terminate(`await import(${JSON.stringify(copy)}); ${startJob('busy', 7000)}`);
    expect(await outcomeOf(program)).to.eql(['finished', 'SIGTERM']);
  });

  it('warns once in a worker thread that its workers get no signals', async () => {
    const file = join(project, 'warning.mjs');
    writeFileSync(
      file,
      `import { isMainThread, Worker } from 'node:worker_threads';
      import { connect } from 'concord-client';
      if (isMainThread) new Worker(new URL(import.meta.url));
      const cluster = await ${connecting()};
      for (const name of ['a', 'b']) await cluster.queue(name).work(() => {}).close();
      await cluster.close();`,
    );
    const program = new ChildProgram(file);
    expect(await program.ended).to.equal(0);
    expect(program.stderr.match(/ConcordWarning: .*SIGTERM.*`signals: false`/g)).to.have.length(1);
  });

  it("finishes the running job of a worker thread without a warning, with the manual's example", async () => {
    const example = readExamples('protocol/client/docs/workers.md').find((code) => code.includes('worker_threads'));
    const file = join(project, 'thread.mjs');
    writeFileSync(file, withAddresses(example ?? '', cluster.addresses));
    const program = new ChildProgram(file);
    await program.waitForOutput('resizing');
    program.process.kill('SIGTERM');
    expect([await program.ended, program.stderr, program.lines.at(-1)]).to.eql([0, '', 'resized a.png']);
    expect(await (await cluster.connect()).queue('images').counts()).to.include({ ready: 0, taken: 0 });
  });
});

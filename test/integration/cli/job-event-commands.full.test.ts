/** Tests the CLI commands `events` and `result` against a real node. */
import { expect } from 'chai';
import type { Cluster } from '../../../protocol/client/types.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { ChildProgram } from '../../support/processes/program.js';
import { CLI_PROGRAM } from '../../support/processes/programs.js';
import { createCommandContext, runForErrorCode, runForResult, runLine } from '../../support/tui/command-fakes.js';
import { until } from '../../support/until.js';

describe('the commands events and result', function () {
  this.timeout(60_000);
  let nodes: TestCluster;
  let cluster: Cluster;

  before(async () => {
    nodes = await startTestCluster({ nodes: 1 });
    cluster = await nodes.connect({ timeout_ms: 30_000 });
    await cluster.queue('jobs').settings({ keep_ms: 600_000 });
  });

  after(() => nodes?.close());

  const context = () => createCommandContext(cluster);
  const take = async () => {
    await cluster.queue('jobs').produce(1);
    const [message] = await cluster.queue('jobs').consume();
    if (message === undefined) throw new Error('the job was not delivered');
    return message;
  };

  it('waits for a result', async () => {
    const message = await take();
    const waiting = runForResult(context(), `result jobs ${message.id} --wait 30s`);
    await message.ack({ result: { sum: 5 } });
    expect(await waiting).to.deep.equal({
      id: message.id,
      kind: 'completed',
      value: { sum: 5 },
      reason: null,
      replacedBy: null,
    });
  });

  it('marks the reply for a dead or unknown job as a failure', async () => {
    const message = await take();
    await message.reject('no such file');
    expect(await runLine(context(), `result jobs ${message.id}`)).to.deep.include({
      result: { id: message.id, kind: 'dead', value: null, reason: 'no such file', replacedBy: null },
      unwell: true,
    });
    expect(await runLine(context(), 'result jobs 999999')).to.include({ found: false, unwell: true });
  });

  it('rejects a queue that retains no events', async () => {
    for (const line of ['events plain', 'result plain 1'])
      expect(await runForErrorCode(context(), line)).to.equal('INVALID');
  });

  it('returns the events as one reply if lines cannot be printed, after --n events or --wait', async () => {
    const message = await take();
    const onProgress = () => void message.ack({ result: 5 });
    expect(await runForResult({ ...context(), onProgress }, 'events jobs --n 1')).to.deep.equal([
      { id: message.id, kind: 'completed', value: 5, reason: null, replacedBy: null, number: 3, name: null, key: null },
    ]);
    expect(await runForResult(context(), 'events jobs --wait 10ms')).to.deep.equal([]);
  });

  it('prints each event as a line of JSON until it is interrupted', async () => {
    const program = new ChildProgram(CLI_PROGRAM, '--connect', nodes.addresses.join(), 'events', 'jobs');
    try {
      await until(
        'the subscription',
        () => program.stderr.includes('following'),
        () => program.stderr,
      );
      const message = await take();
      await message.ack({ result: 'done' });
      await until(
        'the event',
        () => program.stdout !== '',
        () => program.stderr,
      );
      program.process.kill('SIGINT');
      expect([await program.ended, program.stdout, program.stderr]).to.deep.equal([
        130,
        `{"id":${message.id},"kind":"completed","value":"done","reason":null,"replacedBy":null,"number":4,"name":null,"key":null}\n`,
        'following the events of queue jobs\n',
      ]);
    } finally {
      program.process.kill('SIGKILL');
    }
  });
});

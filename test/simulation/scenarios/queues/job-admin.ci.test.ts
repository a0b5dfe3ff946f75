/** Tests the library calls and CLI commands for jobs by ID, through simulated nodes. */
import { expect } from 'chai';
import type { Cluster, Queue, Task } from '../../../../protocol/client/types.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import { renderJson, renderText } from '../../../../tui/commands/runtime/render.js';
import { createCommandContext, runForErrorCode, runForResult, runLine } from '../../../support/tui/command-fakes.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, leaderOf, STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';

describe('jobs by ID', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let jobs: Queue;

  beforeEach(async () => {
    cluster = await startCluster({ shards: 2, segment_bytes: 4 << 20 });
    client = await cluster.result(cluster.client('a'));
    jobs = client.queue('jobs');
    await cluster.result(jobs.settings({ keep_ms: 600_000, max_deliver: 1 }));
  });

  async function consumeOne() {
    const [message] = await cluster.result(jobs.consume({ wait_ms: 1000 }));
    if (message === undefined) throw new Error('no job was delivered');
    return message;
  }

  it('returns a completed job with its values and times, also after a failover', async () => {
    const body = { at: new Date(5) };
    const { id } = await cluster.result(jobs.produce(body, { group: 'g' }));
    await cluster.advance(100);
    const message = await consumeOne();
    await cluster.advance(100);
    await cluster.result(message.ack({ result: 7 }));
    const job = await cluster.result(jobs.get(id));
    expect(job).to.deep.include({ state: 'completed', body, group: 'g', result: 7, error: null, attributes: {} });
    expect(job?.created_at).to.be.below(job?.started_at as Date);
    expect(job?.started_at).to.be.below(job?.finished_at as Date);
    cluster.kill(leaderOf(cluster, client.groupOf('jobs')));
    const listed = await cluster.result(jobs.completed());
    expect(listed.map(({ position: _, ...fields }) => fields)).to.deep.equal([job]);
    expect(await cluster.result(jobs.completed({ after: { id } }))).to.deep.equal([]);
  });

  it('refuses to promote or reschedule a job into the pause of its message group, and reports the pause', async () => {
    const { id } = await cluster.result(jobs.produce(1, { group: 'g' }));
    await cluster.result(jobs.pause({ group: 'g', for_ms: 60_000 }));
    for (const change of [() => jobs.promote(id), () => jobs.reschedule(id, { delay_ms: 300 })]) {
      const { code, message } = await expectFailure(cluster, change());
      expect([code, message]).to.satisfy(([c, m]: string[]) => c === 'WRONG_STATE' && m?.includes('group g is paused'));
    }
    expect((await cluster.result(jobs.get(id)))?.attributes['group_paused_ms']).to.be.within(50_000, 60_000);
    await cluster.result(jobs.reschedule(id, { delay_ms: 120_000 }));
  });

  it('stores an error that is passed directly to nack() or reject(), with its cause', async () => {
    const error = new Error('fetch failed', { cause: new Error('refused') });
    for (const method of ['nack', 'reject'] as const) {
      const { id } = await cluster.result(jobs.produce(1));
      await cluster.result<unknown>((await consumeOne())[method](error as never));
      expect((await cluster.result(jobs.get(id)))?.error?.reason, method).to.equal('fetch failed; caused by: refused');
    }
  });

  it("returns a job's headers as an object", async () => {
    const { id } = await cluster.result(jobs.produce(1, { headers: { tenant: 'acme' } }));
    expect((await cluster.result(jobs.get(id)))?.attributes).to.deep.equal({ headers: { tenant: 'acme' } });
  });

  it('rejects job options that a schedule would ignore', async () => {
    for (const option of [{ max_deliver: 1 }, { headers: {} }, { group: 'g' }, { unique: 'k' }]) {
      const { code } = await expectFailure(cluster, jobs.schedule('s', 1, { every_ms: 1000, ...option }));
      expect(code).to.equal('INVALID');
    }
  });

  it('returns a job whose body and progress together exceed one response', async () => {
    const [body, progress] = [Buffer.alloc(999_000, 1), 'p'.repeat(65_000)];
    const { id } = await cluster.result(jobs.produce(body, { priority: 2 }));
    await cluster.result(client.command('queue.consume', [1, 0, 0, false], { queue: 'jobs' }));
    await cluster.result(client.command('queue.progress', [id, 1, encode(progress)], { queue: 'jobs' }));
    const job = await cluster.result(jobs.get(id));
    expect([body.equals(job?.body as Buffer), job?.progress === progress]).to.deep.equal([true, true]);
  });

  it('rejects invalid arguments without changing the job', async () => {
    const { id } = await cluster.result(jobs.produce(1, { delay_ms: 60_000 }));
    const calls = [
      () => jobs.get('1' as never),
      () => jobs.reschedule(id, 5 as never),
      () => jobs.reschedule(id, {} as never),
      () => jobs.reschedule(id, { delay_ms: -1 }),
      () => jobs.promote(id, { delay_ms: 5 } as never),
      () => jobs.completed({ after: id as never }),
      () => client.queues({ match: /a/ as never }),
    ];
    for (const call of calls) expect((await expectFailure(cluster, call())).code, String(call)).to.equal('INVALID');
    const error = await expectFailure(cluster, jobs.retry(id));
    expect(error).to.deep.include({ code: 'WRONG_STATE', details: { queue: 'jobs', id, state: 'delayed' } });
  });

  it('aborts the handler of a cancelled job because of a notification, before the next poll', async () => {
    const tasks: Task[] = [];
    const stop = new AbortController();
    const handler = (_: unknown, task: Task) =>
      new Promise((resolve) => {
        tasks.push(task);
        task.signal.addEventListener('abort', resolve);
      });
    const { id } = await cluster.result(jobs.produce(1));
    const working = jobs.work(handler, { signals: false, signal: stop.signal, onFailure() {} });
    await cluster.until(() => tasks.length > 0, STEP_TIMEOUT_MS);
    // In simulated time, the worker subscribes after 200 ms, and first polls after 1,000 ms.
    await cluster.advance(400);
    expect(await cluster.result(jobs.cancel(id))).to.equal('taken');
    await cluster.advance(200);
    expect(tasks[0]?.signal.reason).to.include({ code: 'NOT_FOUND' });
    expect(tasks[0]?.signal.reason.message).to.contain('was cancelled');
    stop.abort();
    await cluster.result(working);
    expect(await cluster.result(jobs.get(id))).to.equal(undefined);
  });

  it('lists the matching queues of all shards in name order', async () => {
    const names = ['mail-a', 'mail-b', 'mail-c', 'mail-d', 'mail-e'];
    expect(new Set(names.map((name) => client.groupOf(name))).size).to.equal(2);
    await cluster.result(Promise.all(names.map((name) => client.queue(name).produceMany([1, 2], { group: 'g' }))));
    await cluster.result(client.queue('mail-b').pause());
    const queues = await cluster.result(client.queues({ match: 'mail*' }));
    expect(queues.map(({ name }) => name)).to.deep.equal(names);
    expect(queues[1]).to.include({ ready: 1, delayed: 0, blocked: 1, paused: true });
    for (const { bytes } of queues) expect(bytes).to.be.above(0);
    expect(await cluster.result(client.queues())).to.have.length(6);
  });

  it('shows, changes and lists jobs with the CLI commands `job` and `completed`', async () => {
    const context = createCommandContext(client);
    const run = (line: string) => cluster.result(runForResult(context, line));
    const { id } = await cluster.result(jobs.produce({ a: 1 }, { delay_ms: 60_000 }));
    expect(await cluster.result(runForErrorCode(context, `job jobs ${id} promote 5s`))).to.equal('USAGE');
    await run(`job jobs ${id} reschedule 2h`);
    expect(await run(`job jobs ${id}`))
      .to.have.property('until')
      .above(60_000);
    await run(`job jobs ${id} promote`);
    await cluster.result((await consumeOne()).nack({ error: new Error('broken\u001b[2J') }));
    const text = renderText(await cluster.result(runLine(context, `job jobs ${id}`)), 'job');
    expect(text)
      .to.match(/^state +dead$/m)
      .and.to.match(/^ +at /m)
      .and.not.to.contain('\u001b');
    expect(await run(`job jobs ${id} retry`)).to.deep.equal({ queue: 'jobs', id, state: 'ready' });
    await cluster.result((await consumeOne()).ack({ result: 'ok' }));
    expect(await run('completed jobs')).to.have.nested.property('[0].result', 'ok');
    expect(await run(`completed jobs --after ${id}`)).to.deep.equal([]);
    const other = await cluster.result(jobs.produce(2));
    expect(await run(`job jobs ${other.id} cancel --yes`)).to.include({ state: 'ready' });
    expect(await cluster.result(runForErrorCode(context, `job jobs ${other.id}`))).to.equal('NOT_FOUND');
  });

  it('stores the fields of a plain object that is passed to reject()', async () => {
    await cluster.result(jobs.produce(1));
    await cluster.result((await consumeOne()).reject({ status: 502 } as never));
    expect(await cluster.result(jobs.dead())).to.have.nested.property('[0].reason', '{ status: 502 }');
  });

  for (const command of ['dead', 'completed'])
    it(`lists all jobs with \`${command}\` if it has no limit`, async () => {
      await cluster.result(jobs.produceMany(Array.from({ length: 230 }, (_, i) => i)));
      const messages = await cluster.result(jobs.consume({ n: 230 }));
      await cluster.result(
        Promise.all(messages.map((message) => (command === 'dead' ? message.reject() : message.ack()))),
      );
      const list = async (options: string) =>
        (
          (await cluster.result(runForResult(createCommandContext(client), `${command} jobs ${options}`))) as {
            id: number;
          }[]
        ).map(({ id }) => id);
      const ids = await list('500');
      expect(ids).to.have.length(230);
      expect(await list('')).to.deep.equal(ids);
      expect(await list('--offset 30 --raw')).to.deep.equal(ids.slice(30));
      expect(await list('--reverse')).to.deep.equal(ids.toReversed());
    });

  it('lists the log to its end with --from, if `log` has no limit', async () => {
    for (let i = 0; i < 30; i++) await cluster.result(jobs.produce(i));
    const list = (line: string) => cluster.result(runForResult(createCommandContext(client), `${line} --group jobs`));
    expect(await list('log --from 1')).to.have.length.above(30);
    expect(await list('log')).to.have.length(20);
  });

  for (const command of ['peek', 'dead', 'completed'])
    it(`reports in a note and in JSON whether \`${command}\` has omitted jobs`, async () => {
      await cluster.result(jobs.produceMany([1, 2, 3]));
      for (let i = 0; i < 3 && command !== 'peek'; i++) {
        const message = await consumeOne();
        await cluster.result<unknown>(command === 'dead' ? message.reject() : message.ack());
      }
      const list = async (options: string) => {
        const reply = await cluster.result(runLine(createCommandContext(client), `${command} jobs ${options}`));
        const { result, truncated } = JSON.parse(renderJson(reply));
        return [result.length, truncated, reply.notes];
      };
      expect(await list('1 --offset 1')).to.deep.equal([1, true, ['more jobs exist: continue with --offset 2']]);
      expect(await list('3')).to.deep.equal([3, false, undefined]);
    });
});

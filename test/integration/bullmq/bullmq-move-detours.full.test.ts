/** Rehearses, cancels, interrupts and misdirects moves between a real Redis and Concord. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { expect } from 'chai';
import { importQueues } from '../../../tui/bullmq-move/import-queues.js';
import { type CopyOptions, formatCopyCommand } from '../../../tui/bullmq-move/options.js';
import { type Faults, runStep, type System } from '../../moves/copier.js';
import { runSeed } from '../../moves/operator.js';
import { Queues, type Servers, startServers } from '../../moves/servers.js';
import { projectRoot } from '../../mutations/project-files.js';
import { hasRedis } from '../../support/client/bullmq/servers.js';
import { describeIf } from '../../support/conditional-tests.js';

const PREPARE = { prepare: true };
const REPLACE = { replace: true, yes: true };
/** Blocks the event loop for longer than a session's TTL, as planning a very large copy does. */
const BLOCK_ON_SIGUSR2 =
  'data:text/javascript,process.on("SIGUSR2", () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 12000))';
const DIRECTIONS = [
  ['redis', 'concord'],
  ['concord', 'redis'],
] as const;

describeIf({ 'redis-server': hasRedis() }, 'detours of a BullMQ move', function () {
  this.timeout(240_000);
  let servers: Servers;
  let queues: Queues;
  let testCount = 0;

  before(async () => {
    servers = await startServers();
  });
  beforeEach(() => {
    queues = new Queues(servers, `detour${testCount++}`);
  });
  afterEach(() => queues[Symbol.asyncDispose]());
  after(() => servers?.[Symbol.asyncDispose]());

  const keyOf = (end: string) => `${queues.prefix}:a:${end}`;
  const step = (target: System, options: CopyOptions = {}, faults?: Faults) =>
    runStep(servers, target, { prefix: queues.prefix, ...options }, faults);
  async function succeed(target: System, options?: CopyOptions): Promise<void> {
    const { error, report } = await step(target, options);
    expect([error, report?.problems]).to.deep.equal(['', []]);
  }
  async function move(target: System, options?: CopyOptions): Promise<void> {
    await succeed(target, { ...PREPARE, ...options });
    await succeed(target);
  }
  async function expectRefusal(target: System, options: CopyOptions, text: string): Promise<void> {
    const { error, writeCount } = await step(target, options);
    expect(error).to.contain(text);
    expect(writeCount).to.equal(0);
  }
  const add = (system: System, ...names: string[]) =>
    queues.on(system).addBulk(names.map((name) => ({ name, data: name, opts: { removeOnComplete: true } })));
  /** Returns the names of the jobs that have run. */
  async function work(system: System, count = Number.POSITIVE_INFINITY): Promise<string[]> {
    const job = count > 0 ? await queues.fetch(system) : undefined;
    await job?.moveToCompleted(1, 'token', false);
    return job ? [job.name, ...(await work(system, count - 1))] : [];
  }
  function startImport(...flags: string[]) {
    const args = [
      'import',
      'bullmq',
      servers.url,
      '--prefix',
      queues.prefix,
      '--connect',
      servers.nodes.addresses.join(),
    ];
    const child = spawn(process.execPath, [
      '--import',
      BLOCK_ON_SIGUSR2,
      join(projectRoot(), 'dist/tui/main.js'),
      ...args,
      ...flags,
    ]);
    let output = '';
    const waiting = new Promise<void>((resolve) => {
      for (const stream of [child.stdout, child.stderr])
        stream.on('data', (text) => {
          output += text;
          if (output.includes('waiting:')) resolve();
        });
    });
    return { child, waiting, ended: once(child, 'close').then(([code]) => ({ code, output })) };
  }

  it('loses and repeats no job in 16 seeds of the model', async () => {
    const violations = await Promise.all(Array.from({ length: 16 }, (_, i) => runSeed(servers, i + 1)));
    expect(violations.join('')).to.equal('');
  });

  for (const [source, target] of DIRECTIONS)
    describe(`from ${source} to ${target}`, () => {
      it('deletes the copies of the jobs that have run since a cancelled attempt', async () => {
        await add(source, 'ran', 'left');
        await succeed(target, PREPARE);
        await succeed(target, { cancel: true });
        expect(await work(source, 1)).to.deep.equal(['ran']);
        await move(target);
        expect(await work(target)).to.deep.equal(['left']);
      });

      it('refuses after a finished rehearsal, and takes the jobs of the source with --replace', async () => {
        await add(source, 'ran', 'rehearsed', 'left');
        await move(target);
        await work(target, 2);
        await queues.on(source).resume();
        await work(source, 1);
        await expectRefusal(target, PREPARE, 'both sides of queue a were used');
        await move(target, REPLACE);
        expect(await work(target)).to.deep.equal(['rehearsed', 'left']);
      });

      for (const cleanUp of ['drain', 'obliterate'] as const)
        it(`keeps the moved jobs after ${cleanUp}() on the source, even with --replace`, async () => {
          await add(source, 'moved');
          await move(target);
          await queues.on(source)[cleanUp]();
          await add(source, 'late');
          await expectRefusal(target, { ...PREPARE, ...REPLACE }, '--keep');
          await move(target, { keep: true });
          expect(await work(target)).to.deep.equal(['moved', 'late']);
        });

      it('asks before it lets the jobs of an obliterated target run again, in either direction', async () => {
        await add(source, 'moved');
        await move(target);
        await queues.on(target).obliterate();
        await add(target, 'new');
        await expectRefusal(source, { ...PREPARE, ...REPLACE }, 'may have run already');
        await expectRefusal(target, PREPARE, 'was moved before');
        await move(source, { keep: true });
        expect(await work(source)).to.deep.equal(['moved', 'new']);
      });

      it('keeps a flow whole if each side has changed one of its children', async () => {
        const children = ['x', 'y'].map((name) => ({ name, queueName: 'a', opts: { jobId: name } }));
        await queues.flowsOn(source).add({ name: 'parent', queueName: 'a', children });
        await succeed(target, PREPARE);
        await (await queues.on(target).getJob('x'))?.updateData('new');
        await (await queues.on(source).getJob('y'))?.updateData('new');
        await succeed(target);
        expect((await queues.on(target).getWaiting()).map(({ data }) => data)).to.deep.equal(['new', 'new']);
        expect(await work(target, 1)).to.deep.equal(['x']);
        expect(await queues.on(target).getWaitingChildrenCount()).to.equal(1);
        expect(await work(target)).to.deep.equal(['y', 'parent']);
      });

      it('refuses to cancel if the target has a new job', async () => {
        await add(source, 'old');
        await succeed(target, PREPARE);
        const [added] = await add(target, 'new');
        await expectRefusal(target, { cancel: true }, `removed jobs: ${added?.id}`);
      });

      it('names a job that stays active, and resumes the source', async () => {
        await add(source, 'stuck', 'next');
        const stuck = await queues.fetch(source);
        expect((await step(target, { ...PREPARE, wait: 1 })).error).to.contain(`(${stuck?.id})`);
        expect(await work(source)).to.deep.equal(['next']);
      });

      it('keeps the newer of two debounced jobs, and the settings that either side has changed', async () => {
        const debounce = (system: System, name: string, age_ms: number) =>
          queues
            .on(system)
            .add(
              name,
              {},
              { delay: 3_600_000, timestamp: Date.now() - age_ms, deduplication: { id: 'd', replace: true } },
            );
        await debounce(source, 'first', 2);
        await queues.on(source).setGlobalConcurrency(3);
        await queues.on(source).setGlobalRateLimit(5, 700);
        await queues.on(source).upsertJobScheduler('s', { pattern: '0 0 29 2 *' });
        await succeed(target, PREPARE);
        await debounce(target, 'second', 1);
        await debounce(source, 'third', 0);
        await queues.on(source).setGlobalConcurrency(4);
        await queues.on(source).removeJobScheduler('s');
        await queues.on(target).removeGlobalRateLimit();
        await succeed(target);
        const queue = queues.on(target);
        expect((await queue.getJobs()).map(({ name }) => name)).to.deep.equal(['third']);
        expect([
          await queue.getGlobalConcurrency(),
          await queue.getGlobalRateLimit(),
          await queue.getJobSchedulers(),
        ]).to.deep.equal([4, null, []]);
      });
    });

  it('runs each job once if the way back is killed before any one write, and the user turns round', async () => {
    for (let killAfter = 0, error = 'killed'; error !== ''; killAfter++) {
      await queues[Symbol.asyncDispose]();
      queues = new Queues(servers, `killed${killAfter}`);
      await add('redis', 'ran');
      await queues
        .flowsOn('redis')
        .add({ name: 'parent', queueName: 'a', children: [{ name: 'child', queueName: 'a' }] });
      await move('concord');
      await work('concord', 1);
      ({ error } = await step('redis', { ...PREPARE, ...REPLACE }, { killAfter }));
      await move('concord');
      expect(await work('concord'), `after ${killAfter} writes`).to.deep.equal(['child', 'parent']);
    }
  });

  it('finishes a move that 0.6.0 has prepared, without repeating a job id', async () => {
    await queues.on('redis').add('old', {}, { jobId: 'x', timestamp: 1 });
    const record = { id: 'r', issuedId: 0, wasPaused: false, isCopying: false };
    await servers.cluster.cache().set(`{${queues.prefix}}a:meta:import`, record);
    for (const system of DIRECTIONS[0]) await queues.on(system).pause();
    await queues.on('concord').add('repeated', {}, { jobId: 'x' });
    await succeed('concord');
    expect(await work('concord')).to.deep.equal(['old']);
  });

  it('deletes only the jobs in the ledger of an import by 0.6.0', async () => {
    const [ran] = await add('redis', 'ran', 'never imported');
    await queues.on('redis').pause();
    const key = `{${queues.prefix}}a:meta:import`;
    await servers.cluster.cache().set(key, { id: 'r', issuedId: 0, wasPaused: false, isCopying: false, isDone: true });
    await servers.cluster.cache().set(`${key}:0`, [`${ran?.timestamp} ${ran?.id}`, 'limits']);
    await move('redis', REPLACE);
    expect(await work('redis')).to.deep.equal(['never imported']);
  });

  it('records deduplication ids that exceed one cache value together', async () => {
    const ids = Array.from({ length: 100 }, (_, i) => String(i).padEnd(16_000, 'x'));
    for (const id of ids) await queues.on('redis').add('job', {}, { deduplication: { id, ttl: 3_600_000 } });
    await move('concord');
    expect(await queues.on('concord').getDeduplicationJobId(ids[99] as string)).to.equal('100');
  });

  it('copies a stalled job, and ignores the ids of deleted jobs', async () => {
    await add('redis', 'stalled', 'deleted', 'waiting');
    await queues.fetch('redis');
    await servers.connection.del(keyOf('1:lock'), keyOf('2'));
    await servers.connection.lpush(keyOf('active'), 'gone');
    await move('concord');
    expect(await work('concord')).to.deep.equal(['stalled', 'waiting']);
    await move('redis', REPLACE);
    expect(await servers.connection.lrange(keyOf('active'), 0, -1)).to.deep.equal(['gone']);
  });

  it('finds the same untidy jobs of a running queue in the dry run and in --prepare, which pauses nothing', async () => {
    await add('redis', 'priority', 'options', 'progress', 'fine');
    const children = [{ name: 'child', queueName: 'a', opts: { jobId: 'child' } }];
    await queues.flowsOn('redis').add({ name: 'parent', queueName: 'a', opts: { jobId: 'parent' }, children });
    await servers.connection.del(keyOf('child'));
    await servers.connection.hset(keyOf('1'), 'priority', 2 ** 22);
    await servers.connection.hset(keyOf('2'), 'opts', '{');
    await servers.connection.hset(keyOf('3'), 'progress', 'half');
    for (const options of [{ dryRun: true }, PREPARE]) {
      const { report, writeCount } = await step('concord', options);
      expect(report?.problems.map(({ key }) => key)).to.have.members(['1', '2', '3', 'parent'].map(keyOf));
      expect([writeCount, report?.prepared, report?.active]).to.deep.equal([
        0,
        false,
        { redis: ['a'], concord: [], neither: [] },
      ]);
    }
  });

  it('refuses a second command while --prepare blocks its event loop, and resumes Redis after SIGINT', async () => {
    await add('redis', 'stuck');
    await queues.fetch('redis');
    await servers.connection.persist(keyOf('1:lock'));
    const first = startImport('--prepare', '--wait', '3m');
    await first.waiting;
    first.child.kill('SIGUSR2');
    const second = await startImport('--cancel').ended;
    first.child.kill('SIGINT');
    const { code, output } = await first.ended;
    expect(second.output).to.contain('another import or export');
    expect(output).to.match(/\nactive: Redis \(a\)\nnext: .*--prepare/);
    expect([code, await queues.on('redis').isPaused()]).to.deep.equal([130, false]);
  });

  it('resumes Redis if --prepare loses its connection, and suggests the step that was skipped', async () => {
    await add('redis', 'stuck');
    await queues.fetch('redis');
    await servers.connection.persist(keyOf('1:lock'));
    const { waiting, ended } = startImport('--prepare', '--wait', '3m');
    await waiting;
    const ids = String(await servers.connection.client('LIST')).match(/(?<=^id=)\d+/gm) ?? [];
    await servers.connection.client('KILL', 'ID', Math.max(...ids.map(Number)));
    expect((await ended).output).to.contain('\nactive: Redis (a)\n');
    expect((await startImport().ended).output).to.match(/\nnext: .* --prepare --connect /);
  });

  it('resumes Redis after an interruption while Concord does not respond', async () => {
    await add('redis', 'job');
    const interruption = new AbortController();
    const hang = () => new Promise<never>(() => interruption.abort(new Error('interrupted')));
    const { cluster, redis } = servers;
    const hanging = new Proxy(cluster, {
      get: (_, key) => (key === 'queue' ? () => ({ settings: hang }) : Reflect.get(cluster, key)?.bind(cluster)),
    });
    const options = { ...PREPARE, prefix: queues.prefix, interruption: interruption.signal };
    expect(
      await importQueues(
        redis,
        async () => hanging,
        options,
        () => {},
      ).catch(String),
    ).to.contain('interrupted');
    expect(await work('redis')).to.deep.equal(['job']);
  });

  for (const [source, target] of DIRECTIONS)
    it(`refuses --cancel if ${target} has run and removed a job of a killed copy`, async () => {
      await add(source, 'first', 'second');
      for (let killAfter = 0; (await queues.on(target).count()) === 0; killAfter++) {
        await succeed(target, { cancel: true });
        await step(target, PREPARE, { killAfter });
      }
      await queues.on(target).resume();
      expect(await work(target, 1)).to.deep.equal(['first']);
      await queues.on(target).pause();
      await expectRefusal(target, { cancel: true }, 'up to 1 of these jobs can have run');
    });

  async function withoutCommands<T>(commands: readonly string[], run: () => Promise<T>): Promise<T> {
    const setRules = (...rules: string[]) => servers.connection.call('acl', 'setuser', 'default', ...rules);
    await setRules(...commands.map((name) => `-${name}`));
    return await run().finally(() => setRules('+@all'));
  }

  it('imports with only the Redis commands that release 0.7.0 needs', async () => {
    await queues
      .flowsOn('redis')
      .add({ name: 'parent', queueName: 'a', children: [{ name: 'child', queueName: 'a' }] });
    await work('redis', 1);
    await withoutCommands(['hstrlen', 'hkeys', 'hexists'], () => move('concord'));
    expect(await work('concord')).to.deep.equal(['parent']);
  });

  it('exits with 1 after a failure that leaves changes', async () => {
    await add('redis', 'job');
    await succeed('concord', PREPARE);
    const { code, output } = await withoutCommands(['hdel'], () => startImport('--cancel', '--json').ended);
    expect([code, output.includes('"definite":false')]).to.deep.equal([1, true]);
  });

  it('includes the next command in a JSON error', async () => {
    await add('redis', 'job');
    const { error } = JSON.parse(/^\{.*/m.exec((await startImport('--json').ended).output)?.[0] ?? '');
    expect(error.details.next).to.contain('--prepare');
  });

  it('does not suggest pausing the queues after a finished move', async () => {
    await add('redis', 'job');
    await move('concord');
    expect((await startImport('--dry-run').ended).output)
      .to.contain('already moved')
      .and.not.contain('--prepare');
  });

  it('suggests the next command with the selection of queues, and without the password', () => {
    expect(
      formatCopyCommand('import', 'redis://ada:se@cret@host/2', { queue: ['a b'], ...PREPARE, ...REPLACE }, []),
    ).to.equal("import bullmq redis://ada@host/2 --queue 'a b'");
  });
});

/** Moves a live and a stopped application to Concord and back with the manual's commands. MOVED_JOBS sets its size. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import * as bullmq from 'bullmq';
import { expect } from 'chai';
import type { Redis } from 'ioredis';
import { createBullMQBackend } from '../../../protocol/client/adapters/bullmq.js';
import { chunksOf, mapInBatches } from '../../../tui/bullmq-move/queue-ends.js';
import { startTestCluster } from '../../../tui/testing.js';
import { projectRoot } from '../../mutations/project-files.js';
import { hasRedis, startRedis } from '../../support/client/bullmq/servers.js';
import { itIf } from '../../support/conditional-tests.js';

interface Line {
  readonly event: 'added' | 'ran';
  readonly queue: string;
  readonly id: string;
  readonly label?: string;
  readonly run?: number;
}
type Queues = Record<'mail' | 'reports' | 'ticks' | 'held', bullmq.Queue>;

const SIZE = Number(process.env['MOVED_JOBS'] ?? 2000);
const DIST = join(projectRoot(), 'dist');
const UNFINISHED = ['waiting', 'prioritized', 'delayed', 'waiting-children', 'active'] as const;

async function until(isDone: () => unknown, interval_ms = 5): Promise<void> {
  while (!(await isDone())) await sleep(interval_ms);
}

function readCommands(heading: string): string[] {
  const page = readFileSync(join(projectRoot(), 'protocol/client/docs/bullmq-moving.md'), 'utf8');
  return (
    page
      .split('\n## ')
      .find((section) => section.startsWith(heading))
      ?.match(/(?<=^ *concord ).*/gm) ?? []
  );
}

/** Fills the queues with jobs in all states. */
async function seed({ mail, held }: Queues, connection: Redis, lines: Line[]): Promise<void> {
  const note = (event: Line['event'], { queueName, id = '', data }: bullmq.Job) =>
    lines.push({ event, queue: queueName, id, label: data.label });
  const batches = (share: number) => chunksOf([...Array(Math.ceil(SIZE * share)).keys()], 1000);
  async function add(name: string, share: number, toOptions = (_n: number): bullmq.JobsOptions => ({}), queue = mail) {
    for (const batch of batches(share)) {
      const jobs = batch.map((n) => ({ name, data: { label: `${name} ${n}` }, opts: toOptions(n) }));
      for (const job of await queue.addBulk(jobs)) note('added', job);
    }
  }
  await add('completed', 0.1);
  await add('failed', 0.05);
  const finish = async (job: bullmq.Job) => {
    note('ran', job);
    return job.name === 'failed' ? Promise.reject(new Error('as planned')) : job.data.label;
  };
  const worker = new bullmq.Worker('mail', finish, { connection, concurrency: 100 }, bullmq.createRedisBackend);
  await until(async () => (await mail.getJobCountByTypes('waiting', 'active')) === 0);
  await worker.close();
  await held.pause();
  await add('held', 0.01, undefined, held);
  await add('waiting', 0.44);
  await add('custom', 0.05, (n) => ({ jobId: `custom-${n}`, deduplication: { id: `d${n}` } }));
  await add('prioritized', 0.15, (n) => ({ priority: 1 + (n % 20) }));
  await add('delayed', 0.1, (n) => ({ delay: n % 2 === 0 ? 86_400_000 : 1 + ((n * 100) % 20_000) }));
  const flows = new bullmq.FlowProducer({ connection }, bullmq.createRedisBackend);
  for (const batch of batches(0.05)) {
    const trees = await flows.addBulk(
      batch.map((n) => ({
        name: 'parent',
        queueName: 'reports',
        data: { label: `parent ${n}` },
        children: [{ name: 'child', queueName: 'mail', data: { label: `child of parent ${n}` } }],
      })),
    );
    for (const { job } of trees.flatMap((tree) => [tree, ...(tree.children ?? [])])) note('added', job);
  }
  await flows.close();
}

describe('a BullMQ application', function () {
  this.timeout(180_000 + 30 * SIZE);
  const children: ChildProcess[] = [];
  after(() => {
    for (const child of children) child.kill('SIGKILL');
  });

  for (const isLive of [true, false])
    itIf(
      { 'redis-server': hasRedis() },
      `moves to Concord and back as the manual says, ${isLive ? 'live, after a rehearsal and killed copies' : 'while stopped'}`,
      async () => {
        await using server = await startRedis();
        await using nodes = await startTestCluster({ nodes: 1 });
        const connection = server.backendFor(bullmq).connection as Redis;
        const { host, port } = connection.options;
        const env = { ...process.env, REDIS_URL: `redis://${host}:${port}/0`, CONCORD_NODES: nodes.addresses.join() };
        const open = (factory: unknown) =>
          Object.fromEntries(
            ['mail', 'reports', 'ticks', 'held'].map((name) => [
              name,
              new bullmq.Queue(name, { connection }, factory as typeof bullmq.createRedisBackend),
            ]),
          ) as Queues;
        const onRedis = open(bullmq.createRedisBackend);
        const onConcord = open(createBullMQBackend(await nodes.connect({ timeout_ms: 60_000, ttl_ms: 60_000 })));
        const lines: Line[] = [];
        const summary: string[] = [];
        const linesOf = (event: Line['event']) =>
          lines.filter((line) => line.event === event && line.queue !== 'ticks');
        const runsOf = (scheduler: string) => lines.filter(({ id }) => id.startsWith(`repeat:${scheduler}:`));

        /** Resolves with a function that stops the process, once the process has added a job. */
        async function startApp(isOnConcord: boolean, duration_ms = 100) {
          const preload = isOnConcord ? ['--import', join(DIST, 'protocol/client/adapters/bullmq-register.js')] : [];
          const args = [
            join(DIST, 'test/support/client/bullmq/live-app.js'),
            `${port}`,
            `app ${children.length}`,
            `${duration_ms}`,
          ];
          const app = spawn(process.execPath, [...preload, ...args], { env, stdio: ['ignore', 'pipe', 'inherit'] });
          children.push(app);
          const closed = once(app, 'close');
          await once(
            createInterface(app.stdout).on('line', (text) => lines.push(JSON.parse(text))),
            'line',
          );
          return async () => {
            app.kill('SIGTERM');
            expect(await closed).to.deep.equal([0, null]);
          };
        }

        async function runCommand(command: string, killWhen?: () => Promise<boolean>): Promise<void> {
          const started = performance.now();
          const script = `exec "$0" "$1" ${command}`;
          const cli = spawn('sh', ['-c', script, process.execPath, join(DIST, 'tui/main.js')], {
            env,
            cwd: projectRoot(),
          });
          children.push(cli);
          let output = '';
          for (const stream of [cli.stdout, cli.stderr]) stream.on('data', (text) => (output += text));
          const closed = once(cli, 'close');
          if (killWhen) await until(async () => cli.exitCode !== null || ((await killWhen()) && cli.kill('SIGKILL')));
          const [code, signal] = await closed;
          const seconds = ((performance.now() - started) / 1000).toFixed(1);
          summary.push(
            `$ ${command} (${signal ?? code} after ${seconds} s)\n${output.replace(/^\w+ \w+: \d+ of.*\n/gm, '')}`,
          );
          expect(signal ?? code, output).to.equal(killWhen ? 'SIGKILL' : 0);
          if (!killWhen) expect(output).to.match(/^active: .*\nnext: .*`concord /m);
        }

        async function expectOwnJobs(queues: Queues): Promise<void> {
          const wrong = await mapInBatches(linesOf('added'), async ({ queue, id, label }) =>
            (await queues[queue as keyof Queues].getJob(id))?.data.label === label ? [] : [`${queue} ${id}`],
          );
          expect(wrong.flat(), 'stored ids that do not find their job').to.deep.equal([]);
        }

        async function move(heading: string, target: Queues, stopOld: () => Promise<void>) {
          const [check = '', prepare = '', copy = '', ...others] = readCommands(heading);
          expect(others).to.deep.equal([]);
          await runCommand(check);
          let stop: typeof stopOld | undefined;
          if (isLive) {
            const count = await target.mail.getPrioritizedCount();
            await runCommand(prepare, async () => (await target.mail.getPrioritizedCount()) !== count);
            if (target === onConcord) await runCommand(readCommands('Cancelling a move').join());
            await runCommand(prepare);
            stop = await startApp(target === onConcord);
          }
          await stopOld();
          const source = target === onConcord ? onRedis : onConcord;
          const pausing = until(() => source.mail.isPaused(), 100).then(() => performance.now());
          if (!isLive) await runCommand(prepare);
          await runCommand(copy);
          if (!isLive)
            summary.push(`the queues were paused for ${Math.round((performance.now() - (await pausing)) / 1000)} s`);
          stop ??= await startApp(target === onConcord);
          await expectOwnJobs(target);
          const { length } = runsOf('often');
          await until(() => runsOf('often').length > length + 2);
          return stop;
        }

        await seed(onRedis, connection, lines);
        let stop = await startApp(false);
        await until(() => runsOf('hourly').length > 0 && runsOf('often').length > 2);
        const hourly = await onRedis.ticks.getJobScheduler('hourly');
        stop = await move('Moving to Concord', onConcord, stop);
        stop = await move('Moving back to Redis', onRedis, stop);
        await stop();
        const runs = runsOf('often');
        expect(await onRedis.held.isPaused(), 'the pause of the user').to.equal(true);
        expect(await onRedis.ticks.getJobScheduler('hourly')).to.deep.equal(hourly);

        stop = await startApp(false, 0);
        await onRedis.held.resume();
        await onRedis.mail.promoteJobs();
        for (const queue of [onRedis.mail, onRedis.reports, onRedis.held])
          await until(async () => (await queue.getJobCountByTypes(...UNFINISHED)) === 0);
        await stop();
        await expectOwnJobs(onRedis);
        const [added, ran] = (['added', 'ran'] as const).map((event) =>
          linesOf(event)
            .map(({ id, label }) => `${id} ${label}`)
            .sort(),
        );
        expect(ran, 'the jobs that ran').to.deep.equal(added);
        expect(await onRedis.reports.getFailedCount(), 'parents without the result of their child').to.equal(0);
        // As on Redis, an upsert in a running queue restarts the count in the options of its job.
        if (isLive)
          expect(
            runs.map(({ run }) => run),
            'the iteration counts',
          ).to.deep.equal(runs.map((_, i) => i + 1));
        expect(new Set(runs.map(({ id }) => id)).size, 'the times of the runs').to.equal(runs.length);
        expect(runsOf('hourly')).to.have.length(1);
        await Promise.all(
          [onRedis, onConcord].flatMap((queues) => Object.values(queues).map((queue) => queue.close())),
        );
        summary.push(
          `${added?.length} jobs ran once and kept their ids; the scheduler ran ${runs.length} times in sequence`,
        );
        if (process.env['MOVED_JOBS']) console.log(summary.join('\n'));
      },
    );
});

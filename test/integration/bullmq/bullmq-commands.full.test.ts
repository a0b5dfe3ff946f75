/** Runs every queue command on a BullMQ queue, and checks the outcome through BullMQ. */
import * as bullmq from 'bullmq';
import { expect } from 'chai';
import { ConcordBoardAdapter } from '../../../protocol/client/adapters/bull-board.js';
import { createBullMQBackend } from '../../../protocol/client/adapters/bullmq.js';
import type { Cluster } from '../../../protocol/client/types.js';
import { formatReceipt } from '../../../protocol/schema/receipt.js';
import { listCommands } from '../../../tui/commands/parser/command-lookup.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { HOUR_MS, ScenarioApp, TOKEN } from '../../support/client/bullmq/scenario.js';
import { createCommandContext, runForResult, runLine } from '../../support/tui/command-fakes.js';

const DATA = { to: 'ada' };
const RESULT = { sent: true };

let nodes: TestCluster;
let cluster: Cluster;
let app: ScenarioApp;
let queue: string;

const expand = (line: string) => line.replaceAll('$Q', JSON.stringify(queue));
const run = (line: string) => runForResult(createCommandContext(cluster), expand(line));
const reply = (line: string) => runLine(createCommandContext(cluster), expand(line));
const idOf = async (key: string) => (await cluster.queue(queue).get({ key }))?.id ?? 0;
const hasJob = async (id: string, fields: object) => expect(await app.get(id)).to.deep.nested.include(fields);
const shows = async (line: string, fields: object) =>
  expect([await run(line)].flat()[0]).to.deep.nested.include(fields);

async function moves(line: string, id: string, state: string) {
  await run(line);
  expect(await app.queue.getJobState(id)).to.equal(state);
}

async function refuses(line: string, advice: string) {
  const before = await app.queue.getJobCounts();
  expect((await reply(line)).error?.message).to.contain(advice);
  expect(await app.queue.getJobCounts()).to.deep.equal(before);
}

const warns = async (line: string, advice: string) => expect(String((await reply(line)).notes)).to.contain(advice);

async function refusesReceipt(word: string, rest = '') {
  await app.take();
  const receipt = formatReceipt({ group: cluster.groupOf(queue), queue, id: await idOf('ready'), delivery: 1 });
  await refuses(`${word} ${receipt} ${rest}`, 'BullMQ worker');
}

/** By command, and by action if the command has actions. */
const CHECKS: Record<string, () => Promise<unknown>> = {
  enqueue: () => moves('enqueue 1', 'ready', 'waiting'),
  dequeue: () => moves('dequeue', 'ready', 'waiting'),
  size: async () => expect(await run('size $Q')).to.equal(await app.queue.getWaitingCount()),
  async produce() {
    await moves(
      'produce $Q {a: 1} --key new --name n --max-deliver 3 --backoff fixed --unique "u:é"',
      'new',
      'waiting',
    );
    await hasJob('new', { name: 'n', data: { a: 1 }, 'opts.attempts': 3, 'opts.backoff.type': 'fixed' });
    expect(await app.queue.getDeduplicationJobId('u:é')).to.equal('new');
    expect(await app.queue.clean(HOUR_MS, 0, 'wait')).to.deep.equal([]);
    await moves('produce $Q 1 --key low --priority 7', 'low', 'prioritized');
    await hasJob('low', { priority: 2 });
    await moves('produce $Q 1 --group g --key grouped', 'grouped', 'waiting');
    await refuses('produce $Q 1 --key 7', 'integer');
    await refuses('produce $Q hex:00', 'JSON');
    await warns('produce $Q 1 --every 1h', 'upsertJobScheduler');
  },
  consume: () => refuses('consume $Q --auto-ack', '`peek`'),
  ack: () => refusesReceipt('ack'),
  nack: () => refusesReceipt('nack'),
  extend: () => refusesReceipt('extend'),
  reject: () => refusesReceipt('reject'),
  throttle: () => refusesReceipt('throttle', '1s'),
  peek: () => shows('peek $Q delayed', { key: 'later', body: DATA, failures: 1, reason: 'boom' }),
  dead: async () => shows('dead $Q', { body: DATA, failures: (await app.get('dead')).attemptsMade, reason: 'boom' }),
  completed: () => shows('completed $Q', { body: DATA, result: RESULT }),
  result: () => shows('result $Q --key done', { value: RESULT }),
  events: () => shows('events $Q --key done --n 1', { value: RESULT }),
  async redrive() {
    await moves('redrive $Q 1', 'dead', 'waiting');
    await hasJob('dead', { attemptsMade: 2 });
    expect((await app.get('dead')).failedReason).to.equal(undefined);
  },
  async purge() {
    await shows('purge $Q --older-than 1h --yes', { count: 0 });
    await app.flows().add(app.node('parent', {}, [app.node('child')]));
    await shows('purge $Q --yes', { count: 5 });
    expect((await app.queue.getJobs()).map(({ name }) => name)).to.have.members(['done', 'yearly']);
  },
  queues: async () => shows('queues $Q', { delayed: await app.queue.getDelayedCount() }),
  queue: async () => shows('queue $Q', { dead: await app.queue.getFailedCount() }),
  async 'queue pause'() {
    await run('queue $Q pause');
    expect(await app.queue.isPaused()).to.equal(true);
  },
  async 'queue resume'() {
    await app.queue.pause();
    await run('queue $Q resume');
    expect(await app.queue.isPaused()).to.equal(false);
  },
  async 'queue set'() {
    await run('queue $Q set concurrency=3');
    expect(await app.queue.getGlobalConcurrency()).to.equal(3);
    await refuses('queue $Q set max-deliver=3', '`attempts`');
  },
  'queue remove': async () => moves(`queue $Q remove ${await idOf('ready')} --yes`, 'ready', 'unknown'),
  async 'queue delete'() {
    await shows('queue $Q delete --yes', { deletedJobs: 5, deletedSchedules: 1 });
    expect([await app.queue.getJobs(), await app.queue.getJobSchedulers()]).to.deep.equal([[], []]);
  },
  'queue-partition': () => shows('queue-partition $Q a', { ready: 0 }),
  async job() {
    await shows('job $Q --key later', { body: DATA, failures: 1, reason: 'boom' });
    const result = 'x'.repeat(70_000);
    await app.completeNext(result);
    await shows('job $Q --key ready', { result, resultError: null });
  },
  async 'job retry'() {
    await app.flows().add(app.node('parent', {}, [app.node('child', { lifo: true })]));
    await (await app.take()).moveToFailed(new Error('boom'), TOKEN, false);
    await moves('job $Q --key parent retry --flow', 'child', 'waiting');
    await refuses('job $Q --key ready retry', 'must be dead');
    await moves('job $Q --key dead retry', 'dead', 'waiting');
    await moves('job $Q --key done retry --completed', 'done', 'waiting');
    await hasJob('done', { attemptsMade: 1 });
  },
  'job promote': () => moves('job $Q --key later promote', 'later', 'waiting'),
  async 'job reschedule'() {
    await run('job $Q --key later reschedule 2h');
    await hasJob('later', { delay: 2 * HOUR_MS });
  },
  async 'job cancel'() {
    await moves('job $Q --key later cancel --yes', 'later', 'unknown');
    const [next] = await app.queue.getDelayed();
    for (const flag of ['', '--flow']) await refuses(`job $Q --key "${next?.id}" cancel --yes ${flag}`, '`unschedule`');
    await app.flows().add(app.node('parent', {}, [app.node('child')]));
    await moves('job $Q --key child cancel --flow --yes', 'parent', 'unknown');
  },
  async 'job remove'() {
    await app.take();
    await refuses('job $Q --key ready remove --yes', 'locked');
  },
  async 'job-update'() {
    await run('job-update $Q --key later --body {b: 2} --priority 6');
    await hasJob('later', { name: 'later', data: { b: 2 }, priority: 3, 'opts.attempts': 3, attemptsMade: 1 });
    await refuses('job-update $Q --key later --unset attemptsMade', 'change the body');
  },
  async 'job-log'() {
    await app.queue.addJobLog('ready', 'line');
    await shows('job-log $Q --key ready', { lines: ['line'] });
  },
  why: () => shows(`why ${app.name} --key dead`, { queue, cause: 'dead' }),
  schedules: () => shows('schedules $Q', { schedule: 'yearly', cron: '0 3 1 7 *', body: DATA, state: 'active' }),
  schedule: () => warns('schedule $Q s 1 --every 1h', 'upsertJobScheduler'),
  async unschedule() {
    await run('unschedule $Q yearly');
    expect([await app.queue.getJobSchedulersCount(), await app.queue.getDelayedCount()]).to.deep.equal([0, 1]);
  },
  flow: () => warns('flow {queue: $Q, body: 1}', 'FlowProducer'),
  async children() {
    await app.flows().add(app.node('parent', {}, [app.node('child', { lifo: true })]));
    await app.completeNext(RESULT);
    await shows('children $Q --key parent', { result: RESULT });
  },
};

describe('commands on a BullMQ queue', () => {
  before(async () => {
    nodes = await startTestCluster({ nodes: 1 });
    cluster = await nodes.connect({ timeout_ms: 30_000 });
  });
  beforeEach(async () => {
    app = new ScenarioApp({ library: bullmq, factory: createBullMQBackend(cluster), connection: {} });
    queue = `{bull}${app.name}`;
    await cluster.queue(queue).settings({ keep_ms: HOUR_MS });
    await app.add('done', {}, DATA);
    await app.completeNext(RESULT);
    await app.add('dead', { attempts: 2 }, DATA);
    await app.add('later', { attempts: 3, backoff: HOUR_MS }, DATA);
    for (let i = 0; i < 3; i++) await (await app.take()).moveToFailed(new Error('boom'), TOKEN, false);
    await app.add('ready', {}, DATA);
    const startDate = Date.now() + 3 * HOUR_MS;
    await app.queue.upsertJobScheduler('yearly', { pattern: '0 3 1 7 *', startDate }, { data: DATA });
  });
  afterEach(() => app.close());
  after(() => nodes?.close());

  for (const [word, spec] of listCommands().filter(([, { section }]) => section === 'queue')) {
    const actions = Object.keys(spec.arguments.find(({ name }) => name === 'action')?.choices ?? {});
    for (const title of [word, ...actions.map((action) => `${word} ${action}`)])
      it(`${title} agrees with BullMQ, or names the alternative`, () =>
        CHECKS[title]?.() ?? expect.fail('add a check'));
  }

  it('selects jobs by their data, error and result with --match', async () => {
    await app.add('other', { delay: HOUR_MS }, { to: 'grace' });
    await shows('peek $Q delayed --match BOOM', { key: 'later' });
    await shows(`completed $Q --match '"sent":true'`, { key: 'done' });
    await shows('redrive $Q --match grace', { count: 0 });
    await moves('redrive $Q --match boom', 'dead', 'waiting');
    await shows('purge $Q --match ada --older-than 1h --yes', { count: 0 });
    const { result, notes } = await reply('purge $Q --match ada --yes');
    expect(result).to.deep.equal({ queue, count: 3 });
    expect(String(notes)).to.match(/1 of the matching jobs .* scheduler.*kept 1 matching job in the state completed/);
    await shows('purge $Q completed --match ada --yes', { count: 1 });
    expect((await app.queue.getJobs()).map(({ name }) => name)).to.have.members(['other', 'yearly']);
  });

  it('keeps a parent that does not match when --match purges its last child', async () => {
    await app.flows().add(app.node('report', {}, [app.node('customer-7')]));
    await warns('purge $Q --match customer-7 --yes', 'kept the parents');
    expect([await app.queue.getJobState('customer-7'), await app.queue.getJobState('report')]).to.deep.equal([
      'unknown',
      'waiting',
    ]);
  });

  it('names the BullMQ queue for a bare name, until a native queue has that name', async () => {
    for (const line of [
      'queue # pause',
      'purge # --yes',
      'redrive #',
      'job # 1',
      'produce # 1',
      'consume # --auto-ack',
      'schedule # s 1 --every 1h',
      'queue # set concurrency=1',
      'flow {queue: "#", body: 1}',
      'transaction {produce: [{queue: "#", body: 1}]}',
    ])
      await refuses(line.replace('#', app.name), queue);
    await warns(`dead ${app.name}`, queue);
    await cluster.queue(app.name).produce(1);
    await warns(`produce ${app.name} 1`, queue);
    await shows(`purge ${app.name} --yes`, { queue: app.name, count: 2 });
  });

  it('cleans a native job by its creation time', async () => {
    await cluster.queue(queue).produce(1, { priority: 9 });
    expect(await app.queue.clean(HOUR_MS, 0, 'wait')).to.deep.equal([]);
  });

  it('fails to purge by age if a job has no recorded age, and keeps that job', async () => {
    for (const name of [`undated-${app.name}`, `{bull}undated-${app.name}`]) {
      await cluster.queue(name).produce(1);
      for (const flag of ['', '--match 1'])
        expect((await reply(`purge "${name}" --older-than 1h ${flag} --yes`)).error?.code).to.equal('WRONG_STATE');
      await shows(`purge "${name}" --yes`, { count: 1 });
    }
  });

  it('warns of a transaction that adds a native job', async () => {
    await warns('transaction {produce: [{queue: $Q, body: 1}]}', '`produce`');
  });

  it('distinguishes a custom prefix from the tag of a native queue', async () => {
    const custom = app.openQueue('mail', { prefix: 'shop' });
    await custom.setGlobalRateLimit(10, 1000);
    for (const name of ['mail', 'native']) await run(`produce {shop}${name} 1`);
    expect(await custom.getWaitingCount()).to.equal(1);
    expect((await cluster.queue('{shop}native').peek())[0]).to.include({ body: 1 });
  });

  it('keeps options and schedulers if the native Bull Board adapter changes the queue', async () => {
    const board = new ConcordBoardAdapter(cluster, queue);
    const job = await board.getJob(String(await idOf('later')));
    expect(job?.toJSON().data).to.deep.equal(DATA);
    await job?.updateData?.({ b: 2 });
    await hasJob('later', { data: { b: 2 }, 'opts.attempts': 3 });
    await board.clean('delayed');
    expect(await app.queue.getDelayedCount()).to.equal(1);
  });
});

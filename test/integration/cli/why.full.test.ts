/** Creates each cause of a stuck job on a real cluster, checks the diagnosis, and follows its advice. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import * as bullmq from 'bullmq';
import { expect } from 'chai';
import { createBullMQBackend } from '../../../protocol/client/adapters/bullmq.js';
import type { Cluster, Diagnosis, FlowChild, JobOptions, Message, Queue } from '../../../protocol/client/types.js';
import type { NodeState } from '../../../protocol/schema/node-state.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { ScenarioApp } from '../../support/client/bullmq/scenario.js';
import { CLI_PROGRAM } from '../../support/processes/programs.js';
import { createCommandContext, runForResult } from '../../support/tui/command-fakes.js';
import { until } from '../../support/until.js';

const HOUR_MS = 3_600_000;
const QUIET = { signals: false, onFailure() {} };

let nodes: TestCluster;
let cluster: Cluster;
let queueCount = 0;
let name: string;
let queue: Queue;
/** The message that the test has consumed last. */
let held: Message;

const add = async (options?: JobOptions) => (await queue.produce(0, options)).id;
const run = (line: string | null) => runForResult(createCommandContext(cluster), String(line));
const causesOf = (diagnosis: Diagnosis) => [diagnosis, ...diagnosis.others].map((one) => `${one.scope} ${one.cause}`);
const child = (options?: Partial<FlowChild>): FlowChild => ({ queue: name, body: 0, ...options });
const addFlow = async (...children: FlowChild[]) => (await cluster.flow({ queue: name, body: 0, children })).id;

async function take(from = queue): Promise<Message> {
  [held] = (await from.consume({ visibility_ms: HOUR_MS })) as [Message];
  return held;
}

async function addAndTake(options?: JobOptions): Promise<Message> {
  await add(options);
  return await take();
}

/** Leaves job 1 in flight, and job 2 behind a limit. */
const exceed = (settings: string, options?: JobOptions) => async () => {
  await run(`queue ${name} set ${settings}`);
  await addAndTake(options);
  await add(options);
};

async function quarantineJob(): Promise<void> {
  const lost = await nodes.connect({ timeout_ms: 30_000 });
  await add();
  await (await take(lost.queue(name))).extend();
  await cluster.command('session.close', [(await queue.why(1)).worker as number]);
  await until('job 1 waits for an idle worker', async () => (await queue.why(1)).until_ms !== null);
}

async function readNodeStates(): Promise<NodeState[]> {
  const receipts = await Promise.all(['n1', 'n2', 'n3'].map((node) => cluster.admin('status', {}, { node })));
  return receipts.map(({ value }) => value as NodeState);
}

interface Case {
  arrange(): Promise<unknown>;
  /** The stuck job. Default: 1. */
  readonly id?: number;
  /** The scope and cause of each explanation. */
  readonly causes: readonly string[];
  /** Default: the first cause of the job. */
  readonly queueCause?: string;
  readonly isTimed?: true;
  readonly blocker?: number;
  /** The settings that the test must turn off, because `why` never advises that. */
  readonly limits?: readonly string[];
  /** What the test must do because no command helps. */
  readonly action?: 'start a worker' | 'end the blocking job';
}

const CASES: Record<string, Case> = {
  'a paused queue': { arrange: () => queue.pause().then(() => add()), causes: ['queue paused'] },
  'a throttled queue': {
    arrange: async () => (await addAndTake()).throttle({ pause_ms: HOUR_MS }),
    causes: ['queue paused'],
    isTimed: true,
  },
  'a throttled message group': {
    arrange: async () => (await addAndTake({ group: 'a "b"' })).throttle({ pause_ms: HOUR_MS, scope: 'group' }),
    causes: ['group paused'],
    isTimed: true,
  },
  'a queue without workers': { arrange: add, causes: ['queue no-workers'], action: 'start a worker' },
  'busy workers': { arrange: exceed('concurrency=2'), id: 2, causes: ['queue busy'], action: 'start a worker' },
  'a rate limit': { arrange: exceed('rate=1/1h'), id: 2, causes: ['queue rate'], limits: ['rate'], isTimed: true },
  'a concurrency limit': {
    arrange: exceed('concurrency=1'),
    id: 2,
    causes: ['queue concurrency'],
    limits: ['concurrency'],
  },
  'the rate limit of a message group': {
    arrange: () => exceed('group-rate=1/1h', { group: 'g' })().then(() => held.ack()),
    id: 2,
    causes: ['group rate'],
    limits: ['group-rate'],
    isTimed: true,
  },
  'the rate limit of a partition': {
    arrange: exceed('partition-rate=1/1h', { partition: 'p' }),
    id: 2,
    causes: ['partition rate'],
    limits: ['partition-rate'],
    isTimed: true,
  },
  'the concurrency limit of a partition': {
    arrange: exceed('partition-concurrency=1', { partition: 'p' }),
    id: 2,
    causes: ['partition concurrency'],
    limits: ['partition-concurrency'],
  },
  'a delay': { arrange: () => add({ delay_ms: HOUR_MS }), causes: ['job delayed'], isTimed: true },
  'a retry': {
    arrange: async () => (await addAndTake()).nack({ delay_ms: HOUR_MS }),
    causes: ['job retry'],
    isTimed: true,
  },
  'a sleep after a failure': {
    async arrange() {
      await (await addAndTake()).nack({ delay_ms: 0 });
      const worker = queue.work((_, task) => task.sleep('nap', HOUR_MS), QUIET);
      await until('the job sleeps', async () => (await queue.get(1))?.state === 'delayed');
      await worker.close();
    },
    causes: ['job sleeping'],
    isTimed: true,
  },
  'a quarantine': {
    // A job in flight from another queue keeps the worker's session from being idle.
    async arrange() {
      await quarantineJob();
      await cluster.queue('other').produce(0);
      await take(cluster.queue('other'));
    },
    causes: ['job quarantined'],
    isTimed: true,
  },
  'a message group whose first job waits for a retry': {
    async arrange() {
      await (await addAndTake({ group: 'g' })).nack({ delay_ms: HOUR_MS });
      await add({ group: 'g' });
    },
    id: 2,
    causes: ['job group'],
    queueCause: 'retry',
    blocker: 1,
  },
  'a running job with the same unique key': {
    arrange: () => addAndTake({ unique: 'k' }).then(() => add({ unique: 'k', onDuplicate: 'replace' })),
    id: 2,
    causes: ['job unique'],
    blocker: 1,
    action: 'end the blocking job',
  },
  'a delayed grandchild': {
    arrange: () => addFlow(child({ children: [child({ delay_ms: HOUR_MS })] })),
    causes: ['job children'],
    blocker: 2,
  },
  'a dead child after an ignored one': {
    async arrange() {
      await addFlow(child({ onDead: 'ignore' }), child({ onDead: 'wait' }));
      for (const message of await queue.consume({ n: 2 })) await message.reject('no');
    },
    causes: ['job children'],
    blocker: 3,
  },
  'a dead letter': { arrange: async () => (await addAndTake()).reject('no'), causes: ['job dead'] },
  'a parent that its child has failed': {
    arrange: () => addFlow(child()).then(async () => (await take()).reject('no')),
    causes: ['job dead'],
    blocker: 2,
  },
  'five causes at once': {
    async arrange() {
      await run(`queue ${name} set rate=1/1h group-rate=1/2h`);
      await (await addAndTake({ group: 'g' })).nack({ delay_ms: HOUR_MS });
      await queue.pause({ group: 'g', for_ms: HOUR_MS });
      await queue.pause();
    },
    causes: ['group paused', 'group rate', 'job retry', 'queue paused', 'queue rate'],
    limits: ['group-rate', 'rate'],
    isTimed: true,
  },
};

describe('why', () => {
  before(async () => {
    nodes = await startTestCluster({ nodes: 3 });
  });
  beforeEach(async () => {
    cluster = await nodes.connect({ timeout_ms: 30_000, clientId: 'tester' });
    name = `jobs${++queueCount}{other}`;
    queue = cluster.queue(name);
  });
  afterEach(() => cluster.close());
  after(() => nodes?.close());

  for (const [title, { arrange, id = 1, causes, queueCause, isTimed, blocker, action, limits = [] }] of Object.entries(
    CASES,
  ))
    it(`explains ${title}, and its advice starts the job`, async () => {
      await arrange();
      const started: number[] = [];
      const startWorker = () => queue.work((_, task) => void started.push(task.id), QUIET).ready;
      if (action !== 'start a worker') await startWorker();
      const diagnosis = await queue.why(id);
      expect(causesOf(diagnosis)).to.deep.equal(causes);
      expect(diagnosis).to.deep.include({ queue: name, id, blocker: blocker ? { queue: name, id: blocker } : null });
      expect(diagnosis.message).to.include(name).and.not.include('undefined');
      expect(diagnosis.until_ms !== null, 'has an end').to.equal(isTimed === true);
      const { cause, command } = diagnosis;
      expect(await run(`why ${name} ${id}`)).to.include({ cause, command });
      const panelRow = (await readNodeStates()).flatMap(({ queues = [] }) => queues).find((row) => row.name === name);
      for (const answer of [await queue.why(), await run(`why ${name}`), panelRow])
        expect(answer).to.include({ cause: queueCause ?? cause });
      const explanations = [diagnosis, ...diagnosis.others];
      const unadvised = explanations.filter((one) => one.command === null);
      expect(unadvised).to.have.length(action === undefined ? limits.length : 1);
      if (isTimed && causes.length === 1) expect(await queue.why()).to.include({ command: null });
      if (action !== undefined) {
        expect(started).to.deep.equal([]);
        await (action === 'start a worker' ? startWorker() : held.ack());
      } else
        for (const explanation of explanations) {
          expect(started).to.deep.equal([]);
          await run(explanation.command ?? `queue ${name} set ${limits[unadvised.indexOf(explanation)]}=0`);
        }
      await until('the job starts', () => started.includes(id));
    });

  it('follows a job from unknown to running and completed', async () => {
    await queue.settings({ keep_completed: 1 });
    expect(await queue.why()).to.include({ cause: 'empty', id: null, command: null });
    for (const job of [1, { key: 'k' }]) expect(await queue.why(job)).to.include({ cause: 'unknown', id: null });
    await addAndTake({ jobKey: 'k' });
    await queue.pause();
    expect(await run(`why ${name} --key k`)).to.nested.include({ cause: 'running', 'worker.client': 'tester' });
    await held.ack();
    expect(await queue.why({ key: 'k' })).to.include({ cause: 'completed', id: 1, worker: null });
  });

  it('shows the running time of a job in flight in `job`, `why` and `peek`', async () => {
    await (await addAndTake()).extend();
    await add();
    const { running, started } = (await run(`job ${name} 1`)) as Record<string, unknown>;
    expect([typeof running, typeof started]).to.deep.equal(['number', 'string']);
    expect((await queue.why(1)).message).to.include('has been running for');
    const rows = (await run(`peek ${name}`)) as Record<string, unknown>[];
    expect(rows.map((row) => Object.keys(row).at(-1))).to.deep.equal(['running', 'running']);
    expect(rows.map((row) => row['running'] === null)).to.deep.equal([false, true]);
  });

  it('counts the queues that the node status omits', async () => {
    for (let i = 0; i < 40; i++) await cluster.queue(`${name}${i}`).produce(0);
    expect(Math.max(...(await readNodeStates()).map((state) => state.unlisted_queues ?? 0))).to.be.at.least(32);
  });

  it('explains a queue by the delayed job that is due first', async () => {
    for (const hours of [3, 1, 2]) await add({ delay_ms: hours * HOUR_MS });
    expect(await queue.why()).to.include({ cause: 'delayed', id: 2 });
  });

  it("does not blame a partition's limit for the queue while another partition can deliver", async () => {
    await exceed('partition-concurrency=1', { partition: 'p' })();
    await add({ partition: 'q' });
    expect(await queue.why()).to.include({ cause: 'busy', id: 3 });
  });

  it('explains a ready job whose only worker runs a quarantined job', async () => {
    await quarantineJob();
    await take();
    await queue.work(() => {}, QUIET).ready;
    expect(causesOf(await queue.why(await add()))).to.deep.equal(['queue quarantined']);
  });

  it('recommends no retry for a flow that has lost a child', async () => {
    await addFlow(child({ children: [child()] }));
    await queue.cancel(3);
    const diagnosis = await queue.why(1);
    expect(diagnosis).to.include({ cause: 'dead', command: null });
    expect(diagnosis.message).to.include('can never run');
  });

  it('tells the retry of a BullMQ job from its delay, and its advice starts both', async () => {
    const app = new ScenarioApp({ library: bullmq, factory: createBullMQBackend(cluster), connection: {} });
    try {
      const mail = app.queue;
      let starts = 0;
      app.worker(async () => {
        if (++starts === 1) throw new Error('no');
      });
      await mail.add('welcome', {}, { jobId: 'ada', delay: HOUR_MS, attempts: 2, backoff: HOUR_MS });
      const native = cluster.queue(String((await cluster.queues({ match: `*${mail.name}*` }))[0]?.name));
      for (const [attempt, cause] of ['delayed', 'retry'].entries()) {
        await until('the job is delayed', async () => (await mail.getJobState('ada')) === 'delayed');
        const diagnosis = await native.why({ key: 'ada' });
        expect(diagnosis.cause).to.equal(cause);
        await run(diagnosis.command);
        await until('the job starts', () => starts > attempt);
      }
    } finally {
      await app.close();
    }
  });

  for (const oddName of ['it\'s "$HOME" \\ é', '--yes', '[1]', '@n1', 'a{1..2}'])
    it(`quotes the queue name ${oddName} for the prompt and for a shell`, async () => {
      const odd = cluster.queue(oddName);
      const env = { ...process.env, NODE: process.execPath, CLI_PROGRAM, QUEUE: JSON.stringify(oddName) };
      const script = `concord() { "$NODE" "$CLI_PROGRAM" --connect ${nodes.addresses.join()} "$@"; }
        eval "$(concord why "$QUEUE" | grep '^  concord ')"`;
      for (const followAdvice of [
        async () => run((await odd.why()).command),
        () => promisify(execFile)('bash', ['-c', script], { env }),
      ]) {
        await odd.pause();
        await followAdvice();
        expect(await odd.why()).to.include({ cause: 'empty' });
      }
    });
});

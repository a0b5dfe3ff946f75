import { setImmediate } from 'node:timers/promises';
import { expect } from 'chai';
import { NativeQueue } from '../../../protocol/client/adapters/bullmq/native-queue.js';
import {
  type Batcher,
  type Order,
  type Pipeline,
  Pipelines,
} from '../../../protocol/client/adapters/bullmq/pipeline.js';
import type { Client } from '../../../protocol/client/cluster.js';
import type { Cluster } from '../../../protocol/client/types.js';
import { ConcordError } from '../../../protocol/errors.js';
import { routeQueue } from '../../../protocol/schema/routing.js';
import { stub } from '../../support/stub.js';

const GROUPS = ['c', 's0', 's1', 's2', 's3'];
const range = (length: number) => [...Array(length).keys()];
const shardOf = (tag: string) => routeQueue(tag, GROUPS.length - 1).group;
const TAG = '{bull}';
const TAGS = range(32).map((i) => `{p${i}}`);
const NEIGHBOUR_TAG = TAGS.find((tag) => shardOf(tag) === shardOf(TAG)) as string;
const DISTANT_TAG = TAGS.find((tag) => shardOf(tag) !== shardOf(TAG)) as string;
const createPipelines = () => new Pipelines({ cluster: stub<Client>({ groups: GROUPS }) });

describe('the pipeline of a BullMQ connection', () => {
  let pipelines: Pipelines;
  let pipeline: Pipeline;
  /** The calls that have started and not ended, each with the function that ends it. */
  let running: Map<string, (error?: unknown) => void>;

  beforeEach(() => {
    pipelines = createPipelines();
    pipeline = pipelines.of({}, TAG);
    running = new Map();
  });

  const start = (name: string) =>
    new Promise<void>((resolve, reject) => running.set(name, (error) => (error ? reject(error) : resolve())));
  const call = (order: Order, name: string, target = pipeline) =>
    target.run(order, () => start(name)).catch((error: ConcordError) => error);

  /** Ends these calls, and returns the calls that run afterwards. */
  async function end(names: readonly string[], error?: unknown): Promise<string[]> {
    for (const name of names) {
      running.get(name)?.(error);
      running.delete(name);
    }
    await setImmediate();
    return [...running.keys()];
  }

  function createBatcher(untilDue: () => Promise<unknown>, order: Order = 'change') {
    const batcher: Batcher<{ name: string; bytes: number; reject(): void }> = {
      order,
      bytesOf: ({ bytes }) => bytes,
      untilDue,
      send: (items) => start(items.map(({ name }) => name).join('+')),
    };
    return (name: string, bytes = 1) => pipeline.join(batcher, { name, bytes, reject() {} });
  }

  it('overlaps only consecutive reads and consecutive changes', async () => {
    for (const [i, order] of (
      ['change', 'change', 'read', 'read', 'change', 'exclusive', 'exclusive'] as const
    ).entries())
      void call(order, `${order} ${i}`);
    const phases = [await end([])];
    while (running.size > 0) phases.push(await end([...running.keys()]));
    expect(phases).to.eql([
      ['change 0', 'change 1'],
      ['read 2', 'read 3'],
      ['change 4'],
      ['exclusive 5'],
      ['exclusive 6'],
      [],
    ]);
  });

  /** Makes the calls while another one runs, and returns the positions of those that then run together. */
  async function listPhases(orders: readonly Order[], bytes = 0): Promise<string[]> {
    void call('exclusive', 'first');
    for (const [i, order] of orders.entries()) void pipeline.run(order, () => start(`${i}`), bytes);
    const phases: string[] = [];
    while (running.size > 0) phases.push((await end([...running.keys()])).join(''));
    return phases.slice(0, -1);
  }

  it('overlaps commands with the queries before a change, but not with the last query', async () => {
    expect(await listPhases(['command', 'query', 'keyed', 'query', 'command', 'query'])).to.eql(['01234', '5']);
  });

  it('starts no query beside a change that can send further commands', async () => {
    expect(await listPhases(['change', 'query', 'command'])).to.eql(['0', '12']);
  });

  it('overlaps up to 1 MiB of jobs', async () => {
    expect(await listPhases(Array(6).fill('keyed'), 256 << 10)).to.eql(['0123', '45']);
  });

  it("lets only the changes of other jobs overtake a worker's read", async () => {
    const change = (job: string, name: string) => {
      pipeline.awaitReadsOf(job);
      void call('change', `${name} ${job}`);
    };
    change('a', 'log');
    void pipeline.readBeside('a', () => start('read a'));
    change('b', 'complete');
    change('a', 'complete');
    expect(await end([])).to.eql(['log a', 'complete b']);
    expect(await end(['log a', 'complete b'])).to.eql(['read a']);
    expect(await end(['read a'])).to.eql(['complete a']);
  });

  it('starts later calls once a bulk call has ended its turn', async () => {
    void call('bulk', 'clean');
    void call('exclusive', 'add');
    void call('read', 'count');
    expect(await end([])).to.eql(['clean']);
    void pipeline.endBulkTurn?.();
    expect(await end([])).to.eql(['clean', 'add']);
    expect(await end(['clean'])).to.eql(['add']);
  });

  it('continues a bulk call after the calls that have waited for its turn, but not after later ones', async () => {
    const pages = ['first page', 'second page'];
    const command = async () => {
      await start(pages.shift() ?? '');
      return [1000, pages.length > 0 ? [1] : [], []] as never;
    };
    const queue = stub<NativeQueue>({ pipeline, command });
    void pipeline.run('bulk', () => NativeQueue.prototype.manage.call(queue, 'clean', {}));
    void call('read', 'count');
    void call('change', 'add');
    expect(await end([])).to.eql(['first page']);
    expect(await end(['first page'])).to.eql(['count']);
    void call('change', 'later');
    expect(await end(['count'])).to.eql(['add']);
    expect(await end(['add'])).to.have.members(['second page', 'later']);
  });

  it('keeps a batch behind the calls that wait for a free slot', async () => {
    const logs = range(600).map((i) => `log ${i}`);
    for (const name of logs) void call('change', name);
    createBatcher(async () => {})('complete');
    expect(await end([])).to.eql(logs.slice(0, 512));
    expect(await end(logs.slice(0, 512))).to.eql([...logs.slice(512), 'complete']);
  });

  it('sends a batch early if another call follows it, or if it is full', async () => {
    const join = createBatcher(() => new Promise(() => {}));
    for (const name of 'ab') join(name);
    expect(await end([])).to.eql([]);
    void call('change', 'log');
    join('c');
    join('d', 1 << 20);
    expect(await end([])).to.eql(['a+b', 'log', 'c']);
  });

  for (const error of [undefined, new ConcordError('QUEUE_FULL')])
    it(`awaits a batch that ${error ? 'fails' : 'succeeds'}, without sending it early`, async () => {
      const add = createBatcher(setImmediate, 'exclusive');
      add('a');
      void pipeline.awaitChanges().then(() => start('after'));
      add('b');
      await setImmediate();
      expect(await end([])).to.eql(['a+b']);
      expect(await end(['a+b'], error)).to.eql(['after']);
    });

  it("lets the connections of a shard take turns at the shard's limit", async () => {
    for (const i of range(2000)) void call('read', `burst ${i}`);
    void call('read', 'other', pipelines.of({}, NEIGHBOUR_TAG));
    expect(await end([])).not.to.include('other');
    expect(await end(['burst 0', 'burst 1'])).to.include('other');
  });

  it('neither delays nor fails the calls to other shards while a shard has no leader', async () => {
    const burst = range(1000).map((i) => call('change', `burst ${i}`));
    const neighbour = call('read', 'neighbour', pipelines.of({}, NEIGHBOUR_TAG));
    void call('read', 'distant', pipelines.of({}, DISTANT_TAG));
    expect(await end([])).to.include('distant');
    await end(['burst 0'], new ConcordError('NO_LEADER'));
    for (const error of await Promise.all([...burst.slice(512), neighbour]))
      expect(error).to.include({ code: 'NO_LEADER', definite: true });
    expect(running.size).to.equal(512);
  });

  it("counts a connection against its own shard's limit, although its first call preceded the connection", async () => {
    const client: { cluster: Cluster | undefined } = { cluster: undefined };
    pipelines = new Pipelines(client);
    const [near, distant] = [pipelines.of({}, TAG), pipelines.of({}, DISTANT_TAG)];
    void call('read', 'first', near);
    void call('read', 'second', distant);
    client.cluster = stub<Cluster>({ groups: GROUPS });
    await end(['first', 'second']);
    for (const i of range(1000)) void call('change', `burst ${i}`, near);
    void call('read', 'distant', distant);
    expect(await end([])).to.include('distant');
  });

  it('continues after a call that the cluster has refused', async () => {
    void call('exclusive', 'add');
    void call('read', 'count');
    expect(await end(['add'], new ConcordError('QUEUE_FULL'))).to.eql(['count']);
  });
});

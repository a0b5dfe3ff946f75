/** Tests that a misplaced argument never loses data silently, and that the calls of earlier releases still work. */
import { basename } from 'node:path';
import { expect } from 'chai';
import { OptionNames } from '../../../../protocol/client/session/option-names.js';
import type { Cluster, Message, Queue } from '../../../../protocol/client/types.js';
import { untyped } from '../../../support/client/untyped.js';
import { captureWarnings } from '../../../support/client/warnings.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, startCluster } from '../scenario-helpers.js';

describe('misplaced arguments', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let queue: Queue;
  let name = '';
  let count = 0;
  const run = <T>(call: Promise<T>) => cluster.result(call);
  /** Calls a method with arguments that its type does not allow. */
  const call = <T extends object>(target: T, method: keyof T, ...args: unknown[]): Promise<unknown> =>
    Reflect.apply(target[method] as () => Promise<unknown>, target, args);

  before(async () => {
    cluster = await startCluster({ shards: 1 });
    client = await run(cluster.client('a'));
  });
  beforeEach(() => {
    name = `q${++count}`;
    queue = client.queue(name);
  });

  async function consumeNewJob(): Promise<Message> {
    await run(queue.produce(1));
    return (await run(queue.consume()))[0] as Message;
  }

  it('rejects a job name followed by data in every call that adds a job', async () => {
    const message = await consumeNewJob();
    const fields = ['to', 'name', 'key', 'job', 'id', 'note', 'clientId'].map((field) => ({ [field]: 'a' }));
    for (const data of fields)
      for (const add of [
        () => call(queue, 'produce', 'welcome', data),
        () => call(queue, 'enqueue', 'welcome', data),
        () => call(queue, 'schedule', 'daily', 'welcome', { every_ms: 1000, ...data }),
        () => message.ack({ produce: [{ queue: name, body: 'welcome', ...data }] }),
        () => client.flow({ queue: name, body: 'welcome', ...data }),
        () => client.transaction((tx) => tx.produce(name, 'welcome', data)),
      ]) {
        const error = await expectFailure(cluster, add());
        expect(error.code, String(add)).to.equal('INVALID');
        expect(error.message, String(add)).to.contain(`has no option "${Object.keys(data)}"`);
      }
    expect([await run(queue.size()), await run(queue.schedules())]).to.deep.equal([0, []]);
  });

  it('rejects data without keys, data named `body`, and bodies that are no list', async () => {
    for (const add of [
      () => call(queue, 'produce', 'welcome', new Map([['to', 'ada']])),
      () => client.transaction((tx) => tx.produce(name, 'welcome', untyped({ body: 'Hello' }))),
      () => queue.produceMany('welcome'),
      () => call(queue, 'produceMany', { to: 'ada' }),
    ])
      expect((await expectFailure(cluster, add())).code, String(add)).to.equal('INVALID');
    expect(await run(queue.size())).to.equal(0);
  });

  it("only warns about an option of BullMQ or of another call, and about any key if the body isn't a string", async () => {
    const warnings = await captureWarnings(async () => {
      await run(call(queue, 'produce', 'a', { lifo: true, wait_ms: 1 }));
      await run(call(queue, 'produce', { a: 1 }, { recipient: 'ada' }));
    });
    expect([warnings.length, await run(queue.size())]).to.deep.equal([2, 2]);
  });

  it('takes no field of a payload for a misspelt job option', async () => {
    const names = new OptionNames('call', { jobName: true, jobKey: true, keep_dead: true, partition: true });
    const payload = { name: 1, key: 1, job: 1, id: 1, jobs: 1, keep: 1, dead: 1, part: 1, position: 1 };
    expect(await captureWarnings(() => names.check(payload))).to.have.length(1);
  });

  it('rejects a name where cache() takes its options', () => {
    expect(() => call(client, 'cache', 'users')).to.throw('options must be an object, got "users"');
  });

  it('warns once about an argument that a call has no parameter for', async () => {
    const worker = queue.work(() => {}, { signals: false });
    const calls: Record<string, () => unknown> = {
      'cluster.queue': () => call(client, 'queue', 'mail', 'redis://host'),
      'cluster.lock': () => call(client, 'lock', 'a', () => {}),
      'cluster.semaphore': () => call(client, 'semaphore', 'a', 5),
      'cluster.election': () => call(client, 'election', 'a', 'value'),
      'cluster.lockContext': () => call(client, 'lockContext', 'owner'),
      'cache.peek': () => call(client.nearCache(), 'peek', 'a', 'b'),
      'queue.enqueue': () => run(call(queue, 'enqueue', 1, {}, { delay_ms: 5 })),
      'queue.produceMany': () => run(call(queue, 'produceMany', [1], {}, { delay_ms: 5 })),
      'worker.pause': () => run(call(worker, 'pause', true)),
      'delete() of a transaction': () => run(client.transaction((tx) => call(tx, 'delete', 'a', 'b'))),
    };
    for (const [label, misuse] of Object.entries(calls)) {
      const warnings = await captureWarnings(async () => [await misuse(), await misuse()]);
      expect(warnings.map((text) => text.split(' has no parameter for ')[0])).to.deep.equal([label]);
    }
    await run(worker.close());
  });

  it('accepts a result or a handle of the library as options, as release 0.2.0 did', async () => {
    const [files, cache] = [client.files, client.cache()];
    await captureWarnings(async () => {
      await run(files.put('a', Buffer.from('x'), { contentType: 'text/plain' }));
      await run(files.put('b', Buffer.from('x'), await run(files.stat('a'))));
      await run(cache.set('b', 1, await run(cache.set('a', 1))));
      await run(cache.set('c', 1, await run(cache.entry('a'))));
      const lock = await run(client.lock('a').acquire());
      await run(client.lock('b').acquire(lock));
      await run(queue.produce('fenced', lock));
      const [waiting] = await run(queue.peek());
      await run(queue.produce(waiting?.body, waiting));
      await run(queue.produce('cancellable', new AbortController()));
      await run((await consumeNewJob()).ack({ produce: [{ body: '', ...waiting, queue: name }] }));
      await run(queue.schedule('a', 'report', { every_ms: 3_600_000 }));
      for (const schedule of await run(queue.schedules())) await run(queue.schedule('b', 'other', schedule));
      const worker = queue.work(() => {}, { ...(await run(queue.settings({ concurrency: 2 }))), signals: false });
      await run(worker.ready.then(() => worker.close()));
    });
    expect((await run(files.stat('b')))?.contentType).to.equal('text/plain');
  });

  it('passes the index only to a `dedup` function that expects it', async () => {
    const paths = client.queue<string>(name);
    const duplicatesFor = async (dedup: (body: string, index: number) => string) =>
      (await run(paths.produceMany(['in/a', 'in/a'], { dedup }))).map(({ duplicate }) => duplicate);
    expect(await duplicatesFor(untyped(basename))).to.deep.equal([false, true]);
    expect(await duplicatesFor(untyped((body: string, prefix = 'p') => prefix + body))).to.deep.equal([false, true]);
    expect(await duplicatesFor((body, index) => body + index)).to.deep.equal([false, false]);
  });
});

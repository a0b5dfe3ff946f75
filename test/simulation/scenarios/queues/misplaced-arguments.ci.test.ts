/** Tests that a misplaced argument never loses data silently, and that the calls of earlier releases still work. */
import { expect } from 'chai';
import type { Cluster, Message, Queue } from '../../../../protocol/client/types.js';
import { untyped } from '../../../support/client/untyped.js';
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

  it('rejects a name where cache() takes its options', () => {
    expect(() => call(client, 'cache', 'users')).to.throw('options must be an object, got "users"');
  });

  it('accepts a result or a handle of the library as options, as release 0.2.0 did', async () => {
    const [files, cache] = [client.files, client.cache()];
    await run(files.put('a', Buffer.from('x'), { contentType: 'text/plain' }));
    await run(files.put('b', Buffer.from('x'), await run(files.stat('a'))));
    await run(cache.set('b', 1, await run(cache.set('a', 1))));
    await run(cache.set('c', 1, await run(cache.entry('a'))));
    const lock = await run(client.lock('a').acquire());
    await run(client.lock('b').acquire(lock));
    await run(queue.produce('fenced', lock));
    const [waiting] = await run(queue.peek());
    await run(queue.produce(waiting?.body, waiting));
    const { id } = await run(queue.produce('listed', { jobKey: 'a', group: 'a' }));
    await run(queue.produce('copy', untyped(await run(queue.get(id)))));
    const message = await consumeNewJob();
    await run(queue.produce(message.body, message));
    await run(message.reject('bad'));
    for (const letter of await run(queue.dead())) await run(queue.produce(letter.body, letter));
    await run(cache.get('a', await run(client.admin('status', null))));
    await run(queue.produce('cancellable', new AbortController()));
    await run((await consumeNewJob()).ack({ produce: [{ body: '', ...waiting, queue: name }] }));
    await run(queue.schedule('a', 'report', { every_ms: 3_600_000 }));
    await run(queue.schedule('c', 'report', { cron: '@daily', timezone: 'UTC' }));
    for (const schedule of await run(queue.schedules())) await run(queue.schedule('b', 'other', schedule));
    const worker = queue.work(() => {}, { ...(await run(queue.settings({ concurrency: 2 }))), signals: false });
    await run(worker.ready.then(() => worker.close()));
    expect((await run(files.stat('b')))?.contentType).to.equal('text/plain');
  });

  it('passes the body and the index to a `dedup` function', async () => {
    const paths = client.queue<string>(name);
    const duplicatesFor = async (dedup: (body: string, index: number) => string) =>
      (await run(paths.produceMany(['in/a', 'in/a'], { dedup }))).map(({ duplicate }) => duplicate);
    expect(await duplicatesFor((body) => body)).to.deep.equal([false, true]);
    expect(await duplicatesFor((body, index) => body + index)).to.deep.equal([false, false]);
  });
});

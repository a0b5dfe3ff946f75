/** Type tests of `defineQueue()`. The build fails if a line under `@ts-expect-error` compiles. */
import { expect } from 'chai';
import { defineQueue } from '../../../../../protocol/client/queues/queue-definition.js';
import type { Cluster } from '../../../../../protocol/client/types.js';

const Mail = defineQueue<{
  welcome: { body: { to: string }; result: string };
  digest: { body: { day: number } };
}>('mail');

/** Never called: only the compiler checks it. */
async function checkTypes(cluster: Cluster): Promise<string[]> {
  const mail = Mail.open(cluster);
  const job = await mail.produce({ to: 'ada' }, { jobName: 'welcome' });
  // @ts-expect-error The body belongs to another name.
  await mail.produce({ day: 1 }, { jobName: 'welcome' });
  // @ts-expect-error The name is not declared.
  await mail.produce({ to: 'ada' }, { jobName: 'goodbye' });
  // @ts-expect-error The name is missing.
  await mail.produce({ to: 'ada' });
  // @ts-expect-error One of the bodies is wrong.
  await mail.produceMany([{ day: 1 }, { day: '2' }], { jobName: 'digest' });
  // @ts-expect-error The body belongs to another name.
  await mail.schedule('digest', { to: 'ada' }, { every_ms: 1000 });

  await mail.work({ welcome: async ({ to }, task) => (to === '' ? task.reject('no address') : to), digest: () => {} });
  await mail.work({ welcome: async (_, task) => await task.throttle({ pause_ms: 1000 }), digest: async () => {} });
  // @ts-expect-error The result of `welcome` is a string.
  await mail.work({ welcome: () => 7, digest: () => {} });
  // @ts-expect-error The handler of `digest` is missing.
  await mail.work({ welcome: () => '' });
  // @ts-expect-error The body of `digest` has no address.
  await mail.work({ welcome: () => '', digest: ({ to }) => void to });

  await cluster.flow(
    Mail.job('digest', { day: 1 }, { children: [Mail.job('welcome', { to: 'ada' }, { onDead: 'wait' })] }),
  );
  // @ts-expect-error The body of a child is wrong.
  await cluster.flow(Mail.job('digest', { day: 1 }, { children: [Mail.job('welcome', { day: 1 })] }));
  await cluster.transaction((tx) => tx.produce(Mail.job('digest', { day: 1 })));
  // @ts-expect-error The name is not declared.
  await cluster.transaction({ produce: [Mail.job('goodbye', { day: 1 })] });

  // @ts-expect-error The result of `welcome` is a string.
  const count: number = await mail.awaitResult(job);
  return [await mail.awaitResult(job), await mail.awaitResult<'welcome'>({ key: String(count) })];
}

void checkTypes;

describe('a queue definition', () => {
  it('describes a job for flows and transactions', () => {
    const job = Mail.job('welcome', { to: 'ada' }, { priority: 9 });
    expect(job).to.deep.equal({ queue: 'mail', jobName: 'welcome', body: { to: 'ada' }, priority: 9 });
  });

  it('rejects an invalid queue name when it is declared', () => {
    expect(() => defineQueue('')).to.throw('the queue name must not be empty');
  });
});

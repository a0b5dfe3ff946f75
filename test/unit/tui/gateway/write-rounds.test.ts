import { expect } from 'chai';
import { WriteRounds } from '../../../../tui/gateway/write-rounds.js';

/** No timer can fire before this resolves. */
const afterMicrotasks = () => Promise.resolve().then(() => new Promise(process.nextTick));

describe("the gateway's rounds of writes", () => {
  it('starts the waiting durable writes together when the write in flight has failed', async () => {
    const [rounds, first] = [new WriteRounds(), Promise.withResolvers<void>()];
    const started: string[] = [];
    rounds.run('quorum', () => first.promise).catch(() => {});
    for (const durability of ['quorum', 'quorum', 'memory'] as const)
      void rounds.run(durability, () => new Promise(() => started.push(durability)));
    await afterMicrotasks();
    expect(started).to.deep.equal(['memory']);
    first.reject(new Error('no leader'));
    await afterMicrotasks();
    expect(started).to.deep.equal(['memory', 'quorum', 'quorum']);
  });

  it('delays only one round behind a write that never ends', async () => {
    const rounds = new WriteRounds();
    void rounds.run('quorum', () => new Promise(() => {}));
    await rounds.run('quorum', async () => {});
    expect(await Promise.race([rounds.run('quorum', async () => 'at once'), afterMicrotasks()])).to.equal('at once');
  });
});

import { setImmediate as nextIteration } from 'node:timers/promises';
import { expect } from 'chai';
import { HandshakeQueue } from '../../../../protocol/tls/handshake-queue.js';

describe('the queue of TLS handshakes', () => {
  let now: number;
  let queue: HandshakeQueue;
  let started: string[];
  const add = (name: string) => queue.add(started.push.bind(started, name), name === 'member');

  beforeEach(() => {
    now = 0;
    queue = new HandshakeQueue(() => now);
    started = [];
  });

  async function orderOf(names: readonly string[]): Promise<string[]> {
    for (const name of names) add(name);
    for (let i = 0; i < names.length + 10; i++) await nextIteration();
    return started;
  }

  /** Adds one handshake in each of `count` iterations that take `iteration_ms`. */
  async function keepArriving(count: number, iteration_ms: number, name = 'later'): Promise<void> {
    for (let i = 0; i < count; i++) {
      add(name);
      now += iteration_ms;
      await nextIteration();
    }
  }

  it("starts the handshake of a member's host before those that other hosts have queued", async () => {
    expect(await orderOf(['other', 'member', 'other'])).to.deep.equal(['member', 'other', 'other']);
  });

  it("gives other hosts every second turn while clients on a member's host keep connecting", async () => {
    const order = await orderOf(['other', 'other', 'member', 'member', 'member', 'member']);
    expect(order).to.deep.equal(['member', 'other', 'member', 'other', 'member', 'member']);
  });

  it('alternates between the newest and the oldest handshake', async () => {
    expect(await orderOf(['a', 'b', 'c', 'd', 'e'])).to.deep.equal(['e', 'a', 'd', 'b', 'c']);
  });

  for (const [later, turnsPerPlace] of [
    [['later'], 2],
    [['later', 'member'], 4],
  ] as const)
    it(`starts a handshake within ${turnsPerPlace} turns per older one, while ${later.join(' and ')} ones arrive faster than they start`, async () => {
      const early = ['a', 'b', 'c', 'd', 'e'];
      for (const name of early) add(name);
      for (let i = 0; i < 40; i++) for (const name of later) await keepArriving(1, 10, name);
      expect(started.length, 'the queue has grown').to.be.below(40 * later.length);
      for (const [place, name] of early.entries())
        expect(started.slice(0, turnsPerPlace * (place + 1))).to.include(name);
    });

  it('accepts a burst of connections before it starts a handshake', async () => {
    await keepArriving(30, 0.1);
    expect(started).to.deep.equal([]);
    expect(await orderOf(['newest'])).to.have.property('0', 'newest');
  });

  it('does not start a handshake that is withdrawn, even in the iteration after its arrival', async () => {
    await keepArriving(1, 0);
    add('withdrawn at once')();
    const withdraw = add('withdrawn later');
    now += 100;
    await nextIteration();
    withdraw();
    expect(await orderOf([])).to.deep.equal(['later']);
  });
});

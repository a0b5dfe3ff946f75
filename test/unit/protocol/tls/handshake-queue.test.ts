import { expect } from 'chai';
import { HandshakeQueue } from '../../../../protocol/tls/handshake-queue.js';

async function orderOf(names: readonly string[]): Promise<string[]> {
  const queue = new HandshakeQueue();
  const started: string[] = [];
  const add = (name: string) =>
    new Promise((resolve) => queue.add(() => resolve(started.push(name)), name === 'member'));
  await Promise.all(names.map(add));
  return started;
}

describe('the queue of TLS handshakes', () => {
  it("starts the handshake of a member's host before those that other hosts have queued", async () => {
    expect(await orderOf(['other', 'other', 'member'])).to.deep.equal(['member', 'other', 'other']);
  });

  it("gives other hosts every second turn while clients on a member's host keep connecting", async () => {
    const order = await orderOf(['other', 'other', 'member', 'member', 'member', 'member']);
    expect(order).to.deep.equal(['member', 'other', 'member', 'other', 'member', 'member']);
  });
});

/** Tests injected faults on a node's peer links: dropped and delayed messages, and that message order is preserved. */
import { expect } from 'chai';
import { DELAYED_MESSAGES_MAX, LinkFaultInjector } from '../../../../node/network/link-fault-injector.js';
import type { WireMessage } from '../../../../protocol/wire/messages.js';
import { VirtualTime, xorshiftRandom } from '../../../support/virtual-time.js';

const HEARTBEAT: WireMessage = { kind: 'heartbeat', round: 1, groups: [] };
const PEER_INTRODUCTION: WireMessage = {
  kind: 'introduction',
  cluster: 'c',
  incarnation: 'i',
  bootstrapped: true,
  recorded: '',
};

describe('link fault injection', () => {
  let time: VirtualTime;
  let links: LinkFaultInjector;
  let sent: string[];

  beforeEach(() => {
    time = new VirtualTime();
    links = new LinkFaultInjector(time, xorshiftRandom(1), ['n2', 'n3']);
    sent = [];
  });

  function send(text: string, peer = 'n2', message = HEARTBEAT): void {
    links.sendWithFaults(peer, message, () => sent.push(text));
  }

  it('sends every message immediately while no fault is active', () => {
    send('a');
    send('b', 'n3');
    send('c', 'unknown peer');
    expect(sent).to.deep.equal(['a', 'b', 'c']);
    expect([links.isCut('n2'), links.canReceiveFrom('n2')]).to.deep.equal([false, true]);
  });

  it('drops outgoing messages only to the partitioned peer, until its link is healed', () => {
    links.set('n2', { dropsOutgoing: true });
    send('a');
    send('b', 'n3');
    expect(sent).to.deep.equal(['b']);
    expect([links.isCut('n2'), links.canReceiveFrom('n2'), links.isCut('n3')]).to.deep.equal([true, true, false]);
    links.heal('n2');
    send('c');
    expect(sent).to.deep.equal(['b', 'c']);
  });

  it('drops incoming messages from a peer while still sending to it', () => {
    links.set('n2', { dropsIncoming: true });
    send('a');
    expect(sent).to.deep.equal(['a']);
    expect([links.isCut('n2'), links.canReceiveFrom('n2'), links.canReceiveFrom('n3')]).to.deep.equal([
      true,
      false,
      true,
    ]);
  });

  it('delays messages on a slow link, and keeps their order', () => {
    links.set('n2', { delay_ms: 200 });
    send('a');
    time.advance(100);
    send('b');
    send('c', 'n3');
    time.advance(99);
    expect(sent).to.deep.equal(['c']);
    time.advance(1);
    expect(sent).to.deep.equal(['c', 'a']);
    time.advance(100);
    expect(sent).to.deep.equal(['c', 'a', 'b']);
  });

  it("keeps message order when a link's delay increases, decreases or is removed", () => {
    links.set('n2', { delay_ms: 100 });
    send('a');
    links.set('n2', { delay_ms: 300 });
    send('b');
    time.advance(100);
    expect(sent).to.deep.equal(['a']);
    links.set('n2', { delay_ms: 50 });
    expect(sent).to.deep.equal(['a', 'b']);
    send('c');
    time.advance(50);
    expect(sent).to.deep.equal(['a', 'b', 'c']);
    send('d');
    links.heal('n2');
    send('e');
    expect(sent).to.deep.equal(['a', 'b', 'c', 'd', 'e']);
  });

  it('drops delayed messages when the link is partitioned', () => {
    links.set('n2', { delay_ms: 100 });
    send('a');
    links.set('n2', { dropsOutgoing: true });
    links.heal('n2');
    time.advance(1000);
    expect(sent).to.deep.equal([]);
  });

  it('drops about the configured percentage of messages', () => {
    links.set('n2', { loss_percent: 30 });
    for (let i = 0; i < 10_000; i++) send(String(i));
    expect(sent.length).to.be.within(6800, 7200);
    links.set('n2', { loss_percent: 100 });
    sent = [];
    for (let i = 0; i < 100; i++) send(String(i));
    expect(sent).to.deep.equal([]);
  });

  it('exempts the peer introduction message from random loss, because that message is sent only once', () => {
    links.set('n2', { loss_percent: 100 });
    send('introduction', 'n2', PEER_INTRODUCTION);
    expect(sent).to.deep.equal(['introduction']);
    links.set('n2', { dropsOutgoing: true });
    send('introduction', 'n2', PEER_INTRODUCTION);
    expect(sent).to.have.length(1);
  });

  it('limits the number of delayed messages, and drops the excess', () => {
    links.set('n2', { delay_ms: 100 });
    for (let i = 0; i < DELAYED_MESSAGES_MAX + 10; i++) send(String(i));
    time.advance(100);
    expect(sent.length).to.equal(DELAYED_MESSAGES_MAX);
    expect(sent.at(-1)).to.equal(String(DELAYED_MESSAGES_MAX - 1));
  });
});

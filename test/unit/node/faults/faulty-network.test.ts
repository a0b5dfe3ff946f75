/** Tests injected link faults on one connection from n1 to n2, over the simulated network. */
import { expect } from 'chai';
import { createFaultyNetwork } from '../../../../node/faults/faulty-network.js';
import { WINDOW_BYTES } from '../../../../node/faults/faulty-socket.js';
import { LinkFaultInjector, type LinkFaults } from '../../../../node/network/link-fault-injector.js';
import { encodeFrame } from '../../../../node/network/raw-frames.js';
import type { Network, Socket, SocketHandlers } from '../../../../protocol/platform/env.js';
import { SimulatedEnvironment } from '../../../simulation/environment/environment.js';
import { hello } from '../../../support/protocol/handshake-messages.js';

const ADDRESS = '127.0.0.1:7102';
const CUT = { dropsOutgoing: true, dropsIncoming: true };

class Endpoint {
  socket!: Socket;
  text = '';
  drains = 0;
  closes = 0;
  readonly links: LinkFaultInjector;
  readonly network: Network;
  readonly plainNetwork: Network;
  readonly #peer: string;
  readonly handlers: SocketHandlers = {
    open: () => this.socket.write(encodeFrame(hello({ role: 'client', id: 'any-name' }))),
    data: (chunk) => (this.text += chunk.toString()),
    drain: () => this.drains++,
    close: () => this.closes++,
  };

  constructor({ time, network, random }: SimulatedEnvironment, id: string, peer: string) {
    const scheduler = time.createProcess(id, false);
    this.#peer = peer;
    this.links = new LinkFaultInjector([peer]);
    this.plainNetwork = network.forProcess(scheduler);
    this.network = createFaultyNetwork({ scheduler, random, network: this.plainNetwork }, id, this.links);
  }

  inject(faults: Partial<LinkFaults>): void {
    this.links.set(this.#peer, faults);
  }

  heal(): void {
    this.links.heal(this.#peer);
  }

  send(text: string): boolean {
    return this.socket.write(Buffer.from(text));
  }
}

describe('a network with injected link faults', () => {
  let world: SimulatedEnvironment;
  let n1: Endpoint;
  let n2: Endpoint;
  const settle = () => world.advance(10);

  beforeEach(() => {
    world = new SimulatedEnvironment(1);
    n1 = new Endpoint(world, 'n1', 'n2');
    n2 = new Endpoint(world, 'n2', 'n1');
    n1.links.memberAt = () => 'n2';
    const accept = (socket: Socket) => {
      n2.socket = socket;
      return n2.handlers;
    };
    n2.network.listen(ADDRESS, accept, () => {});
  });

  function dial(network = n1.network): Promise<void> {
    n1.socket = network.connect(ADDRESS, n1.handlers);
    return settle();
  }

  it("does not affect a client, or a node's connection to itself", async () => {
    n2.inject(CUT);
    for (const network of [n1.plainNetwork, n2.network]) {
      await dial(network);
      n2.send('a');
      await settle();
    }
    expect(n1.text).to.equal('aa');
  });

  it('passes on whether the other end has a node certificate', async () => {
    world.network.hasCertificates = true;
    n1.socket = n1.network.connect(ADDRESS, n1.handlers, { asNobody: true });
    await settle();
    expect(n2.socket.certified).to.equal(false);
  });

  describe('with a client that is cut off', () => {
    async function dialAs(id: string, network = n1.plainNetwork): Promise<void> {
      n1.socket = network.connect(ADDRESS, {
        ...n1.handlers,
        open: () => n1.socket.write(encodeFrame(hello({ role: 'client', id }))),
      });
      await settle();
    }

    async function connectAndCut(): Promise<void> {
      await dialAs('app');
      n2.text = '';
      n2.links.clients.cut('app');
      for (const end of [n1, n2]) end.send('a');
      await settle();
    }

    it('holds the data in both directions, and delivers it after the partition', async () => {
      await connectAndCut();
      expect([n1.text, n2.text, n1.closes]).to.deep.equal(['', '', 0]);
      n2.links.clients.heal();
      await settle();
      expect([n1.text, n2.text]).to.deep.equal(['a', 'a']);
    });

    it('hides that the client has given up a connection, and never delivers its data', async () => {
      await connectAndCut();
      n1.socket.destroy();
      await settle();
      expect([n2.closes, n2.links.clients.isConnected('app')]).to.deep.equal([0, false]);
      n2.links.clients.heal();
      await settle();
      expect([n2.text, n2.closes]).to.deep.equal(['', 1]);
    });

    for (const client of ['app', 'a'.repeat(255)])
      for (const prefix of ['', 'near:', 'files:'])
        it(`ignores a new connection with the prefix "${prefix}" and an ID of ${client.length} characters`, async () => {
          n2.links.clients.cut(client);
          await dialAs((prefix + client).slice(0, 255));
          expect(n2.text).to.equal('');
        });

    it('affects neither another client nor a node with the same name', async () => {
      n2.links.clients.cut('n1');
      await dialAs('n11');
      await dialAs('files:n1', n1.network);
      expect(n2.text).to.include('n11').and.include('files:n1');
      expect(['n11', 'files:n1'].map((id) => n2.links.clients.isConnected(id))).to.deep.equal([true, false]);
    });

    it("takes over a peer's partitions only until its first heal", () => {
      const { clients } = n2.links;
      clients.inherit(['a', 'b']);
      clients.heal('a');
      clients.inherit(['a', 'b']);
      expect(clients.list()).to.deep.equal(['b']);
    });
  });

  for (const side of ['dialling', 'accepting'])
    describe(`on the ${side} node`, () => {
      let near: Endpoint;
      let far: Endpoint;

      beforeEach(() => {
        [near, far] = side === 'dialling' ? [n1, n2] : [n2, n1];
      });

      async function connectAndInject(faults: Partial<LinkFaults>): Promise<void> {
        world.network.splitProbability = 1;
        await dial();
        n2.text = '';
        near.inject(faults);
      }

      for (const [faults, received] of [
        [CUT, ['', '']],
        [{ dropsOutgoing: true }, ['a', '']],
        [{ loss_percent: 100 }, ['a', '']],
        [{ dropsIncoming: true }, ['', 'a']],
      ] as const) {
        it(`holds data during ${JSON.stringify(faults)}, and delivers it in order afterwards`, async () => {
          await connectAndInject(faults);
          for (const end of [near, far]) end.send('a');
          await settle();
          expect([near.text, far.text]).to.deep.equal(received);
          near.heal();
          for (const end of [near, far]) end.send('b');
          await settle();
          expect([near.text, far.text]).to.deep.equal(['ab', 'ab']);
        });

        it(`completes a new connection only after ${JSON.stringify(faults)} has ended`, async () => {
          near.inject(faults);
          await dial();
          expect(n2.text).to.equal('');
          near.heal();
          await settle();
          expect(n2.text).to.include('any-name');
        });
      }

      it('forgets a connection attempt that was abandoned during a partition', async () => {
        near.inject(CUT);
        await dial();
        n1.socket.destroy();
        await settle();
        near.heal();
        await settle();
        expect([n2.text, n1.closes, near.links.observers.size]).to.deep.equal(['', 1, 0]);
      });

      it('hides the end of a connection until the partition heals', async () => {
        await connectAndInject(CUT);
        far.send('a');
        far.socket.end();
        await settle();
        expect(near.closes).to.equal(0);
        near.heal();
        await settle();
        expect([near.text, near.closes]).to.deep.equal(['a', 1]);
      });

      it('delays each write and the end of the stream on a slow link', async () => {
        await connectAndInject({ delay_ms: 200 });
        near.send('a');
        await world.advance(190);
        near.send('b');
        near.socket.end();
        expect(far.text).to.equal('');
        await world.advance(20);
        expect([far.text, far.closes]).to.deep.equal(['a', 0]);
        await world.advance(200);
        expect([far.text, far.closes]).to.deep.equal(['ab', 1]);
      });

      it('repeats lost transmissions, so that the stream has no gap', async () => {
        await connectAndInject({ loss_percent: 20 });
        let sent = '';
        let lateCount = 0;
        for (let i = 0; i < 200; i++) {
          sent += i;
          near.send(`${i}`);
          await settle();
          if (far.text !== sent) lateCount++;
          await world.until(() => far.text === sent, 10_000);
        }
        expect(lateCount).to.be.within(25, 55);
      });

      it('applies backpressure once a window of data waits', async () => {
        await connectAndInject(CUT);
        expect([near.send('a'.repeat(WINDOW_BYTES)), near.send('b')]).to.deep.equal([true, false]);
        expect([near.socket.buffered(), near.drains]).to.deep.equal([1, 0]);
        far.send('a'.repeat(WINDOW_BYTES + 1));
        await settle();
        far.send('a'.repeat(WINDOW_BYTES));
        await settle();
        expect(far.socket.buffered()).to.be.above(0);
        near.heal();
        await settle();
        expect([far.text.length, near.text.length]).to.deep.equal([WINDOW_BYTES + 1, 2 * WINDOW_BYTES + 1]);
        expect(near.drains).to.be.above(0);
      });
    });
});

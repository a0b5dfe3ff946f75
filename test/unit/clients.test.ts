/** A node's client connections: read no faster than they are answered, and no answer that cannot be sent ends anything else. */
import { expect } from 'chai';
import { type ClientConnection, ClientRegistry } from '../../node/network/clients.js';
import { encode } from '../../protocol/codec.js';
import { accept, type Connection, dial } from '../../protocol/connection.js';
import type { Socket } from '../../protocol/env.js';
import { LIMITS } from '../../protocol/limits.js';
import type { Message, MessageOf } from '../../protocol/messages.js';
import { ADDRESS, hello, welcome } from './greetings.js';
import { Loopback } from './loopback.js';

describe('client connections on a node', () => {
  let world: Loopback;
  let clients: ClientRegistry;
  let client: ClientConnection;
  let far: Connection;
  /** Correlations of requests as they came in, and messages as the client got them. */
  let asked: number[];
  let heard: Message[];

  beforeEach(() => {
    world = new Loopback();
    clients = new ClientRegistry(world.scheduler);
    asked = [];
    heard = [];
    const met = (socket: Socket) => {
      let own: ClientConnection;
      return accept(
        socket,
        world.scheduler,
        { authorize: () => welcome() },
        {
          onReady: (connection, said) => {
            own = client = clients.add(connection, said.id);
          },
          onMessage: (_, message) => {
            own.beginRequest();
            asked.push((message as MessageOf<'keepalive'>).correlation);
          },
          onClose: () => clients.remove(own),
        },
      );
    };
    world.network.listen(ADDRESS, met, () => {});
    far = dial(world, ADDRESS, hello(), {
      onReady() {},
      onMessage: (_, message) => heard.push(message),
      onClose() {},
    });
    world.settle();
  });

  /** The client asks so many things, as chunks of a few. */
  function ask(count: number): void {
    for (let i = 0; i < count; i++) {
      far.send({ kind: 'keepalive', correlation: i, session: 1 });
      if (i % 100 === 99) world.settle();
    }
    world.settle();
  }

  function answer(count: number): void {
    for (let i = 0; i < count; i++) client.respond({ kind: 'answer', correlation: i, value: true });
    world.settle();
  }

  it('replaces responses that exceed the outgoing buffer with OVERLOADED, and keeps the connection open', () => {
    const result = Buffer.alloc(1_000_000);
    const ids = Array.from({ length: 100 }, (_, i) => i);
    const reply = { kind: 'reply', group: 's0', term: 1, index: 1, ok: true, result } as const;
    for (let left = ids, rounds = 0; left.length > 0; rounds++) {
      expect(rounds).to.be.below(5);
      heard = [];
      for (const correlation of left) client.respond({ ...reply, correlation });
      world.settle();
      const refused = heard.filter((message) => message.kind === 'failure');
      for (const { code, definite } of refused) expect([code, definite]).to.deep.equal(['OVERLOADED', false]);
      left = refused.map(({ correlation }) => correlation);
    }
    expect(clients.size).to.equal(1);
  });

  it('tracks a connection under its client name until it closes', () => {
    expect([client.name, clients.size]).to.deep.equal(['tester', 1]);
    far.end();
    world.settle();
    expect(clients.size).to.equal(0);
  });

  it('flushes responses early only once the last pending request has been served', () => {
    ask(2);
    const { writeCount } = client.connection;
    const answered = (correlation: number) => {
      client.respond({ kind: 'answer', correlation, value: true });
      client.flushIfIdle();
      return client.connection.writeCount - writeCount;
    };
    expect([answered(0), answered(1)]).to.deep.equal([0, 1]);
    world.settle();
    expect(heard).to.have.length(2);
  });

  it('keeps reading any number of requests as long as they are being served', () => {
    for (let round = 0; round < 5; round++) {
      ask(LIMITS.requests_max - 1);
      expect(client.inFlight).to.equal(LIMITS.requests_max - 1);
      answer(LIMITS.requests_max - 1);
      expect([asked.length, client.inFlight]).to.deep.equal([(round + 1) * (LIMITS.requests_max - 1), 0]);
    }
  });

  it('stops reading at the limit of requests in flight', () => {
    ask(4 * LIMITS.requests_max);
    expect(asked.length).to.be.within(LIMITS.requests_max, LIMITS.requests_max + 100);
  });

  it('resumes reading only after half of the requests in flight have been served, and loses none', () => {
    ask(4 * LIMITS.requests_max);
    const before = asked.length;
    answer(100);
    expect(asked).to.have.length(before);
    answer(LIMITS.requests_max / 2);
    expect(asked.length).to.be.above(before);
    for (let round = 0; round < 20; round++) answer(client.inFlight);
    expect(asked).to.deep.equal(Array.from({ length: 4 * LIMITS.requests_max }, (_, i) => i));
  });

  it('stops reading at the byte limit for requests in flight, and resumes once half is freed', () => {
    const heavy = LIMITS.request_bytes_max / 4;
    for (let i = 0; i < 4; i++) client.beginRequest(1000 + i, heavy);
    ask(10);
    expect(asked).to.have.length(0);
    for (const [i, isRead] of [false, true].entries()) {
      client.respond({ kind: 'answer', correlation: 1000 + i, value: true });
      world.settle();
      expect(asked.length > 0, `after ${i + 1} answers`).to.equal(isRead);
    }
    expect(clients.budget.used).to.equal(2 * heavy);
    clients.remove(client);
    expect(clients.budget.used).to.equal(0);
  });

  it('sends a push without counting it as a response', () => {
    ask(3);
    client.push({ kind: 'outcome', group: 's0', session: 1, lane: 1, term: 1, index: 1, ok: true, result: encode(1) });
    world.settle();
    expect(client.inFlight).to.equal(3);
    expect(heard.at(-1)?.kind).to.equal('outcome');
  });

  it('sends FRAME_TOO_BIG in place of an oversized response, and keeps the connection open', () => {
    ask(2);
    client.respond({ kind: 'answer', correlation: 0, value: Buffer.alloc(LIMITS.frame_bytes_max) });
    client.respond({ kind: 'answer', correlation: 1, value: 'small' });
    world.settle();
    expect(heard).to.have.length(2);
    expect(heard[0]).to.deep.include({ kind: 'failure', correlation: 0, code: 'FRAME_TOO_BIG' });
    expect(heard[1]).to.deep.equal({ kind: 'answer', correlation: 1, value: 'small' });
    expect(client.inFlight).to.equal(0);
  });

  it('reports an indefinite error if a command ran but its reply is too big', () => {
    const result = Buffer.alloc(LIMITS.frame_bytes_max);
    const place = { group: 's0', term: 1, index: 1, ok: true, result };
    client.respond({ kind: 'reply', correlation: 0, ...place });
    world.settle();
    expect(heard[0]).to.deep.include({ kind: 'failure', code: 'FRAME_TOO_BIG', definite: false });
  });

  it('silently drops responses and pushes for a closed connection', () => {
    ask(1);
    far.destroy();
    world.settle();
    client.respond({ kind: 'answer', correlation: 0, value: true });
    client.push({ kind: 'status', sequence: 1, whole: true, state: {} });
    world.settle();
    expect(heard).to.deep.equal([]);
  });

  it('excludes node caches from the count of application clients', () => {
    const none = { onReady() {}, onMessage() {}, onClose() {} };
    const cache = dial(world, ADDRESS, hello({ id: 'cache:n1' }), none);
    const program = dial(world, ADDRESS, hello({ id: 'cli-2' }), none);
    world.settle();
    expect(clients).to.include({ size: 3, applicationCount: 2 });
    program.end();
    world.settle();
    expect(clients).to.include({ size: 2, applicationCount: 1 });
    cache.end();
    world.settle();
    expect(clients).to.include({ size: 1, applicationCount: 1 });
  });
});

/**
 * Tests a node's client connections: requests are read no faster than they are served, and an unsendable response fails
 * only its own request.
 */
import { expect } from 'chai';
import { type ClientConnection, ClientRegistry } from '../../../../node/network/clients.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import { LIMITS } from '../../../../protocol/limits.js';
import type { Socket } from '../../../../protocol/platform/env.js';
import { accept, type Connection, dial } from '../../../../protocol/wire/connection.js';
import type { MessageOf, WireMessage } from '../../../../protocol/wire/messages.js';
import { Loopback } from '../../../support/loopback.js';
import { ADDRESS, hello, welcome } from '../../../support/protocol/handshake-messages.js';

describe('client connections on a node', () => {
  let env: Loopback;
  let clients: ClientRegistry;
  let client: ClientConnection;
  let clientSide: Connection;
  /** Correlation IDs of the requests that the node received, in order. */
  let requestIds: number[];
  let responses: WireMessage[];

  beforeEach(() => {
    env = new Loopback();
    clients = new ClientRegistry(env.scheduler);
    requestIds = [];
    responses = [];
    const onAccept = (socket: Socket) => {
      let accepted: ClientConnection;
      return accept(
        socket,
        env.scheduler,
        { authorize: () => welcome() },
        {
          onReady: (connection, greeting) => {
            accepted = client = clients.add(connection, greeting.id);
          },
          onMessage: (_, message) => {
            accepted.beginRequest();
            requestIds.push((message as MessageOf<'keepalive'>).correlation);
          },
          onClose: () => clients.remove(accepted),
        },
      );
    };
    env.network.listen(ADDRESS, onAccept, () => {});
    clientSide = dial(env, ADDRESS, hello(), {
      onReady() {},
      onMessage: (_, message) => responses.push(message),
      onClose() {},
    });
    env.settle();
  });

  /** Sends `count` requests from the client, delivering them in groups of 100. */
  function sendRequests(count: number): void {
    for (let i = 0; i < count; i++) {
      clientSide.send({ kind: 'keepalive', correlation: i, session: 1 });
      if (i % 100 === 99) env.settle();
    }
    env.settle();
  }

  function respondTo(count: number): void {
    for (let i = 0; i < count; i++) client.respond({ kind: 'answer', correlation: i, value: true });
    env.settle();
  }

  it('replaces responses that exceed the outgoing buffer with OVERLOADED, and keeps the connection open', () => {
    const result = Buffer.alloc(1_000_000);
    const ids = Array.from({ length: 100 }, (_, i) => i);
    const reply = { kind: 'reply', group: 's0', term: 1, index: 1, ok: true, result } as const;
    for (let remaining = ids, rounds = 0; remaining.length > 0; rounds++) {
      expect(rounds).to.be.below(5);
      responses = [];
      for (const correlation of remaining) client.respond({ ...reply, correlation });
      env.settle();
      const rejected = responses.filter((message) => message.kind === 'failure');
      for (const { code, definite } of rejected) expect([code, definite]).to.deep.equal(['OVERLOADED', false]);
      remaining = rejected.map(({ correlation }) => correlation);
    }
    expect(clients.size).to.equal(1);
  });

  it('tracks a connection under its client name until it closes', () => {
    expect([client.name, clients.size]).to.deep.equal(['tester', 1]);
    clientSide.end();
    env.settle();
    expect(clients.size).to.equal(0);
  });

  it('flushes responses early only once the last pending request has been served', () => {
    sendRequests(2);
    const { writeCount } = client.connection;
    const respondAndFlush = (correlation: number) => {
      client.respond({ kind: 'answer', correlation, value: true });
      client.flushIfIdle();
      return client.connection.writeCount - writeCount;
    };
    expect([respondAndFlush(0), respondAndFlush(1)]).to.deep.equal([0, 1]);
    env.settle();
    expect(responses).to.have.length(2);
  });

  it('keeps reading any number of requests as long as they are being served', () => {
    for (let round = 0; round < 5; round++) {
      sendRequests(LIMITS.requests_max - 1);
      expect(client.inFlight).to.equal(LIMITS.requests_max - 1);
      respondTo(LIMITS.requests_max - 1);
      expect([requestIds.length, client.inFlight]).to.deep.equal([(round + 1) * (LIMITS.requests_max - 1), 0]);
    }
  });

  it('stops reading at the limit of requests in flight', () => {
    sendRequests(4 * LIMITS.requests_max);
    expect(requestIds.length).to.be.within(LIMITS.requests_max, LIMITS.requests_max + 100);
  });

  it('resumes reading only after half of the requests in flight have been served, and loses none', () => {
    sendRequests(4 * LIMITS.requests_max);
    const before = requestIds.length;
    respondTo(100);
    expect(requestIds).to.have.length(before);
    respondTo(LIMITS.requests_max / 2);
    expect(requestIds.length).to.be.above(before);
    for (let round = 0; round < 20; round++) respondTo(client.inFlight);
    expect(requestIds).to.deep.equal(Array.from({ length: 4 * LIMITS.requests_max }, (_, i) => i));
  });

  it('stops reading beyond the byte limit for requests in flight, and resumes below it', () => {
    const requestBytes = LIMITS.request_bytes_max / 8;
    for (let i = 0; i < 9; i++) client.beginRequest(1000 + i, requestBytes);
    sendRequests(10);
    expect(requestIds).to.have.length(0);
    for (const [i, isRead] of [false, true].entries()) {
      client.respond({ kind: 'answer', correlation: 1000 + i, value: true });
      env.settle();
      expect(requestIds.length > 0, `after ${i + 1} answers`).to.equal(isRead);
    }
    expect(clients.requests.total.used).to.equal(7 * requestBytes);
    clients.remove(client);
    expect(clients.requests.total.used).to.equal(0);
  });

  it('sends a push message without reducing the count of requests in flight', () => {
    sendRequests(3);
    client.push({ kind: 'outcome', group: 's0', session: 1, lane: 1, term: 1, index: 1, ok: true, result: encode(1) });
    env.settle();
    expect(client.inFlight).to.equal(3);
    expect(responses.at(-1)?.kind).to.equal('outcome');
  });

  it('sends FRAME_TOO_BIG in place of an oversized response, and keeps the connection open', () => {
    sendRequests(2);
    client.respond({ kind: 'answer', correlation: 0, value: Buffer.alloc(LIMITS.frame_bytes_max) });
    client.respond({ kind: 'answer', correlation: 1, value: 'small' });
    env.settle();
    expect(responses).to.have.length(2);
    expect(responses[0]).to.deep.include({ kind: 'failure', correlation: 0, code: 'FRAME_TOO_BIG' });
    expect(responses[1]).to.deep.equal({ kind: 'answer', correlation: 1, value: 'small' });
    expect(client.inFlight).to.equal(0);
  });

  it('reports an indefinite error if a command ran but its reply is too big', () => {
    const result = Buffer.alloc(LIMITS.frame_bytes_max);
    const replyFields = { group: 's0', term: 1, index: 1, ok: true, result };
    client.respond({ kind: 'reply', correlation: 0, ...replyFields });
    env.settle();
    expect(responses[0]).to.deep.include({ kind: 'failure', code: 'FRAME_TOO_BIG', definite: false });
  });

  it('silently drops responses and pushes for a closed connection', () => {
    sendRequests(1);
    clientSide.destroy();
    env.settle();
    client.respond({ kind: 'answer', correlation: 0, value: true });
    client.push({ kind: 'status', sequence: 1, whole: true, state: {} });
    env.settle();
    expect(responses).to.deep.equal([]);
  });

  it('excludes node caches from the count of application clients', () => {
    const ignoringHandlers = { onReady() {}, onMessage() {}, onClose() {} };
    const cache = dial(env, ADDRESS, hello({ id: 'cache:n1' }), ignoringHandlers);
    const application = dial(env, ADDRESS, hello({ id: 'cli-2' }), ignoringHandlers);
    env.settle();
    expect(clients).to.include({ size: 3, applicationCount: 2 });
    application.end();
    env.settle();
    expect(clients).to.include({ size: 2, applicationCount: 1 });
    cache.end();
    env.settle();
    expect(clients).to.include({ size: 1, applicationCount: 1 });
  });
});

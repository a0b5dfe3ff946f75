/** Tests a connection's output: one socket write per loop iteration, and backpressure that cannot deadlock. */
import { expect } from 'chai';
import { ConcordError } from '../../../../protocol/errors.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { dial } from '../../../../protocol/wire/connection.js';
import type { WireMessage } from '../../../../protocol/wire/messages.js';
import {
  CLIENT_MESSAGE,
  ConnectionFixture,
  NODE_MESSAGE,
  PEER_MESSAGE,
  RecordingHandlers,
} from '../../../support/protocol/connection-fixture.js';
import { ADDRESS, hello } from '../../../support/protocol/handshake-messages.js';

describe('connection', () => {
  let fixture: ConnectionFixture;

  beforeEach(() => {
    fixture = new ConnectionFixture();
  });

  describe('writing', () => {
    it('coalesces all messages of one loop iteration into one socket write', () => {
      const end = fixture.connectRaw('client');
      end.chunks.length = 0;
      for (let i = 0; i < 100; i++) fixture.server.connection?.send(NODE_MESSAGE);
      fixture.env.settle();
      expect(end.chunks).to.have.length(1);
      expect(end.received.filter((message) => message.kind === 'answer')).to.have.length(100);
    });

    it('buffers messages until flush() if the caller has an `onDirty` handler, and calls that handler once per batch', () => {
      let dirty = 0;
      const owner = Object.assign(new RecordingHandlers(), { onFlushNeeded: () => dirty++ });
      const connection = dial(fixture.env, ADDRESS, hello(), owner);
      fixture.env.settle();
      expect(dirty).to.equal(1);
      expect(fixture.server.events).to.deep.equal([]);
      connection.flush();
      fixture.env.settle();
      connection.send(CLIENT_MESSAGE);
      connection.send(CLIENT_MESSAGE);
      fixture.env.settle();
      expect(dirty).to.equal(2);
      expect(fixture.server.messages).to.deep.equal([]);
      connection.flush();
      fixture.env.settle();
      expect(fixture.server.messages).to.have.length(2);
      connection.flush();
      expect(dirty).to.equal(2);
    });

    it('returns false from send() before the handshake and after end()', () => {
      const owner = new RecordingHandlers();
      const connection = dial(fixture.env, ADDRESS, hello(), owner);
      expect(connection.send(CLIENT_MESSAGE)).to.equal(false);
      fixture.env.settle();
      expect(connection.send(CLIENT_MESSAGE)).to.equal(true);
      connection.end();
      expect(connection.send(CLIENT_MESSAGE)).to.equal(false);
      fixture.env.settle();
      expect(fixture.server.messages).to.deep.equal([CLIENT_MESSAGE]);
    });

    it('throws for an oversized or unencodable message, and still sends later messages', () => {
      const client = fixture.connect();
      const { connection } = client;
      const oversized: WireMessage = {
        kind: 'command',
        correlation: 1,
        envelope: Buffer.alloc(LIMITS.frame_bytes_max),
      };
      const unencodable: WireMessage = { kind: 'admin', correlation: 1, deadline_ms: 1, word: 'x', argument: 1n };
      expect(() => connection?.send(oversized))
        .to.throw(ConcordError)
        .with.property('code', 'FRAME_TOO_BIG');
      expect(() => connection?.send(unencodable))
        .to.throw(ConcordError)
        .with.property('code', 'INVALID');
      connection?.send(CLIENT_MESSAGE);
      fixture.env.settle();
      expect(fixture.server.messages).to.deep.equal([CLIENT_MESSAGE]);
    });
  });

  describe('backpressure', () => {
    const large: WireMessage = { kind: 'answer', correlation: 1, value: Buffer.alloc(1_000_000) };

    it('stops reading requests from a client until that client reads its responses', () => {
      const end = fixture.connectRaw('client');
      end.socket.pause();
      for (let i = 0; i <= LIMITS.outgoing_bytes_pause / 1_000_000; i++) fixture.server.connection?.send(large);
      fixture.env.settle();
      expect(fixture.server.connection?.pendingBytes).to.be.above(LIMITS.outgoing_bytes_pause);
      end.send(CLIENT_MESSAGE);
      fixture.env.settle();
      expect(fixture.server.messages).to.deep.equal([]);
      end.socket.resume();
      fixture.env.settle();
      expect(fixture.server.messages).to.deep.equal([CLIENT_MESSAGE]);
      expect(fixture.server.connection?.pendingBytes).to.equal(0);
    });

    it('never stops reading responses or peer messages, because both ends could deadlock', () => {
      const requests: WireMessage = { kind: 'command', correlation: 1, envelope: Buffer.alloc(1_000_000) };
      const entries: WireMessage = { kind: 'append', ...APPEND_FIELDS, runs: [Buffer.alloc(1_000_000)] };
      for (const [role, sent, reply] of [
        ['client', requests, NODE_MESSAGE],
        ['peer', entries, PEER_MESSAGE],
      ] as const) {
        const owner = fixture.connect(role);
        fixture.serverSocket?.pause();
        for (let i = 0; i <= LIMITS.outgoing_bytes_pause / 1_000_000; i++) owner.connection?.send(sent);
        fixture.env.settle();
        expect(owner.connection?.pendingBytes).to.be.above(LIMITS.outgoing_bytes_pause);
        fixture.server.connection?.send(reply);
        fixture.env.settle();
        expect(owner.messages).to.deep.equal([reply]);
      }
    });

    it('disconnects with TOO_SLOW if the send buffer exceeds its limit', () => {
      const end = fixture.connectRaw('client');
      end.socket.pause();
      for (let i = 0; i <= LIMITS.outgoing_bytes_max / 1_000_000; i++) {
        fixture.server.connection?.send(large);
        if (i % 10 === 0) fixture.env.settle();
      }
      fixture.env.settle();
      expect(fixture.server.reason?.by).to.equal('us');
      expect(fixture.server.reason?.error?.code).to.equal('TOO_SLOW');
      expect(fixture.server.reasons).to.have.length(1);
      expect(end.closed).to.equal(true);
    });

    it('disconnects with TOO_SLOW if one loop iteration alone exceeds the send buffer limit', () => {
      fixture.connectRaw('client');
      for (let i = 0; i <= LIMITS.outgoing_bytes_max / 1_000_000; i++) fixture.server.connection?.send(large);
      fixture.env.settle();
      expect(fixture.server.reason?.error?.code).to.equal('TOO_SLOW');
    });

    it('disconnects with TOO_SLOW if the caller keeps sending but never flushes', () => {
      const owner = Object.assign(new RecordingHandlers(), { onFlushNeeded() {} });
      const connection = dial(fixture.env, ADDRESS, hello(), owner);
      fixture.env.settle();
      connection.flush();
      fixture.env.settle();
      const request: WireMessage = { kind: 'command', correlation: 1, envelope: Buffer.alloc(1_000_000) };
      for (let i = 0; i <= LIMITS.outgoing_bytes_max / 1_000_000; i++) connection.send(request);
      fixture.env.settle();
      expect(owner.reason?.error?.code).to.equal('TOO_SLOW');
    });

    it('calls `onDrain` once all output is written, whether or not it had to be buffered', () => {
      const owner = new RecordingHandlers();
      const onDrain = () => owner.events.push('drained');
      owner.connection = dial(fixture.env, ADDRESS, hello(), Object.assign(owner, { onDrain }));
      fixture.env.settle();
      for (const message of [
        CLIENT_MESSAGE,
        { kind: 'command', correlation: 1, envelope: Buffer.alloc(1_000_000) } as const,
      ]) {
        owner.events.length = 0;
        owner.connection.send(message);
        expect(owner.events).to.deep.equal([]);
        fixture.env.settle();
        expect(owner.events).to.deep.equal(['drained']);
        expect(owner.connection.pendingBytes).to.equal(0);
      }
    });

    it('delivers no messages between pause() and resume()', () => {
      const end = fixture.connectRaw('client');
      fixture.server.connection?.pause();
      end.send(CLIENT_MESSAGE);
      fixture.env.settle();
      expect(fixture.server.messages).to.deep.equal([]);
      fixture.server.connection?.resume();
      fixture.env.settle();
      expect(fixture.server.messages).to.deep.equal([CLIENT_MESSAGE]);
    });
  });
});

const APPEND_FIELDS = { group: 's0', term: 1, previousIndex: 0, previousTerm: 0, commit: 0 };

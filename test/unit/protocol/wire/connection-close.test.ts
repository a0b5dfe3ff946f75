/** Tests closing a connection: each side is notified once, with the reason, whichever side closes and whenever. */
import { expect } from 'chai';
import { ConcordError, type ErrorCode } from '../../../../protocol/errors.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { accept, dial } from '../../../../protocol/wire/connection.js';
import { MESSAGES } from '../../../../protocol/wire/messages.js';
import {
  CLIENT_MESSAGE,
  ConnectionFixture,
  NODE_MESSAGE,
  PEER_MESSAGE,
  RecordingHandlers,
} from '../../../support/protocol/connection-fixture.js';
import { ADDRESS, hello, welcome } from '../../../support/protocol/handshake-messages.js';

describe('connection', () => {
  let fixture: ConnectionFixture;

  beforeEach(() => {
    fixture = new ConnectionFixture();
  });

  describe('closing', () => {
    it('notifies each side exactly once, even if end() and destroy() are called repeatedly', () => {
      const client = fixture.connect();
      client.connection?.send(CLIENT_MESSAGE);
      client.connection?.end();
      client.connection?.end();
      client.connection?.destroy();
      fixture.env.settle();
      expect(fixture.server.events.at(-1)).to.equal('close');
      expect(fixture.server.reason).to.deep.include({ by: 'network', error: null });
      expect(client.events).to.deep.equal(['ready', 'close']);
      expect(client.reason?.by).to.equal('us');
    });

    it('flushes pending messages before end() closes the connection', () => {
      const client = fixture.connect();
      client.connection?.send(CLIENT_MESSAGE);
      client.connection?.end();
      fixture.env.settle();
      expect(fixture.server.messages).to.deep.equal([CLIENT_MESSAGE]);
    });

    it('closes immediately on destroy(), with the given error', () => {
      const client = fixture.connect();
      client.connection?.destroy(new ConcordError('STOPPING'));
      fixture.env.settle();
      expect(client.reason?.error?.code).to.equal('STOPPING');
      expect(fixture.server.events).to.deep.equal(['ready', 'close']);
    });

    it('closes after the linger timeout if the other side never closes its socket', () => {
      const end = fixture.connectRaw('client');
      end.socket.pause();
      fixture.server.connection?.refuse('STOPPING');
      fixture.env.advance(LIMITS.linger_ms_max - 1);
      expect(fixture.server.events).to.deep.equal(['ready']);
      fixture.env.advance(1);
      expect(fixture.server.events).to.deep.equal(['ready', 'close']);
      expect(fixture.server.reason?.error?.code).to.equal('STOPPING');
    });

    it('detects that the other side has closed the socket, even if reading is paused', () => {
      const end = fixture.connectRaw('client');
      end.socket.pause();
      fixture.server.connection?.pause();
      fixture.server.connection?.refuse('STOPPING');
      end.socket.end();
      fixture.env.settle();
      expect(fixture.server.events).to.deep.equal(['ready', 'close']);
    });

    it('emits close without ready if the `authorize` callback destroys the connection', () => {
      const owner = new RecordingHandlers();
      fixture.env.network.listen(
        'strict:1',
        (socket) =>
          accept(
            socket,
            fixture.env.scheduler,
            {
              authorize(_hello, connection) {
                connection.destroy();
                return welcome();
              },
            },
            owner,
          ),
        () => {},
      );
      dial(fixture.env, 'strict:1', hello(), new RecordingHandlers());
      fixture.env.settle();
      expect(owner.events).to.deep.equal(['close']);
    });

    it('reports only the first reason if the connection is closed several times', () => {
      const end = fixture.connectRaw('client');
      end.send(PEER_MESSAGE);
      fixture.env.settle();
      fixture.server.connection?.refuse('STOPPING');
      fixture.server.connection?.destroy();
      fixture.env.advance(LIMITS.linger_ms_max);
      expect(fixture.server.reasons.map((reason) => reason.error?.code)).to.deep.equal([
        'NOT_ALLOWED' satisfies ErrorCode,
      ]);
    });

    it('reports one close if the caller closes before connecting, in the ready handler or in the message handler', () => {
      const early = new RecordingHandlers();
      dial(fixture.env, ADDRESS, hello(), early).end();
      fixture.env.settle();
      expect([early.events, fixture.server.events]).to.deep.equal([['close'], []]);
      const atReady = new RecordingHandlers();
      atReady.onReady = (connection) => connection.end();
      dial(fixture.env, ADDRESS, hello(), atReady);
      const atMessage = new RecordingHandlers();
      atMessage.onMessage = (connection) => connection.destroy();
      fixture.server.onReady = (connection) => {
        connection.send(NODE_MESSAGE);
        connection.send(NODE_MESSAGE);
      };
      dial(fixture.env, ADDRESS, hello(), atMessage);
      fixture.env.settle();
      for (const owner of [early, atReady, atMessage]) expect(owner.reasons).to.have.length(1);
    });

    it('includes an unknown error code from the other side in the close reason', () => {
      const end = fixture.connectRaw('client');
      end.send([MESSAGES.refused.number, 'FUTURE_CODE', 'who knows', null]);
      fixture.env.settle();
      expect(fixture.server.reason?.by).to.equal('them');
      expect(fixture.server.reason?.message).to.include('FUTURE_CODE: who knows');
    });

    it('sends a rejection even if its text is too long and has lone surrogates', () => {
      const end = fixture.connectRaw('client');
      fixture.server.connection?.refuse('STOPPING', '\ud83d'.repeat(5000));
      fixture.env.settle();
      expect(end.rejectionCode).to.equal('STOPPING');
      expect(end.received.at(-1)).to.have.property('message').with.length(LIMITS.message_length_max);
    });
  });
});

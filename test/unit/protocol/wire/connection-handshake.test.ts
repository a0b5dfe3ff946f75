/** Tests the connection handshake: the hello must come first, once, in time and with a supported protocol version. */
import { expect } from 'chai';
import { ConcordError } from '../../../../protocol/errors.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { dial } from '../../../../protocol/wire/connection.js';
import { MESSAGES, messageToArray, type WireMessage } from '../../../../protocol/wire/messages.js';
import { CLIENT_MESSAGE, ConnectionFixture, RecordingHandlers } from '../../../support/protocol/connection-fixture.js';
import { hello, welcome } from '../../../support/protocol/handshake-messages.js';

describe('connection', () => {
  let fixture: ConnectionFixture;

  beforeEach(() => {
    fixture = new ConnectionFixture();
  });

  describe('handshake', () => {
    it('sends a hello from the connecting side and a welcome from the accepting side', () => {
      const client = fixture.connect();
      expect(client.greeting).to.deep.equal(welcome());
      expect(fixture.server.greeting).to.deep.equal(hello());
      expect([client.events, fixture.server.events]).to.deep.equal([['ready'], ['ready']]);
      expect(client.connection?.isOpen).to.equal(true);
    });

    it('delivers the code and details of a rejected hello to the connecting side', () => {
      fixture.authorize = () => new ConcordError('WRONG_CLUSTER', 'this is another', { details: { cluster: 'other' } });
      const client = fixture.connect();
      expect(client.events).to.deep.equal(['close']);
      expect(client.reason?.by).to.equal('them');
      expect(client.reason?.error).to.include({ code: 'WRONG_CLUSTER', message: 'this is another' });
      expect(client.reason?.error?.details).to.deep.equal({ cluster: 'other' });
      expect(fixture.server.events).to.deep.equal(['close']);
      expect(fixture.server.reason).to.deep.include({ by: 'us' });
    });

    it('rejects a connection whose first message is not a hello', () => {
      const end = fixture.connectRaw();
      end.send(CLIENT_MESSAGE);
      fixture.env.settle();
      expect(end.rejectionCode).to.equal('HELLO_EXPECTED');
      expect(end.closed).to.equal(true);
      expect(fixture.server.events).to.deep.equal(['close']);
    });

    it('rejects a connection that sends no hello before the timeout', () => {
      const end = fixture.connectRaw();
      fixture.env.advance(LIMITS.hello_ms_max - 1);
      expect(end.closed).to.equal(false);
      fixture.env.advance(1);
      expect(end.rejectionCode).to.equal('HELLO_EXPECTED');
      expect(fixture.server.events).to.deep.equal(['close']);
    });

    it('restarts the hello timeout when a queued TLS handshake starts', () => {
      const end = fixture.connectRaw();
      fixture.serverSocketHandlers?.queued?.(true);
      fixture.env.advance(3 * LIMITS.hello_ms_max);
      fixture.serverSocketHandlers?.queued?.(false);
      fixture.env.advance(LIMITS.hello_ms_max - 1);
      expect(end.closed).to.equal(false);
      fixture.env.advance(1);
      expect(end.rejectionCode).to.equal('HELLO_EXPECTED');
    });

    it('cancels the hello timeout once the handshake has completed', () => {
      const client = fixture.connect();
      fixture.env.advance(10 * LIMITS.hello_ms_max);
      expect(client.events).to.deep.equal(['ready']);
      expect(fixture.server.events).to.deep.equal(['ready']);
    });

    it('rejects a hello of another protocol version with VERSION, whatever its other fields are', () => {
      const end = fixture.connectRaw();
      end.send([MESSAGES.hello.number, 2, 'new things', {}]);
      fixture.env.settle();
      expect(end.rejectionCode).to.equal('VERSION');
    });

    it('fails with VERSION if the welcome has another protocol version', () => {
      fixture.authorize = () => welcome({ protocol: 2 });
      const client = fixture.connect();
      expect(client.events).to.deep.equal(['close']);
      expect(client.reason?.error?.code).to.equal('VERSION');
      expect(fixture.server.reason?.error?.code).to.equal('VERSION');
    });

    it('rejects a hello with an unknown role or malformed fields with BAD_MESSAGE', () => {
      const bad: (WireMessage | readonly unknown[])[] = [
        hello({ role: 'king' }),
        [1, 1, 5],
        [99],
        messageToArray(hello()).slice(0, 5),
      ];
      for (const first of bad) {
        const end = fixture.connectRaw();
        end.send(first);
        fixture.env.settle();
        expect(end.rejectionCode, JSON.stringify(first)).to.equal('BAD_MESSAGE');
        expect(end.closed).to.equal(true);
      }
    });

    it('rejects an oversized hello based on its length prefix alone', () => {
      const end = fixture.connectRaw();
      end.socket.write(Buffer.from([0, 0, 0x10, 0x01]));
      fixture.env.settle();
      expect(end.rejectionCode).to.equal('BAD_FRAME');
    });

    it('rejects a client that uses another protocol, such as HTTP, immediately', () => {
      const end = fixture.connectRaw();
      end.socket.write(Buffer.from('GET / HTTP/1.1\r\n\r\n'));
      fixture.env.settle();
      expect(end.rejectionCode).to.equal('BAD_FRAME');
      expect(end.closed).to.equal(true);
    });

    it('rejects a second hello with NOT_ALLOWED', () => {
      const end = fixture.connectRaw('client');
      end.send(hello());
      fixture.env.settle();
      expect(end.rejectionCode).to.equal('NOT_ALLOWED');
    });

    it('accepts messages in the same write as the hello, even if they exceed the hello size limit', () => {
      const end = fixture.connectRaw();
      end.send(hello(), { kind: 'command', correlation: 1, envelope: Buffer.alloc(50_000) }, CLIENT_MESSAGE);
      fixture.env.settle();
      expect(fixture.server.events).to.deep.equal(['ready', 'command', 'keepalive']);
    });

    it('fails with UNREACHABLE if the hello gets no response', () => {
      fixture.env.network.listen(
        'silent:1',
        () => ({ open() {}, data() {}, drain() {}, close() {} }),
        () => {},
      );
      const client = new RecordingHandlers();
      dial(fixture.env, 'silent:1', hello(), client);
      fixture.env.advance(LIMITS.hello_ms_max);
      expect(client.events).to.deep.equal(['close']);
      expect(client.reason?.error?.code).to.equal('UNREACHABLE');
    });

    it('reports a close by the network if nothing listens at the address', () => {
      const client = new RecordingHandlers();
      dial(fixture.env, 'nobody:1', hello(), client);
      fixture.env.settle();
      expect(client.events).to.deep.equal(['close']);
      expect(client.reason).to.deep.include({ by: 'network', error: null });
    });
  });
});

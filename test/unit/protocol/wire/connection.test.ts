/** Tests which messages each role can send on a connection, and that arbitrary input closes it gracefully. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { encode } from '../../../../protocol/encoding/codec.js';
import { FrameWriter } from '../../../../protocol/wire/frame.js';
import { MESSAGES, messageToArray } from '../../../../protocol/wire/messages.js';
import {
  CLIENT_MESSAGE,
  ConnectionFixture,
  NODE_MESSAGE,
  PEER_MESSAGE,
  RecordingHandlers,
} from '../../../support/protocol/connection-fixture.js';
import { hello } from '../../../support/protocol/handshake-messages.js';
import { anyMessage } from '../../../support/protocol/wire-arbitraries.js';

describe('connection', () => {
  let fixture: ConnectionFixture;

  beforeEach(() => {
    fixture = new ConnectionFixture();
  });

  describe('allowed messages per role', () => {
    it('delivers the messages that clients, nodes and peers are allowed to send', () => {
      const client = fixture.connect();
      client.connection?.send(CLIENT_MESSAGE);
      fixture.server.connection?.send(NODE_MESSAGE);
      fixture.env.settle();
      expect([client.messages, fixture.server.messages]).to.deep.equal([[NODE_MESSAGE], [CLIENT_MESSAGE]]);
      const peer = fixture.connect('peer');
      peer.connection?.send(PEER_MESSAGE);
      fixture.server.connection?.send(PEER_MESSAGE);
      fixture.env.settle();
      expect(peer.messages).to.deep.equal([PEER_MESSAGE]);
      expect(fixture.server.messages).to.deep.equal([CLIENT_MESSAGE, PEER_MESSAGE]);
    });

    it("rejects a message that the sender's role must not send, without passing it to the handler", async () => {
      const roles = fc.constantFrom<'client' | 'peer'>('client', 'peer');
      await fc.assert(
        fc.property(roles, anyMessage, (role, message) => {
          const { sender } = MESSAGES[message.kind];
          fc.pre(sender !== role && !['ping', 'pong', 'refused'].includes(message.kind));
          fixture.server.messages.length = 0;
          const end = fixture.connectRaw(role);
          end.send(message, CLIENT_MESSAGE);
          fixture.env.settle();
          expect(end.rejectionCode).to.equal('NOT_ALLOWED');
          expect(end.closed).to.equal(true);
          expect(fixture.server.messages).to.deep.equal([]);
        }),
      );
    });

    it('rejects a client-only message that a node sends to a client', () => {
      const client = fixture.connect();
      fixture.server.connection?.send(CLIENT_MESSAGE);
      fixture.env.settle();
      expect(client.events).to.deep.equal(['ready', 'close']);
      expect(fixture.server.reason?.by).to.equal('them');
      expect(fixture.server.reason?.error?.code).to.equal('NOT_ALLOWED');
    });

    it("responds to a ping automatically, and passes the pong to the sender's handler", () => {
      const client = fixture.connect();
      client.connection?.send({ kind: 'ping', correlation: 9 });
      fixture.env.settle();
      expect(fixture.server.messages).to.deep.equal([]);
      expect(client.messages).to.deep.equal([{ kind: 'pong', correlation: 9 }]);
    });

    it("reports that a client's frame is still arriving, even while it sends other messages", () => {
      const end = fixture.connectRaw('client');
      end.socket.write(Buffer.from([0, 0, 1, 0]));
      for (let i = 0; i < 10; i++) {
        end.socket.write(Buffer.from([0]));
        fixture.server.connection?.send(NODE_MESSAGE);
        fixture.env.settle();
        fixture.env.advance(200);
      }
      expect(end.received.filter(({ kind }) => kind === 'pong')).to.have.length.above(1);
    });
  });

  describe('arbitrary input', () => {
    it('closes exactly once with a protocol error on random bytes, before or after the hello', async () => {
      const garbage = fc.array(fc.uint8Array({ minLength: 1, maxLength: 40 }), { minLength: 1, maxLength: 5 });
      await fc.assert(
        fc.property(garbage, fc.boolean(), fc.boolean(), (pieces, framed, greeted) => {
          const owner = new RecordingHandlers();
          fixture.server = owner;
          const end = fixture.connectRaw(greeted ? 'client' : undefined);
          for (const piece of pieces) {
            const header = Buffer.from([0, 0, 0, piece.length]);
            end.socket.write(framed ? Buffer.concat([header, Buffer.from(piece)]) : Buffer.from(piece));
          }
          fixture.env.settle();
          if (framed || owner.events.includes('close')) {
            expect(end.closed).to.equal(true);
            expect(owner.events.filter((event) => event === 'close')).to.have.length(1);
            expect(['BAD_FRAME', 'FRAME_TOO_BIG', 'BAD_MESSAGE', 'HELLO_EXPECTED']).to.include(end.rejectionCode);
          }
          end.socket.destroy();
          fixture.env.settle();
          expect(owner.events.at(-1)).to.equal('close');
          expect(owner.reasons).to.have.length(1);
        }),
        { numRuns: 300 },
      );
    });

    it('decodes the same messages if the input arrives one byte at a time', () => {
      const end = fixture.connectRaw();
      const writer = new FrameWriter();
      for (const message of [hello(), CLIENT_MESSAGE, CLIENT_MESSAGE]) writer.add(encode(messageToArray(message)));
      for (const byte of writer.take() ?? []) end.socket.write(Buffer.from([byte]));
      fixture.env.settle();
      expect(fixture.server.messages).to.deep.equal([CLIENT_MESSAGE, CLIENT_MESSAGE]);
    });

    it('ignores input that follows a rejected message', () => {
      const end = fixture.connectRaw('client');
      end.send(PEER_MESSAGE, CLIENT_MESSAGE, CLIENT_MESSAGE);
      fixture.env.settle();
      expect(fixture.server.events).to.deep.equal(['ready', 'close']);
    });

    it('rejects a length prefix above the frame limit with FRAME_TOO_BIG', () => {
      const end = fixture.connectRaw('client');
      end.socket.write(Buffer.from([0, 0x10, 0, 1]));
      fixture.env.settle();
      expect(end.rejectionCode).to.equal('FRAME_TOO_BIG');
    });

    it('rejects a frame of deeply nested arrays with BAD_MESSAGE', () => {
      const end = fixture.connectRaw('client');
      const bomb = Buffer.alloc(4 + (256 << 10), 0x9f);
      bomb.writeUInt32BE(256 << 10);
      end.socket.write(bomb);
      fixture.env.settle();
      expect(end.rejectionCode).to.equal('BAD_MESSAGE');
    });

    it('propagates an exception thrown by the message handler', () => {
      fixture.server.onMessage = () => {
        throw new TypeError('a bug in the handler');
      };
      const end = fixture.connectRaw('client');
      end.send(CLIENT_MESSAGE);
      expect(() => fixture.env.settle()).to.throw(TypeError, 'a bug in the handler');
    });
  });
});

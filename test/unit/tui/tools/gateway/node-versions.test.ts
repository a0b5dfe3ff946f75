/** Tests the gateway's version check against servers that respond to a hello like the nodes of various releases. */
import { once } from 'node:events';
import { type AddressInfo, createServer, type Server } from 'node:net';
import { expect } from 'chai';
import { FrameWriter } from '../../../../../protocol/wire/frame.js';
import { addMessage } from '../../../../../protocol/wire/message-codec.js';
import type { WireMessage } from '../../../../../protocol/wire/messages.js';
import { checkNodeVersions } from '../../../../../tui/tools/gateway/node-versions.js';
import { welcome } from '../../../../support/protocol/handshake-messages.js';

const tlsNeeded = (details: object): WireMessage => ({ kind: 'refused', code: 'TLS_NEEDED', message: '', details });
const RESPONSES = {
  'without users': (features: string[]) => welcome({ features }),
  'with users': (features: string[]) => tlsNeeded({ features }),
};

describe("the gateway's check of the nodes' versions", () => {
  const servers: Server[] = [];
  afterEach(() => {
    for (const server of servers.splice(0)) server.close();
  });

  /** Without a response, the server closes each connection. */
  async function serve(response?: WireMessage): Promise<string> {
    const writer = new FrameWriter();
    if (response !== undefined) addMessage(writer, response);
    const frame = writer.take() ?? '';
    const server = createServer((socket) => socket.once('data', () => socket.end(frame)));
    servers.push(server);
    await once(server.listen(0, '127.0.0.1'), 'listening');
    return `127.0.0.1:${(server.address() as AddressInfo).port}`;
  }
  const check = (...addresses: string[]) =>
    checkNodeVersions(addresses).then(
      () => 'passed',
      ({ code, message }) => `${code}: ${message}`,
    );

  it('names a node that states no version, even if another node is new', async () => {
    const addresses = [await serve(welcome({ features: ['entries:7'] })), await serve(welcome({ id: 'n2' }))];
    expect(await check(...addresses)).to.match(/^UNKNOWN_COMMAND: .* runs on n2: upgrade the nodes first/);
  });

  it('names an old node with users by its address', async () => {
    const address = await serve(tlsNeeded({}));
    expect(await check(address)).to.contain(`runs on the node at ${address}: upgrade`);
  });

  for (const [kind, respond] of Object.entries(RESPONSES)) {
    it(`names the old members that a new node ${kind} reports`, async () => {
      const address = await serve(respond(['entries:7', 'entries_of_n3:6', 'entries_of_n2:1']));
      expect(await check(address)).to.contain('runs on n2, n3: upgrade');
    });

    it(`accepts new and later releases ${kind}, while a node is down`, async () => {
      expect(await check(await serve(), await serve(respond(['entries:8', 'entries_of_n3:7'])))).to.equal('passed');
    });
  }

  it('does not pass if no node responds', async () => {
    expect(await check(await serve())).to.match(/^UNREACHABLE/);
  });
});

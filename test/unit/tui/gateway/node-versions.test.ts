/** Tests the gateway's version check against servers that respond to a hello like the nodes of various releases. */

import { once } from 'node:events';
import { type AddressInfo, createServer, type Server } from 'node:net';
import { expect } from 'chai';
import { FrameWriter } from '../../../../protocol/wire/frame.js';
import { addMessage } from '../../../../protocol/wire/message-codec.js';
import type { WireMessage } from '../../../../protocol/wire/messages.js';
import { OLDEST_PEER_ENTRY_VERSION } from '../../../../protocol/wire/version-floor.js';
import { checkNodeVersions } from '../../../../tui/gateway/node-versions.js';

const tlsNeeded = (details: object): WireMessage => ({ kind: 'refused', code: 'TLS_NEEDED', message: '', details });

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

  for (const details of [{}, { features: [`entries:${OLDEST_PEER_ENTRY_VERSION - 1}`] }])
    it(`names a node that states ${JSON.stringify(details)}, even if another node is new`, async () => {
      const [current, old] = [
        await serve(tlsNeeded({ features: [`entries:${OLDEST_PEER_ENTRY_VERSION}`] })),
        await serve(tlsNeeded(details)),
      ];
      expect(await check(current, old)).to.match(new RegExp(`^VERSION: node ${old} runs .*: upgrade all nodes`));
    });

  it('accepts the previous and later releases, while a node is down', async () => {
    const nodes = await Promise.all(
      [OLDEST_PEER_ENTRY_VERSION, 99].map((version) => serve(tlsNeeded({ features: [`entries:${version}`] }))),
    );
    expect(await check(await serve(), ...nodes)).to.equal('passed');
  });

  it('does not pass if no node responds', async () => {
    expect(await check(await serve())).to.match(/^UNREACHABLE/);
  });
});

/** Tests that the TLS network meets the `Env` contract, and distinguishes nodes from other clients. */
import { execFileSync } from 'node:child_process';
import net from 'node:net';
import { expect } from 'chai';
import type { Listener, Network, Socket, SocketHandlers } from '../../../../protocol/platform/env.js';
import { realEnv } from '../../../../protocol/platform/real-env.js';
import { generateSecret } from '../../../../protocol/secrets/secret.js';
import { parseCredentials } from '../../../../protocol/tls/credentials.js';
import { TlsNetwork } from '../../../../protocol/tls/network.js';
import { SecretNetwork } from '../../../../protocol/tls/secret-network.js';
import { createSelfSigned } from '../../../../protocol/tls/self-signed.js';
import { findCertificateProblem } from '../../../../protocol/wire/failure-cause.js';
import { TestCertificateAuthority } from '../../../support/certificate-authority.js';
import { describeEnvCompliance } from '../../../support/protocol/env-compliance.js';
import { createTrustingNetwork } from '../../../support/protocol/trusting-network.js';

const clusterCredentials = parseCredentials(createSelfSigned('concord'));

describeEnvCompliance('with certificates', () => ({
  env: { ...realEnv(), network: new TlsNetwork(clusterCredentials) },
  address: '127.0.0.1:0',
  async until(condition) {
    while (!condition()) await new Promise((resolve) => setTimeout(resolve, 1));
  },
}));

const NOOP_HANDLERS: SocketHandlers = { open() {}, data() {}, drain() {}, close() {} };

/** Opens a listener that responds to each client with whether the client is authenticated as a node. */
async function listenAndIdentify(network: Network): Promise<Listener> {
  const greet = (socket: Socket) => ({
    ...NOOP_HANDLERS,
    data: () => void socket.write(Buffer.from(socket.certified === true ? 'a node' : 'not a node')),
  });
  return new Promise((resolve, reject) =>
    network.listen('127.0.0.1:0', greet, (error, listener) => (listener === null ? reject(error) : resolve(listener))),
  );
}

/** Connects to a listener and returns its response, or the reason that the connection closed. */
function queryAuthStatus(network: Network, address: string, isAnonymous = false): Promise<string> {
  return new Promise((resolve) => {
    const socket = network.connect(
      address,
      {
        ...NOOP_HANDLERS,
        open: () => void socket.write(Buffer.from('?')),
        data: (chunk) => {
          resolve(chunk.toString());
          socket.destroy();
        },
        close: (error) => resolve(error?.message ?? 'closed'),
      },
      { asNobody: isAnonymous },
    );
  });
}

describe('TLS listener', () => {
  let authority: TestCertificateAuthority;
  const listeners: Listener[] = [];
  const open = async (network: Network) => {
    const listener = await listenAndIdentify(network);
    listeners.push(listener);
    return listener.address;
  };
  before(() => {
    authority = new TestCertificateAuthority();
  });
  after(() => {
    for (const listener of listeners) listener.close(() => {});
  });

  it("authenticates a peer with the cluster's certificate as a node, unless the peer connects anonymously", async () => {
    const node = new TlsNetwork(clusterCredentials);
    const address = await open(node);
    expect(await queryAuthStatus(node, address)).to.equal('a node');
    expect(await queryAuthStatus(node, address, true)).to.equal('not a node');
    expect(await queryAuthStatus(createTrustingNetwork(clusterCredentials), address)).to.equal('not a node');
  });

  it('does not authenticate a certificate from the same CA for a different name as a node', async () => {
    const node = new TlsNetwork(parseCredentials(authority.issueNodeCertificate('concord.example')));
    const address = await open(node);
    const known = parseCredentials(authority.issueNodeCertificate('wiki.example'));
    for (const name of ['wiki.example', '*.example']) {
      const { cert, key: privateKey } = authority.issueNodeCertificate(name);
      // The client expects the cluster's name, but presents its own certificate.
      const outsider = new TlsNetwork({ ...known, name: 'concord.example', chain: cert, privateKey });
      expect(await queryAuthStatus(outsider, address)).to.equal('not a node');
    }
  });

  it('does not authenticate a certificate with the right name from a different CA as a node', async () => {
    const node = new TlsNetwork(clusterCredentials);
    const { chain, privateKey } = parseCredentials(createSelfSigned(clusterCredentials.name));
    // The client trusts the cluster's certificate, which is public.
    const outsider = new TlsNetwork({ ...clusterCredentials, chain, privateKey });
    expect(await queryAuthStatus(outsider, await open(node))).to.equal('not a node');
  });

  it('is rejected with an error whose code identifies the problem of its certificate', async () => {
    const address = await open(new TlsNetwork(parseCredentials(authority.issueNodeCertificate('wiki.example'))));
    const problemFor = (network: Network) =>
      new Promise((resolve) =>
        network.connect(address, {
          ...NOOP_HANDLERS,
          close: (error) => resolve(error && findCertificateProblem(error)),
        }),
      );
    const secret = generateSecret('ann', { tls_name: 'wiki.example', authorityId: Buffer.alloc(16) });
    expect(await problemFor(new SecretNetwork(secret.text))).to.equal('foreign_ca');
    expect(await problemFor(createTrustingNetwork({ name: 'concord.example', ca: authority.ca }))).to.equal(
      'foreign_name',
    );
    expect(await problemFor(createTrustingNetwork(clusterCredentials))).to.equal('invalid');
  });

  it('is rejected by a client that expects a different cluster', async () => {
    const address = await open(new TlsNetwork(clusterCredentials));
    const other = new TlsNetwork(parseCredentials(createSelfSigned('concord')));
    expect(await queryAuthStatus(other, address)).to.match(/self-signed|certificate/);
    const wiki = new TlsNetwork(parseCredentials(authority.issueNodeCertificate('wiki.example')));
    const known = createTrustingNetwork({ name: 'concord.example', ca: authority.ca });
    expect(await queryAuthStatus(known, await open(wiki))).to.equal(
      "the server's certificate is not valid for cluster concord.example",
    );
  });

  it('responds to a plaintext client with TLS_NEEDED, and a TLS client gets a clear error from a plaintext port', async () => {
    const address = await open(new TlsNetwork(clusterCredentials));
    const { network } = realEnv();
    expect(
      await queryAuthStatus({ ...network, connect: connectWithFixedPayload(network, [0, 0, 0, 1]) }, address),
    ).to.contain('TLS_NEEDED');
    expect(
      await queryAuthStatus({ ...network, connect: connectWithFixedPayload(network, [0x47, 0x45]) }, address),
    ).to.equal('closed');
    const plain = net.createServer((socket) => socket.end(Buffer.from([0, 0, 0, 9, 1, 2, 3, 4, 5, 6, 7, 8, 9])));
    await new Promise<void>((resolve) => plain.listen(0, '127.0.0.1', resolve));
    const plainAddress = `127.0.0.1:${(plain.address() as net.AddressInfo).port}`;
    expect(await queryAuthStatus(new TlsNetwork(clusterCredentials), plainAddress)).to.match(
      /^the node does not use TLS/,
    );
    plain.close();
  });

  it('starts no handshake for the connections that clients closed while it was busy', async () => {
    const node = new TlsNetwork(clusterCredentials);
    const counts = { queued: 0, started: 0, closed: 0 };
    const handlers: SocketHandlers = {
      ...NOOP_HANDLERS,
      queued: (isQueued) => void counts[isQueued ? 'queued' : 'started']++,
      close: () => void counts.closed++,
    };
    const listener = await new Promise<Listener | null>((resolve) =>
      node.listen(
        '127.0.0.1:0',
        () => handlers,
        (_, opened) => resolve(opened),
      ),
    );
    if (listener === null) throw new Error('cannot listen');
    listeners.push(listener);
    // The synchronous child blocks this event loop, so the connections wait in the kernel.
    const abandon = `for (let i = 0; i < 50; i++) {
      const socket = require('net').connect(${listener.address.split(':')[1]}, '127.0.0.1');
      socket.write(Buffer.of(0x16, 3, 1), () => socket.destroy());
    }`;
    execFileSync(process.execPath, ['-e', abandon]);
    while (counts.closed < 50) await new Promise((resolve) => setTimeout(resolve, 1));
    expect(counts).to.deep.equal({ queued: 50, started: 0, closed: 50 });
  });

  it('completes a handshake whose first message arrives in pieces while it is queued', async () => {
    const node = new TlsNetwork(clusterCredentials);
    const port = Number((await open(node)).split(':')[1]);
    const splitter = net.createServer((client) => {
      const server = net.connect({ host: '127.0.0.1', port, noDelay: true });
      for (const socket of [client, server]) socket.on('error', () => {});
      server.pipe(client);
      client.once('data', async (hello: Buffer) => {
        for (let at = 0; at < hello.length; at += 50) {
          await new Promise((resolve) => server.write(hello.subarray(at, at + 50), () => setImmediate(resolve)));
        }
        client.pipe(server);
      });
    });
    await new Promise<void>((resolve) => splitter.listen(0, '127.0.0.1', resolve));
    const address = `127.0.0.1:${(splitter.address() as net.AddressInfo).port}`;
    const statuses = await Promise.all(Array.from({ length: 10 }, () => queryAuthStatus(node, address)));
    splitter.close();
    expect(statuses).to.deep.equal(Array(10).fill('a node'));
  });

  it('rotates its certificate without closing existing connections', async () => {
    const [first, second] = [clusterCredentials, parseCredentials(createSelfSigned('concord'))];
    const node = new TlsNetwork(first);
    const address = await open(node);
    const echoed: string[] = [];
    const socket = node.connect(address, { ...NOOP_HANDLERS, data: (chunk) => void echoed.push(chunk.toString()) });
    socket.write(Buffer.from('?'));
    while (echoed.length < 1) await new Promise((resolve) => setTimeout(resolve, 1));
    node.setCredentials(second);
    expect(await queryAuthStatus(new TlsNetwork(second), address)).to.equal('a node');
    expect(await queryAuthStatus(new TlsNetwork(first), address)).to.match(/self-signed|certificate/);
    socket.write(Buffer.from('?'));
    while (echoed.length < 2) await new Promise((resolve) => setTimeout(resolve, 1));
    expect(echoed).to.deep.equal(['a node', 'a node']);
    socket.destroy();
  });
});

/** Returns a `connect` function whose sockets send `bytes` instead of the data that is written to them. */
function connectWithFixedPayload(network: Network, bytes: readonly number[]): Network['connect'] {
  return (address, handlers) => {
    const socket = network.connect(address, handlers);
    return { ...socket, write: () => socket.write(Buffer.from(bytes)) };
  };
}

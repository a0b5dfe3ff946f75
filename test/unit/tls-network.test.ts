/** A network with certificates keeps the promises of any, and knows nodes from others. */
import net from 'node:net';
import { expect } from 'chai';
import type { Listener, Network, Socket, SocketHandlers } from '../../protocol/env.js';
import { realEnv } from '../../protocol/tcp.js';
import { parseCredentials } from '../../protocol/tls/credentials.js';
import { TlsNetwork } from '../../protocol/tls/network.js';
import { createSelfSigned } from '../../protocol/tls/self-signed.js';
import { TestCertificateAuthority } from '../authority.js';
import { envCompliance } from './env-compliance.js';
import { networkKnowing } from './trusting-network.js';

const own = parseCredentials(createSelfSigned('concord'));

envCompliance('with certificates', () => ({
  env: { ...realEnv(), network: new TlsNetwork(own) },
  address: '127.0.0.1:0',
  async until(condition) {
    while (!condition()) await new Promise((resolve) => setTimeout(resolve, 1));
  },
}));

const SILENT: SocketHandlers = { open() {}, data() {}, drain() {}, close() {} };

/** A port at which everybody is told whether he is taken for a node. */
async function port(network: Network): Promise<Listener> {
  const greet = (socket: Socket) => ({
    ...SILENT,
    data: () => void socket.write(Buffer.from(socket.certified === true ? 'a node' : 'not a node')),
  });
  return new Promise((resolve, reject) =>
    network.listen('127.0.0.1:0', greet, (error, listener) => (listener === null ? reject(error) : resolve(listener))),
  );
}

/** What whoever connects is told there, or why he is not. */
function told(network: Network, address: string, asNobody = false): Promise<string> {
  return new Promise((resolve) => {
    const socket = network.connect(
      address,
      {
        ...SILENT,
        open: () => void socket.write(Buffer.from('?')),
        data: (chunk) => {
          resolve(chunk.toString());
          socket.destroy();
        },
        close: (error) => resolve(error?.message ?? 'closed'),
      },
      { asNobody },
    );
  });
}

describe('TLS listener', () => {
  let authority: TestCertificateAuthority;
  const listeners: Listener[] = [];
  const open = async (network: Network) => {
    const listener = await port(network);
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
    const node = new TlsNetwork(own);
    const address = await open(node);
    expect(await told(node, address)).to.equal('a node');
    expect(await told(node, address, true)).to.equal('not a node');
    expect(await told(networkKnowing(own), address)).to.equal('not a node');
  });

  it('does not authenticate a certificate from the same CA for a different name as a node', async () => {
    const node = new TlsNetwork(parseCredentials(authority.issueNodeCertificate('concord.example')));
    const address = await open(node);
    const known = parseCredentials(authority.issueNodeCertificate('wiki.example'));
    for (const name of ['wiki.example', '*.example']) {
      const { cert, key: privateKey } = authority.issueNodeCertificate(name);
      // It knows whom it calls, and shows what it has.
      const stranger = new TlsNetwork({ ...known, name: 'concord.example', chain: cert, privateKey });
      expect(await told(stranger, address)).to.equal('not a node');
    }
  });

  it('does not authenticate a certificate with the right name from a different CA as a node', async () => {
    const node = new TlsNetwork(own);
    const { chain, privateKey } = parseCredentials(createSelfSigned(own.name));
    // It trusts the cluster, whose certificate everybody can see.
    const stranger = new TlsNetwork({ ...own, chain, privateKey });
    expect(await told(stranger, await open(node))).to.equal('not a node');
  });

  it('is rejected by a client that expects a different cluster', async () => {
    const address = await open(new TlsNetwork(own));
    const other = new TlsNetwork(parseCredentials(createSelfSigned('concord')));
    expect(await told(other, address)).to.match(/self-signed|certificate/);
    const wiki = new TlsNetwork(parseCredentials(authority.issueNodeCertificate('wiki.example')));
    const known = networkKnowing({ name: 'concord.example', ca: authority.ca });
    expect(await told(known, await open(wiki))).to.equal(
      "the server's certificate is not valid for cluster concord.example",
    );
  });

  it('responds to a plaintext client with TLS_NEEDED, and a TLS client gets a clear error from a plaintext port', async () => {
    const address = await open(new TlsNetwork(own));
    const { network } = realEnv();
    expect(await told({ ...network, connect: shouting(network, [0, 0, 0, 1]) }, address)).to.contain('TLS_NEEDED');
    expect(await told({ ...network, connect: shouting(network, [0x47, 0x45]) }, address)).to.equal('closed');
    const plain = net.createServer((socket) => socket.end(Buffer.from([0, 0, 0, 9, 1, 2, 3, 4, 5, 6, 7, 8, 9])));
    await new Promise<void>((resolve) => plain.listen(0, '127.0.0.1', resolve));
    const place = `127.0.0.1:${(plain.address() as net.AddressInfo).port}`;
    expect(await told(new TlsNetwork(own), place)).to.match(/^the node does not use TLS/);
    plain.close();
  });

  it('rotates its certificate without closing existing connections', async () => {
    const [first, second] = [own, parseCredentials(createSelfSigned('concord'))];
    const node = new TlsNetwork(first);
    const address = await open(node);
    const echoed: string[] = [];
    const socket = node.connect(address, { ...SILENT, data: (chunk) => void echoed.push(chunk.toString()) });
    socket.write(Buffer.from('?'));
    while (echoed.length < 1) await new Promise((resolve) => setTimeout(resolve, 1));
    node.setCredentials(second);
    expect(await told(new TlsNetwork(second), address)).to.equal('a node');
    expect(await told(new TlsNetwork(first), address)).to.match(/self-signed|certificate/);
    socket.write(Buffer.from('?'));
    while (echoed.length < 2) await new Promise((resolve) => setTimeout(resolve, 1));
    expect(echoed).to.deep.equal(['a node', 'a node']);
    socket.destroy();
  });
});

/** Says these bytes in place of what it is given. */
function shouting(network: Network, bytes: readonly number[]): Network['connect'] {
  return (address, handlers) => {
    const socket = network.connect(address, handlers);
    return { ...socket, write: () => socket.write(Buffer.from(bytes)) };
  };
}

/** Tests which nodes a peer, a client and the keepalive thread trust, and which secret a client sends to each node. */
import { once } from 'node:events';
import net from 'node:net';
import { pipeline } from 'node:stream';
import tls from 'node:tls';
import { Worker } from 'node:worker_threads';
import { expect } from 'chai';
import type { KeepaliveSession } from '../../../../protocol/client/keepalive/renewer.js';
import { buildThreadSource } from '../../../../protocol/client/keepalive/thread-program.js';
import type { Listener, Network, SocketHandlers } from '../../../../protocol/platform/env.js';
import { generateSecret } from '../../../../protocol/secrets/secret.js';
import { buildTrustOptions } from '../../../../protocol/tls/chain.js';
import { extractCertificates, keyIdOf, type PemFiles, parseCredentials } from '../../../../protocol/tls/credentials.js';
import { TlsNetwork } from '../../../../protocol/tls/network.js';
import { SecretNetwork } from '../../../../protocol/tls/secret-network.js';
import { TestCertificateAuthority } from '../../../support/certificate-authority.js';
import { until } from '../../../support/until.js';

const TLS_NAME = 'concord';
const EXPIRED_VALIDITY = { notBefore_days: -9, notAfter_days: -1 };
const NOOP_HANDLERS: SocketHandlers = { open() {}, data() {}, drain() {}, close() {} };

function secretFor({ ca }: TestCertificateAuthority): string {
  const [authorityId = Buffer.alloc(0)] = extractCertificates(ca).map(keyIdOf);
  return generateSecret('ann', { tls_name: TLS_NAME, authorityId }).text;
}

/**
 * Connects and resolves to "node" if the caller is authenticated as a node, else to the secret that it sent, or to
 * "refused".
 */
function handshake(network: Network, address: string): Promise<string> {
  return new Promise((resolve) => {
    const socket = network.connect(address, {
      ...NOOP_HANDLERS,
      open: (secret) => void socket.write(secret ?? Buffer.from('no node')),
      data(chunk) {
        resolve(chunk.toString());
        socket.destroy();
      },
      close: () => resolve('refused'),
    });
  });
}

describe('trust in certificate authorities', () => {
  const [root, newRoot] = [new TestCertificateAuthority('Root'), new TestCertificateAuthority('New Root')];
  const [issuing, sibling] = [
    new TestCertificateAuthority('Issuing', { issuer: root }),
    new TestCertificateAuthority('Sibling', { issuer: root }),
  ];
  const listeners: Listener[] = [];
  after(() => {
    for (const listener of listeners) listener.close(() => {});
  });

  const peer = (files: PemFiles) => new TlsNetwork(parseCredentials(files));
  const received: string[] = [];
  const listen = (network: Network) =>
    new Promise<string>((resolve, reject) =>
      network.listen(
        '127.0.0.1:0',
        (socket) => ({
          ...NOOP_HANDLERS,
          data(chunk) {
            received.push(chunk.toString());
            socket.write(socket.certified ? Buffer.from('node') : Buffer.from(chunk));
          },
        }),
        (error, listener) => {
          if (listener === null) return reject(error);
          listeners.push(listener);
          resolve(listener.address);
        },
      ),
    );

  it('accepts peers and clients if the CA file holds only the issuing intermediate certificate', async () => {
    const address = await listen(peer(issuing.issueNodeCertificate(TLS_NAME)));
    const secret = secretFor(issuing);
    expect(await handshake(peer(issuing.issueNodeCertificate(TLS_NAME)), address)).to.equal('node');
    expect(await handshake(new SecretNetwork(secret), address)).to.equal(secret);
    expect(await handshake(new SecretNetwork(secret, issuing.ca), address)).to.equal(secret);
  });

  it('trusts an intermediate without allowPartialTrustChain, which a server ignores', async () => {
    const [host, port] = (await listen(peer(issuing.issueNodeCertificate(TLS_NAME)))).split(':');
    const socket = tls.connect({
      host,
      port: Number(port),
      servername: TLS_NAME,
      ca: buildTrustOptions(issuing.ca).ca,
    });
    await new Promise((resolve, reject) => socket.once('secureConnect', resolve).once('error', reject));
    socket.destroy();
  });

  it('does not extend the trust in an intermediate to its root or its siblings', async () => {
    const files = issuing.issueNodeCertificate(TLS_NAME);
    const node = peer({ ...files, cert: files.cert + root.ca });
    const other = sibling.issueNodeCertificate(TLS_NAME);
    const outsider = peer({ ...other, cert: other.cert + sibling.ca, ca: root.ca });
    expect(await handshake(outsider, await listen(node))).to.equal('no node');
    const address = await listen(outsider);
    for (const network of [node, new SecretNetwork(secretFor(issuing)), new SecretNetwork(secretFor(root), issuing.ca)])
      expect(await handshake(network, address)).to.equal('refused');
  });

  it('accepts secrets for both roots of a cross-signed chain, in any order of the CA file', async () => {
    const files = newRoot.issueNodeCertificate(TLS_NAME);
    const cert = files.cert + newRoot.reissue({ issuer: root });
    for (const ca of [root.ca + newRoot.ca, newRoot.ca + root.ca]) {
      const address = await listen(peer({ ...files, cert, ca }));
      expect(await handshake(peer(root.issueNodeCertificate(TLS_NAME)), address)).to.equal('node');
      for (const secret of [root, newRoot].map(secretFor))
        expect(await handshake(new SecretNetwork(secret), address)).to.equal(secret);
    }
  });

  it('ignores a cross-signed copy of a root certificate if the root that signed the copy has expired', async () => {
    const ca = newRoot.reissue({ issuer: root, notAfter_days: 90 }) + root.reissue(EXPIRED_VALIDITY) + newRoot.ca;
    const node = peer({ ...newRoot.issueNodeCertificate(TLS_NAME), ca });
    expect(await handshake(node, await listen(node))).to.equal('node');
  });

  it("sends each node the secret for that node's CA at the first attempt, even after a certificate reload", async () => {
    const [older, newer] = [secretFor(root), secretFor(newRoot)];
    const rotatingNode = peer(root.issueNodeCertificate(TLS_NAME));
    const [first, second] = [await listen(rotatingNode), await listen(peer(newRoot.issueNodeCertificate(TLS_NAME)))];
    const clients = [undefined, root.ca + newRoot.ca].map((ca) => new SecretNetwork(`${newer}\n${older}`, ca));
    for (const client of clients)
      expect(await Promise.all([handshake(client, first), handshake(client, second)])).to.deep.equal([older, newer]);
    rotatingNode.setCredentials(parseCredentials(newRoot.issueNodeCertificate(TLS_NAME)));
    for (const client of clients) expect(await handshake(client, first)).to.equal(newer);
  });

  describe('of a client without `ca` that dials several nodes at once', () => {
    const secret = secretFor(root);
    const dialAll = (addresses: readonly string[], client = new SecretNetwork(secret)) =>
      Promise.all(addresses.map((address) => handshake(client, address)));
    const servers: net.Server[] = [];
    const sockets: net.Socket[] = [];
    afterEach(() => {
      for (const server of servers.splice(0)) server.close();
      for (const socket of sockets.splice(0)) socket.destroy();
    });

    /** Returns a proxy that sends each connection to the next of `targets`, or ignores it if there is none left. */
    async function route(delay_ms: number, ...targets: string[]): Promise<string> {
      const server = net.createServer((socket) => {
        sockets.push(socket.on('error', () => {}));
        const [host, port] = targets.shift()?.split(':') ?? [];
        const forward = () => pipeline(socket, net.connect(Number(port), host), socket, () => {});
        if (host !== undefined) setTimeout(forward, delay_ms);
      });
      servers.push(server.listen(0, '127.0.0.1'));
      await once(server, 'listening');
      return `127.0.0.1:${(server.address() as net.AddressInfo).port}`;
    }

    /** A server whose certificate chains to the secret's CA, but must not be trusted. */
    async function listenWith({ cert, key }: PemFiles): Promise<string> {
      const server = tls.createServer({ cert: cert + root.ca, key }, (socket) =>
        socket.on('error', () => {}).pipe(socket),
      );
      servers.push(server.listen(0, '127.0.0.1'));
      await once(server, 'listening');
      return `127.0.0.1:${(server.address() as net.AddressInfo).port}`;
    }

    it('reconnects to only one of the nodes that share a certificate', async () => {
      const node = await listen(peer(root.issueNodeCertificate(TLS_NAME)));
      const addresses = await Promise.all([0, 0, 0].map((delay_ms) => route(delay_ms, node, node)));
      expect(await dialAll(addresses)).to.deep.equal([secret, secret, secret]);
      expect(sockets).to.have.length(4);
    });

    it('sends no secret to servers that share an invalid certificate', async () => {
      for (const files of [root.issueNodeCertificate('other'), root.issueNodeCertificate(TLS_NAME, EXPIRED_VALIDITY)]) {
        const address = await listenWith(files);
        expect(await dialAll([address, address, address])).to.deep.equal(['refused', 'refused', 'refused']);
      }
    });

    it('sends no secret to a server with an invalid certificate beside a verified node', async () => {
      const node = await listen(peer(root.issueNodeCertificate(TLS_NAME)));
      const expired = await listenWith(root.issueNodeCertificate(TLS_NAME, EXPIRED_VALIDITY));
      expect(await dialAll([node, await route(50, expired, expired)])).to.deep.equal([secret, 'refused']);
    });

    it('sends no secret to a server whose certificate was replaced by a valid one before the reconnect', async () => {
      const node = await listen(peer(root.issueNodeCertificate(TLS_NAME)));
      const expired = await listenWith(root.issueNodeCertificate(TLS_NAME, EXPIRED_VALIDITY));
      const addresses = [await route(0, expired, node), await route(50, expired, expired)];
      expect(await dialAll(addresses)).to.deep.equal([secret, 'refused']);
    });

    it('connects to the other nodes if the first node freezes before the reconnect', async () => {
      const node = await listen(peer(root.issueNodeCertificate(TLS_NAME)));
      const client = new SecretNetwork(secret);
      const [freezing, other] = [await route(0, node), await route(50, node, node)];
      void handshake(client, freezing);
      expect(await handshake(client, other)).to.equal(secret);
    });
  });

  it('stops trusting a CA when its secret is removed from the secret source', async () => {
    const address = await listen(peer(root.issueNodeCertificate(TLS_NAME)));
    let secret = secretFor(root);
    const client = new SecretNetwork(() => secret);
    expect(await handshake(client, address)).to.equal(secret);
    secret = secretFor(newRoot);
    client.identity.source?.refresh(() => {});
    expect(await handshake(client, address)).to.equal('refused');
  });

  it('lets the keepalive thread select the CA and the matching secret on its own', async () => {
    const address = await listen(peer(issuing.issueNodeCertificate(TLS_NAME)));
    const [older, newer] = [secretFor(newRoot), secretFor(issuing)];
    const keepaliveConfig: KeepaliveSession = {
      ttl_ms: 10_000,
      renewed: new BigInt64Array(new SharedArrayBuffer(16)),
      ways: [{ address, hello: Uint8Array.from(Buffer.from(`hello ${older}.`)) }],
      trust: new SecretNetwork(`${older} ${newer}`).identity.trust,
      question: new Uint8Array(),
      yes: new Uint8Array(),
    };
    const thread = new Worker(new URL(`data:text/javascript,${encodeURIComponent(buildThreadSource())}`));
    try {
      thread.postMessage([1, keepaliveConfig]);
      await until('the keepalive thread has sent its hello', () => received.includes(`hello ${newer}.`));
    } finally {
      await thread.terminate();
    }
  });
});

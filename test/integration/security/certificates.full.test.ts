/** Tests nodes that authenticate each other with certificates: whom they admit, and certificate rotation under load. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { realEnv } from '../../../protocol/platform/real-env.js';
import { type PemFiles, parseCredentials } from '../../../protocol/tls/credentials.js';
import { TlsNetwork } from '../../../protocol/tls/network.js';
import { waitUntilCaughtUp } from '../../soak/ready.js';
import { TestCertificateAuthority } from '../../support/certificate-authority.js';
import { TestCluster } from '../../support/processes/cluster.js';
import { expectRejection } from '../../support/processes/local-cluster.js';
import { until } from '../../support/until.js';

describe('a cluster whose nodes have TLS certificates', () => {
  // The CA that signs the certificates of the nodes and clients.

  let authority: TestCertificateAuthority;
  let directory: string;
  let cluster: TestCluster;
  const names = ['cert', 'key', 'ca'] as const;

  const writePemFiles = (files: PemFiles) => {
    for (const name of names) writeFileSync(join(directory, name), files[name]);
  };
  /** Creates a client environment that presents a certificate, as a node does to its peers. */
  const envWith = (files: PemFiles) => ({ ...realEnv(), network: new TlsNetwork(parseCredentials(files)) });

  before(async () => {
    authority = new TestCertificateAuthority();
    directory = mkdtempSync(join(tmpdir(), 'concord-certificates-'));
    writePemFiles(authority.issueNodeCertificate('concord.example'));
    const flags = names.flatMap((name) => [`--${name}`, join(directory, name)]);
    cluster = await TestCluster.make({ flags });
    await cluster.start();
  });
  after(async () => {
    await cluster[Symbol.asyncDispose]();
    rmSync(directory, { recursive: true });
  });

  it('bootstraps, and serves a client that presents a node certificate', async () => {
    const client = await cluster.client({ env: envWith(authority.issueNodeCertificate('concord.example')) });
    await client.queue().produce('encrypted');
    expect(await client.queue().dequeue()).to.have.property('body', 'encrypted');
    await client.cache().set('city', 'Oslo');
    expect(await client.cache().get('city')).to.equal('Oslo');
  });

  it('rejects a client without TLS, and a client with a certificate for another name', async () => {
    const wrongNameEnv = {
      ...realEnv(),
      network: new TlsNetwork(parseCredentials(authority.issueNodeCertificate('wiki.example'), '')),
    };
    await expectRejection(cluster.client(), 'TLS_NEEDED');
    await expectRejection(cluster.client({ timeout_ms: 1000, env: wrongNameEnv }), 'UNREACHABLE');
  });

  it('reloads rotated certificates, including from a new CA, without a failed command', async () => {
    let client = await cluster.client({ env: envWith(authority.issueNodeCertificate('concord.example')) });
    let isDone = false;
    let commands = 0;
    const waitForCommands = () => {
      const target = commands + 5;
      return until('more commands have succeeded', () => commands >= target);
    };
    const load = async () => {
      for (; !isDone; commands++) await client.queue('load').produce(commands);
      return commands;
    };
    const loadResult = load();
    const reloadCounts = () =>
      [...cluster.nodes.values()].map((node) => node.log().filter(({ msg }) => msg === 'certificate renewed').length);
    const newCa = new TestCertificateAuthority('Successor');
    try {
      // First all nodes trust both CAs, then they present the new certificate, then they stop trusting the old CA.
      const [old, next] = [
        authority.issueNodeCertificate('concord.example'),
        newCa.issueNodeCertificate('concord.example'),
      ];
      const both = old.ca + next.ca;
      const rounds = [{ ...old, ca: both }, { ...next, ca: both }, next];
      for (const [round, files] of rounds.entries()) {
        writePemFiles(files);
        for (const { pid } of cluster.nodes.values()) process.kill(pid, 'SIGHUP');
        await until(`round ${round}`, () => reloadCounts().every((count) => count === round + 1));
        await waitForCommands();
      }
      // The first client has only the old certificate, so it could not connect to a restarted leader.
      client = await cluster.client({ env: envWith(next) });
      await waitForCommands();
      // Restart n3, so that its links are established with the new certificates.
      await cluster.kill('n3');
      await cluster.start('n3');
      await waitForCommands();
      isDone = true;
      expect(await loadResult).to.be.above(10);
      await waitUntilCaughtUp(client, 'n3');
      expect(await client.queue('load').size()).to.equal(commands);
    } finally {
      isDone = true;
    }
  });
});

/**
 * Tests renewing a cluster's certificate under load: no client request fails, and the old key no longer authenticates.
 */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import { addSecret } from '../../../protocol/client/admin/user-secrets.js';
import type { Cluster } from '../../../protocol/client/index.js';
import { realEnv } from '../../../protocol/platform/real-env.js';
import { parsePermissions } from '../../../protocol/schema/primitives/permissions.js';
import { packPermissions } from '../../../protocol/schema/services/users.js';
import { generateSecret } from '../../../protocol/secrets/secret.js';
import { pemPathsIn, writePemFiles } from '../../../protocol/tls/certificate-files.js';
import { type PemFiles, parseCredentials } from '../../../protocol/tls/credentials.js';
import { TlsNetwork } from '../../../protocol/tls/network.js';
import { applyRenewalStep, findNewestCertificate } from '../../../protocol/tls/renewal.js';
import { createSelfSigned } from '../../../protocol/tls/self-signed.js';
import { renewCertificate, renewOwnSecret } from '../../../tui/cli/renew-mode.js';
import { fetchTrustRoots } from '../../../tui/health/certificate-authorities.js';
import { TestCluster } from '../../support/processes/cluster.js';
import { expectRejection } from '../../support/processes/local-cluster.js';
import { until } from '../../support/until.js';

const TLS_NAME = 'concord';

describe('concord certs renew', () => {
  const oldFiles = createSelfSigned(TLS_NAME);
  let directory: string;
  let cluster: TestCluster;
  /** A client that authenticates with the nodes' original certificate. */
  let root: Cluster;

  const envWith = (files: PemFiles) => ({ ...realEnv(), network: new TlsNetwork(parseCredentials(files)) });
  const fetchPemFiles = async (via: Cluster, node: string) =>
    (await via.admin('certificate', {}, { node })).value as PemFiles;
  /** Issues another secret, as the `user` command does, and appends it to the user's secret file. */
  const issueSecret = async (user: string, permissions: string) => {
    const rights = parsePermissions(permissions.split(' '));
    if (typeof rights === 'string') throw new Error(rights);
    const secret = generateSecret(user, { tls_name: TLS_NAME, authorityId: (await fetchTrustRoots(root)).next });
    await root.command('user.set', [user, packPermissions(rights), 1, null, 0]);
    await addSecret(root, secret);
    writeFileSync(join(directory, user), `${secret.text}\n`, { flag: 'a' });
  };
  const connectAs = (user: string) => cluster.client({ secret: () => readFileSync(join(directory, user), 'utf8') });

  before(async () => {
    directory = mkdtempSync(join(tmpdir(), 'concord-renewal-'));
    const flagsOf = (id: string) => {
      mkdirSync(join(directory, id));
      const paths = pemPathsIn(join(directory, id));
      writePemFiles(paths, oldFiles);
      return Object.entries(paths).flatMap(([name, path]) => [`--${name}`, path]);
    };
    cluster = await TestCluster.make({ nodes: 2, election_ms: null, flagsOf });
    await cluster.start();
    root = await cluster.client({ env: envWith(oldFiles) });
  });
  after(async () => {
    await cluster[Symbol.asyncDispose]();
    rmSync(directory, { recursive: true });
  });

  it('resumes an interrupted renewal without a failed client command', async () => {
    await issueSecret('ann', 'operate');
    await issueSecret('worker', 'write queue=jobs');
    const operator = await connectAs('ann');
    const worker = await connectAs('worker');
    let isDone = false;
    const load = (async () => {
      let jobs = 0;
      for (; !isDone; jobs++) {
        await worker.queue('jobs').produce(jobs);
        await sleep(5);
      }
      return jobs;
    })();

    // Once all nodes trust the new certificate, applications get secrets for it.
    const onTrusted = () => renewOwnSecret(operator, join(directory, 'ann'));
    expect(await renewCertificate(operator, TLS_NAME, false, onTrusted)).to.deep.equal({
      members: ['n1', 'n2'],
      step: 'trust',
    });
    expect(
      (await expectRejection(renewCertificate(operator, TLS_NAME, true, onTrusted), 'INVALID')).message,
    ).to.contain('certificate: worker.');
    expect((await fetchPemFiles(operator, 'n1')).cert).to.equal(oldFiles.cert);
    await issueSecret('worker', 'write queue=jobs');

    // Simulate a renewal that is interrupted after one node has started to present the new certificate.
    const files = await fetchPemFiles(operator, 'n2');
    const next = findNewestCertificate([files]);
    if (next === null) throw new Error('no new certificate was found');
    expect(next.cert).not.to.equal(oldFiles.cert);
    await operator.admin('certificate', applyRenewalStep('show', files, next), { node: 'n2' });
    const later = await connectAs('worker');
    await later.queue('jobs').produce('with either secret');

    expect(await renewCertificate(operator, TLS_NAME, true, onTrusted)).to.have.property('step', 'forget');
    // Repeating the command changes nothing and does not report a renewal.
    expect(
      (await expectRejection(renewCertificate(operator, TLS_NAME, true, onTrusted), 'INVALID')).message,
    ).to.contain('key was not changed');
    for (const node of ['n1', 'n2'])
      expect(await fetchPemFiles(operator, node)).to.deep.equal({ ...next, ca: next.cert });
    isDone = true;
    const jobs = (await load) + 1;
    expect(await (await connectAs('worker')).queue('jobs').size()).to.equal(jobs);

    // A client with the old key is locked out, even if it was already connected.
    await until('the client with the old key is disconnected', () => root.members.every(({ connected }) => !connected));
    await expectRejection(cluster.client({ env: envWith(oldFiles), timeout_ms: 500 }), 'UNREACHABLE');
  });

  it("does not revoke one of the operator's two secrets for the current certificate", async () => {
    for (let i = 0; i < 2; i++) {
      const ann = await connectAs('ann');
      const secret = generateSecret('ben', { tls_name: TLS_NAME, authorityId: (await fetchTrustRoots(ann)).current });
      await ann.command('user.set', ['ben', [['operate', '', '']], 2, null, 0]);
      await addSecret(ann, secret);
      if (i === 0) writeFileSync(join(directory, 'ben'), secret.text);
    }
    const operator = await connectAs('ben');
    const renewal = renewCertificate(operator, TLS_NAME, false, () => renewOwnSecret(operator, join(directory, 'ben')));
    expect((await expectRejection(renewal, 'INVALID')).message).to.contain('ben has two secrets');
    await connectAs('ben');
  });

  it('completes with force even if a user has no secret for the new certificate', async () => {
    const operator = await connectAs('ann');
    const onTrusted = () => renewOwnSecret(operator, join(directory, 'ann'));
    await renewCertificate(operator, TLS_NAME, false, onTrusted);
    expect(await renewCertificate(operator, TLS_NAME, true, onTrusted, true)).to.have.property('step', 'forget');
  });

  it('changes nothing if a node cannot write its certificate files', async () => {
    const operator = await connectAs('ann');
    const before = await fetchPemFiles(operator, 'n1');
    rmSync(join(directory, 'n2'), { recursive: true });
    const error = await expectRejection(
      renewCertificate(operator, TLS_NAME, false, async () => {}),
      'BAD_CONFIG',
    );
    expect(error.message).to.match(/^n2: this node cannot replace the files in .*n2: no such file or directory/);
    expect(await fetchPemFiles(operator, 'n1')).to.deep.equal(before);
  });
});

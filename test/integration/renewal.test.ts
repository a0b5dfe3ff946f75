/** The certificate of a cluster is renewed while a program works: nothing of its fails, and whoever has only the old key is no node any more. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import type { Cluster } from '../../protocol/client/index.js';
import { addSecret } from '../../protocol/client/user-secrets.js';
import { parsePermissions } from '../../protocol/rights.js';
import { generateSecret } from '../../protocol/secret.js';
import { packPermissions } from '../../protocol/services/users.js';
import { realEnv } from '../../protocol/tcp.js';
import { pemPathsIn, writePemFiles } from '../../protocol/tls/certificate-files.js';
import { type PemFiles, parseCredentials } from '../../protocol/tls/credentials.js';
import { TlsNetwork } from '../../protocol/tls/network.js';
import { applyRenewalStep, findNewestCertificate } from '../../protocol/tls/renewal.js';
import { createSelfSigned } from '../../protocol/tls/self-signed.js';
import { fetchTrustRoots } from '../../tui/session/roots.js';
import { renewCertificate, renewOwnSecret } from '../../tui/shell/renew-mode.js';
import { TestCluster } from './cluster.js';
import { refusal } from './local-cluster.js';
import { until } from './until.js';

const NAME = 'concord';

describe('concord certs renew', () => {
  const old = createSelfSigned(NAME);
  let folder: string;
  let cluster: TestCluster;
  /** Shows the certificate of a node. */
  let root: Cluster;

  const certified = (files: PemFiles) => ({ ...realEnv(), network: new TlsNetwork(parseCredentials(files)) });
  const filesOf = async (of: Cluster, node: string) => (await of.admin('certificate', {}, { node })).value as PemFiles;
  /** Another secret, as the word `user` draws it, below those that the user has in his file. */
  const giveSecret = async (user: string, may: string) => {
    const rights = parsePermissions(may.split(' '));
    if (typeof rights === 'string') throw new Error(rights);
    const secret = generateSecret(user, { tls_name: NAME, authorityId: (await fetchTrustRoots(root)).next });
    await root.command('user.set', [user, packPermissions(rights), 1, null, 0]);
    await addSecret(root, secret);
    writeFileSync(join(folder, user), `${secret.text}\n`, { flag: 'a' });
  };
  const client = (user: string) => cluster.client({ secret: () => readFileSync(join(folder, user), 'utf8') });

  before(async () => {
    folder = mkdtempSync(join(tmpdir(), 'concord-renewal-'));
    const flagsOf = (id: string) => {
      mkdirSync(join(folder, id));
      const paths = pemPathsIn(join(folder, id));
      writePemFiles(paths, old);
      return Object.entries(paths).flatMap(([name, path]) => [`--${name}`, path]);
    };
    cluster = await TestCluster.make({ nodes: 2, election_ms: null, flagsOf });
    await cluster.start();
    root = await cluster.client({ env: certified(old) });
  });
  after(async () => {
    await cluster[Symbol.asyncDispose]();
    rmSync(folder, { recursive: true });
  });

  it('resumes an interrupted renewal without a failed client command', async () => {
    await giveSecret('ann', 'operate');
    await giveSecret('worker', 'write queue=jobs');
    const operator = await client('ann');
    const worker = await client('worker');
    let isOver = false;
    const load = (async () => {
      let jobs = 0;
      for (; !isOver; jobs++) {
        await worker.queue('jobs').produce(jobs);
        await sleep(5);
      }
      return jobs;
    })();

    // Once all trust the new certificate, programs get secrets for it.
    const trusted = () => renewOwnSecret(operator, join(folder, 'ann'));
    expect(await renewCertificate(operator, NAME, false, trusted)).to.deep.equal({
      members: ['n1', 'n2'],
      step: 'trust',
    });
    expect((await refusal(renewCertificate(operator, NAME, true, trusted), 'INVALID')).message).to.contain(
      'certificate: worker.',
    );
    expect((await filesOf(operator, 'n1')).cert).to.equal(old.cert);
    await giveSecret('worker', 'write queue=jobs');

    // One node shows it, then somebody pulls the plug of the terminal.
    const files = await filesOf(operator, 'n2');
    const next = findNewestCertificate([files]);
    if (next === null) throw new Error('no new certificate was found');
    expect(next.cert).not.to.equal(old.cert);
    await operator.admin('certificate', applyRenewalStep('show', files, next), { node: 'n2' });
    const later = await client('worker');
    await later.queue('jobs').produce('with either secret');

    expect(await renewCertificate(operator, NAME, true, trusted)).to.have.property('step', 'forget');
    // Said once more, it changes nothing, and does not report a renewal.
    expect((await refusal(renewCertificate(operator, NAME, true, trusted), 'INVALID')).message).to.contain(
      'key was not changed',
    );
    for (const node of ['n1', 'n2']) expect(await filesOf(operator, node)).to.deep.equal({ ...next, ca: next.cert });
    isOver = true;
    const jobs = (await load) + 1;
    expect(await (await client('worker')).queue('jobs').size()).to.equal(jobs);

    // Whoever has the old key is out, also if he was in.
    await until('the client with the old key is disconnected', () => root.members.every(({ connected }) => !connected));
    await refusal(cluster.client({ env: certified(old), timeout_ms: 500 }), 'UNREACHABLE');
  });

  it('completes with force even if a user has no secret for the new certificate', async () => {
    const operator = await client('ann');
    const trusted = () => renewOwnSecret(operator, join(folder, 'ann'));
    await renewCertificate(operator, NAME, false, trusted);
    expect(await renewCertificate(operator, NAME, true, trusted, true)).to.have.property('step', 'forget');
  });

  it('changes nothing if a node cannot write its certificate files', async () => {
    const operator = await client('ann');
    const before = await filesOf(operator, 'n1');
    rmSync(join(folder, 'n2'), { recursive: true });
    const error = await refusal(
      renewCertificate(operator, NAME, false, async () => {}),
      'BAD_CONFIG',
    );
    expect(error.message).to.match(/^n2: this node cannot replace the files in .*n2: no such file or directory/);
    expect(await filesOf(operator, 'n1')).to.deep.equal(before);
  });
});

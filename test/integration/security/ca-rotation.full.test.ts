/**
 * Follows the manual's procedures for renewing a certificate and changing the CA under load, and counts failed
 * requests.
 */
import { execFile } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import type { NodeEvent } from '../../../node/stats/node-event.js';
import { type Cluster, connect } from '../../../protocol/client/index.js';
import { realEnv } from '../../../protocol/platform/real-env.js';
import { generateSecret, hashSecret } from '../../../protocol/secrets/secret.js';
import { pemPathsIn, writePemFiles } from '../../../protocol/tls/certificate-files.js';
import { type PemFiles, parseCredentials } from '../../../protocol/tls/credentials.js';
import { TlsNetwork } from '../../../protocol/tls/network.js';
import { TestCertificateAuthority } from '../../support/certificate-authority.js';
import { TestCluster } from '../../support/processes/cluster.js';
import { CLI_PROGRAM } from '../../support/processes/programs.js';
import { until } from '../../support/until.js';

const TLS_NAME = 'concord';
const NODE_IDS = ['n1', 'n2', 'n3'];
const CLIENT_TIMEOUT_MS = 30_000;

/** Runs queue, lock, cache and file calls concurrently on a long-lived client, and repeatedly connects new clients. */
class MixedLoad {
  readonly successCountByKind: Record<string, number> = {};
  readonly failures: string[] = [];
  readonly #loops: Promise<void>[];
  #isStopped = false;

  constructor(client: Cluster, connectNew: () => Promise<Cluster>) {
    const calls: Record<string, (round: number) => Promise<unknown>> = {
      queue: (round) =>
        client
          .queue('jobs')
          .enqueue(round)
          .then(() => client.queue('jobs').dequeue()),
      lock: () => client.withLock('lock', ({ signal }) => sleep(10, null, { signal })),
      cache: (round) =>
        client
          .cache()
          .set('key', round, { durability: 'memory' })
          .then(() => client.cache().get('key')),
      file: (round) => client.files.put('file', Buffer.from(`${round}`)).then(() => buffer(client.files.get('file'))),
      async connect() {
        await using fresh = await connectNew();
        await fresh.queue('jobs').size();
      },
    };
    this.#loops = Object.entries(calls).map(([kind, call]) => this.#repeatCall(kind, call));
  }

  /** Resolves when at least one new call of every kind has started and completed. */
  async waitForProgress(): Promise<void> {
    const before = Object.entries(this.successCountByKind);
    const hasAdvanced = () => before.every(([kind, count]) => (this.successCountByKind[kind] ?? 0) >= count + 2);
    while (!hasAdvanced() && this.failures.length === 0) await sleep(50);
    expect(this.failures).to.deep.equal([]);
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#loops);
  }

  async #repeatCall(kind: string, call: (round: number) => Promise<unknown>): Promise<void> {
    let count = 0;
    this.successCountByKind[kind] = count;
    while (!this.#isStopped) {
      try {
        await call(count);
        this.successCountByKind[kind] = ++count;
      } catch (error) {
        this.failures.push(`${kind}: ${(error as Error).message}`);
      }
      await sleep(kind === 'connect' ? 400 : 100);
    }
  }
}

describe('certificate rotation under load', () => {
  it('fails no request during a renewal by cert-manager and a change of CA', async function () {
    this.timeout(300_000);
    const directory = mkdtempSync(join(tmpdir(), 'concord-authority-change-'));
    const oldCa = new TestCertificateAuthority('Old CA', { notBefore_days: -2 });
    const initialFiles = oldCa.issueNodeCertificate(TLS_NAME);
    const flagsOf = (id: string) => {
      mkdirSync(join(directory, id));
      const paths = pemPathsIn(join(directory, id));
      writePemFiles(paths, initialFiles);
      return Object.entries(paths).flatMap(([name, path]) => [`--${name}`, path]);
    };
    await using cluster = await TestCluster.make({ election_ms: null, flagsOf });
    await cluster.start();

    const secretPathOf = (user: string) => join(directory, `${user}.secret`);
    const storeSecrets = (user: string, secrets: string) => {
      writeFileSync(`${secretPathOf(user)}.new`, secrets);
      renameSync(`${secretPathOf(user)}.new`, secretPathOf(user));
    };
    const concord = (...args: string[]) =>
      new Promise<string>((resolve) => {
        const login = ['--connect', cluster.addresses.join(), '--secret-file', secretPathOf('ann')];
        execFile(process.execPath, [CLI_PROGRAM, ...login, ...args], (_, out, error) => resolve(out + error));
      });
    const extractSecret = (output: string) => /\S+@concord\/\S{43}/.exec(output)?.[0] ?? expect.fail(output);

    // The operator's secret is in the format of release 0.2.0, without a recorded CA.
    const credentials = parseCredentials(initialFiles);
    const root = await cluster.client({ env: { ...realEnv(), network: new TlsNetwork(credentials) } });
    const { text } = generateSecret('ann', { tls_name: TLS_NAME, authorityId: credentials.rootId });
    await root.command('user.set', ['ann', [['operate', '', '']], 0, hashSecret(text), 0]);
    await root.close();
    storeSecrets('ann', text);
    storeSecrets('worker', extractSecret(await concord('user', 'worker', 'write', 'all')));

    const secret = () => readFileSync(secretPathOf('worker'));
    const connectWorker = () => connect({ nodes: cluster.addresses, secret, timeout_ms: CLIENT_TIMEOUT_MS });
    await using worker = await connectWorker();
    const load = new MixedLoad(worker, connectWorker);
    const installCertificates = async (files: PemFiles) => {
      for (const id of NODE_IDS) {
        const node = cluster.node(id);
        const reloads = () => node.log().filter(({ msg }) => msg === 'certificate renewed').length;
        const before = reloads();
        writePemFiles(pemPathsIn(join(directory, id)), files);
        process.kill(node.pid, 'SIGHUP');
        await until(`${id} has reloaded its files`, () => reloads() > before);
        await load.waitForProgress();
      }
    };
    try {
      // cert-manager renews the CA certificate with the same key, and the nodes' certificate with a new key.
      const renewed = {
        ...oldCa.issueNodeCertificate(TLS_NAME),
        ca: oldCa.reissue({ notBefore_days: -2, notAfter_days: 3650 }),
      };
      await installCertificates(renewed);

      // Step 1: all nodes trust both CAs.
      const newCa = new TestCertificateAuthority('New CA', { issuer: new TestCertificateAuthority('Vault Root') });
      const bothCas = newCa.ca + renewed.ca;
      await installCertificates({ ...renewed, ca: bothCas });
      expect(await concord('doctor')).to.match(/the new CA is .*New CA.*no login secret for it yet: ann, worker\n/);

      // Step 2: issue secrets for the new CA. Repeating the command must not invalidate the secret that is in use.
      await concord('user', 'worker', 'secret');
      expect(await concord('user', 'worker', 'secret')).to.contain('would revoke the secret for the CA');
      const newSecrets = new Map<string, string>();
      for (const user of ['ann', 'worker']) {
        newSecrets.set(user, extractSecret(await concord('user', user, 'secret', '--yes')));
        storeSecrets(user, `${readFileSync(secretPathOf(user), 'utf8')}\n${newSecrets.get(user)}\n`);
      }
      expect(await concord('user', 'worker', 'forget')).to.contain('still needs the older secret');
      expect(await concord('doctor')).to.contain('all users have a secret for the new CA');

      // Steps 3 and 4: install certificates from the new CA, then stop trusting the old CA.
      const finalFiles = newCa.issueNodeCertificate(TLS_NAME);
      await installCertificates({ ...finalFiles, ca: bothCas });
      expect(await concord('doctor')).to.match(/all nodes have a certificate from the CA .*New CA/);
      await installCertificates(finalFiles);

      // Step 5: forget the old secrets.
      for (const [user, text] of newSecrets) {
        expect(await concord('user', user, 'forget', '--yes')).to.contain(`${user} may`);
        await load.waitForProgress();
        storeSecrets(user, text);
      }
      await load.waitForProgress();
    } finally {
      await load.stop();
      process.stdout.write(`succeeded: ${JSON.stringify(load.successCountByKind)}, failed: ${load.failures.length}\n`);
      rmSync(directory, { recursive: true });
    }
    expect(load.failures).to.deep.equal([]);
    for (const id of NODE_IDS)
      expect(
        cluster
          .node(id)
          .log()
          .map(({ msg }) => msg),
      ).not.to.include('certificate locks users out' satisfies NodeEvent);
  });
});

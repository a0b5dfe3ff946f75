/** Tests that nodes keep expecting their cluster's name, whatever names a renewed certificate has. */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { identityPath } from '../../../node/storage/identity.js';
import { classifyNodeFile } from '../../../node/storage/node-files.js';
import { toEnvVarName } from '../../../protocol/config/settings.js';
import type { NodeState } from '../../../protocol/schema/node-state.js';
import {
  pemPathsIn,
  readStoredTlsName,
  TLS_NAME_FILE,
  writePemFiles,
} from '../../../protocol/tls/certificate-files.js';
import { findFreeAddresses } from '../../../tui/supervisor/ports.js';
import { TestCertificateAuthority } from '../../support/certificate-authority.js';
import { type TestCluster, useClusters } from '../../support/processes/cluster.js';
import { CLI_PROGRAM, NODE_PROGRAM } from '../../support/processes/programs.js';
import { until } from '../../support/until.js';

const [NAME, OTHER] = ['concord.example', 'shop.example'];

describe('the name in the certificates of a cluster', () => {
  const makeCluster = useClusters();
  const authority = new TestCertificateAuthority('Root', { notAfter_days: 90 });
  let directory: string;
  let cluster: TestCluster;
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'concord-names-'));
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  const install = (...dnsNames: string[]) =>
    writePemFiles(pemPathsIn(directory), authority.issueNodeCertificate('node', { dnsNames }));
  const storedName = (id: string) => readStoredTlsName(cluster.node(id).plan.data);
  const waitForName = (id: string, name: string) => until(`${id} has stored ${name}`, () => storedName(id) === name);

  async function start(nodes: number, name = NAME, otherFlags: readonly string[] = []): Promise<void> {
    const flags = Object.entries(pemPathsIn(directory)).flatMap(([setting, path]) => [`--${setting}`, path]);
    cluster = await makeCluster({ nodes, flags: [...flags, ...otherFlags] });
    await cluster.start();
    for (const id of cluster.nodes.keys()) await waitForName(id, name);
  }

  /** Runs a program as on the machine of n1. */
  function run(program: string, ...args: string[]) {
    const { id, listen, data, peers, cluster: name } = cluster.node('n1').plan;
    const file = join(directory, 'node.yaml');
    writeFileSync(file, JSON.stringify({ id, listen, data, peers, cluster: name, ...pemPathsIn(directory) }));
    const env = { ...process.env, [toEnvVarName('config')]: file };
    const { status, stdout, stderr } = spawnSync(process.execPath, [program, ...args], { env, encoding: 'utf8' });
    return { status, output: stdout + stderr };
  }
  const issueSecret = (...words: string[]) =>
    /app@[\w.]+\/[\w-]+/.exec(run(CLI_PROGRAM, 'user', 'app', ...words).output)?.[0] ?? '';
  async function expectAccess(secret: string): Promise<void> {
    const client = await cluster.client({ secret });
    await client.cache().set('key', 1);
    await client.close();
  }

  async function reload(event: 'certificate renewed' | 'certificate not taken') {
    const lines = [...cluster.nodes.values()].map((node) => {
      const list = () => node.log().filter(({ msg }) => msg === event);
      const count = list().length;
      process.kill(node.pid, 'SIGHUP');
      return until(`${node.id} logs ${event}`, () => list().length > count).then(() => list().at(-1));
    });
    return (await Promise.all(lines))[0];
  }

  it('refuses a certificate without the name at a reload, in --check, in doctor and at the next start', async () => {
    install(NAME);
    await start(1);
    const secret = issueSecret('write', 'all');
    install(OTHER);
    const refusal = `cert is not valid for ${NAME}`;
    expect((await reload('certificate not taken'))?.['error']).to.include(refusal);
    await expectAccess(secret);
    for (const { status, output } of [run(NODE_PROGRAM, '--check'), run(CLI_PROGRAM, 'doctor')]) {
      expect(output).to.include(refusal);
      expect(status).not.to.equal(0);
    }
    await cluster.stop('n1');
    expect((await cluster.node('n1').startExpectingExit()).stderr).to.include(refusal);
    install(NAME);
    await cluster.start();
    await expectAccess(secret);
    expect(readdirSync(cluster.node('n1').plan.data).filter((name) => classifyNodeFile(name) === null)).to.eql([]);
  });

  it('lets an operator log in with their secret while the certificate on disk is refused, as the error advises', async () => {
    install(NAME);
    await start(1);
    const file = join(directory, 'operator.secret');
    writeFileSync(file, issueSecret('operate'), { mode: 0o600 });
    install(OTHER);
    await reload('certificate not taken');
    expect(run(CLI_PROGRAM, 'nodes').output).to.include('--secret-file');
    expect(run(CLI_PROGRAM, 'nodes', '--secret-file', file)).to.include({ status: 0 });
    expect(run(CLI_PROGRAM, 'doctor', '--secret-file', file).output).to.include(`cert is not valid for ${NAME}`);
  });

  it('keeps the name after a reordering: at a reload, a restart, in the CLI, and on a node that joins', async () => {
    install(NAME, OTHER);
    await start(1);
    install(OTHER, NAME);
    expect(await reload('certificate renewed')).to.include({ name: NAME });
    await cluster.stop('n1');
    await cluster.start();
    const secret = issueSecret('write', 'all');
    expect(secret).to.include(`@${NAME}/`);
    // The first name of this certificate is one that n1 lacks.
    install('machine-2.example', OTHER, NAME);
    await cluster.join('n2');
    await waitForName('n2', NAME);
    await expectAccess(secret);
  });

  it('takes the name from a member that responds only after a joining node has first asked for it', async () => {
    install(NAME, OTHER);
    await start(1);
    await cluster.stop('n1');
    install(OTHER, NAME);
    const joining = cluster.join('n2');
    const identity = identityPath(join(cluster.directory, 'n2'));
    await until('n2 has stopped asking, and requests admission', () => existsSync(identity), undefined, 40_000);
    await Promise.all([cluster.start('n1'), joining]);
    await until('n2 has stored a name', () => storedName('n2') !== '');
    expect(storedName('n2')).to.equal(NAME);
  });

  it('takes the name from another member if the data directory has none, as after release 0.9.0', async () => {
    install(NAME, OTHER);
    await start(2);
    await cluster.stop('n2');
    rmSync(join(cluster.node('n2').plan.data, TLS_NAME_FILE));
    install(OTHER, NAME);
    await cluster.start('n2');
    await waitForName('n2', NAME);
  });

  for (const source of ['backup', 'recovery'])
    it(`takes the name from a ${source}, if the restored node has a reordered certificate`, async () => {
      install(NAME, OTHER);
      await start(1);
      const secret = issueSecret('write', 'all');
      const [node, file] = [cluster.node('n1'), join(directory, 'backup')];
      if (source === 'backup') expect(run(CLI_PROGRAM, 'backup', file)).to.include({ status: 0 });
      await node.stop();
      if (source === 'recovery')
        expect(run(NODE_PROGRAM, 'recover', '--output', file, node.plan.data)).to.include({ status: 0 });
      rmSync(node.plan.data, { recursive: true });
      install(OTHER, NAME);
      await node.start({ flags: [...node.plan.flags, '--from', file] });
      await waitForName('n1', NAME);
      await expectAccess(secret);
    });

  it('stores no name before the node is a member, so that a wrong first certificate can be replaced', async () => {
    install(OTHER);
    const flags = Object.entries(pemPathsIn(directory)).flatMap(([setting, path]) => [`--${setting}`, path]);
    cluster = await makeCluster({ nodes: 2, flags });
    await cluster.start('n1');
    await cluster.stop('n1');
    expect(existsSync(join(cluster.node('n1').plan.data, TLS_NAME_FILE))).to.equal(false);
    install(NAME);
    await cluster.start();
    await waitForName('n1', NAME);
  });

  it('does not store a `tls_name` with which the node reaches no quorum, so that the change can be undone', async () => {
    install(NAME);
    await start(2);
    const node = cluster.node('n2');
    const { flags } = node.plan;
    await node.stop();
    install(OTHER);
    expect((await node.startExpectingExit()).stderr).to.include('"Changing the name"');
    await node.start({ flags: [...flags, '--tls-name', OTHER] });
    await until('n2 has failed to reach n1', () => node.log().some(({ cause }) => cause === 'certificate'));
    await node.stop();
    expect(storedName('n2')).to.equal(NAME);
    install(NAME);
    await node.start({ flags });
  });

  it('refuses in --check a backup for a directory that holds a node, as a start does', async () => {
    install(NAME);
    await start(1);
    const file = join(directory, 'backup');
    expect(run(CLI_PROGRAM, 'backup', file)).to.include({ status: 0 });
    const { status, output } = run(NODE_PROGRAM, '--check', '--from', file);
    expect(output).to.include('already holds a node');
    expect(status).not.to.equal(0);
    expect(run(NODE_PROGRAM, '--check', '--from', file, '--data', join(directory, 'new'))).to.include({ status: 0 });
  });

  it('reports the removal of a user', async () => {
    install(NAME);
    await start(1);
    issueSecret('write', 'all');
    expect(run(CLI_PROGRAM, 'user', 'app', 'remove', '--yes').output).to.include('removed user app');
  });

  it('changes the name by the steps of the manual', async () => {
    install(NAME);
    await start(2);
    const oldSecret = issueSecret('write', 'all');
    install(NAME, OTHER);
    await reload('certificate renewed');
    for (const node of cluster.nodes.values()) {
      await node.stop();
      await node.start({ flags: [...node.plan.flags, '--tls-name', OTHER] });
      await waitForName(node.id, OTHER);
      await expectAccess(oldSecret);
      const { output } = run(CLI_PROGRAM, 'doctor');
      expect(/expect different names.*"Changing\s+the\s+name"/s.test(output)).to.equal(node.id === 'n1');
    }
    const oldClient = await cluster.client({ secret: oldSecret });
    const warning = `app still connect with a secret for another name than ${OTHER}`;
    const runDoctor = () => run(CLI_PROGRAM, 'doctor').output.replace(/\s+/g, ' ');
    expect(runDoctor()).to.include(warning);
    await oldClient.close();
    const newSecret = issueSecret('secret');
    await cluster.client({ secret: newSecret });
    expect(runDoctor()).not.to.include(warning);
    expect(newSecret).to.include(`@${OTHER}/`);
    install(OTHER);
    await reload('certificate renewed');
    const file = join(directory, 'old.secret');
    writeFileSync(file, oldSecret, { mode: 0o600 });
    expect(run(CLI_PROGRAM, 'nodes', '--secret-file', file, '--timeout', '1s').output).to.include('a new secret');
    expect(run(CLI_PROGRAM, 'user', 'app', 'forget', '--yes').status).to.equal(0);
    await expectAccess(newSecret);
  });

  it('is live but not ready while its certificate has expired, and ready after a reload', async () => {
    const [http = ''] = await findFreeAddresses(1);
    const probe = async () => {
      const paths = ['healthz', 'readyz', 'readyz/quorum'];
      return (await Promise.all(paths.map(async (path) => (await fetch(`http://${http}/${path}`)).status))).join();
    };
    install(NAME);
    await start(1, NAME, ['--http', http]);
    await until('n1 is ready', async () => (await probe()) === '200,200,200');
    await using client = await cluster.client({ secret: issueSecret('read', 'all') });
    const isReportedExpired = async () => ((await client.admin('status', null)).value as NodeState).certificate_expired;
    const notAfter_days = 5 / 86_400;
    writePemFiles(pemPathsIn(directory), authority.issueNodeCertificate('node', { dnsNames: [NAME], notAfter_days }));
    await reload('certificate renewed');
    await until('n1 is not ready', async () => (await probe()) === '200,503,503');
    expect(await isReportedExpired()).to.equal(true);
    install(NAME);
    await reload('certificate renewed');
    await until('n1 is ready again', async () => (await probe()) === '200,200,200');
    expect(await isReportedExpired()).to.equal(false);
  });

  it('names an expiring intermediate in the log, --check, health, doctor and the metric', async () => {
    install(NAME);
    await start(1);
    const issuer = new TestCertificateAuthority('Issuing', { issuer: authority, notAfter_days: 3 });
    const files = issuer.issueNodeCertificate(NAME);
    writePemFiles(pemPathsIn(directory), { ...files, cert: files.cert + issuer.ca, ca: authority.ca });
    expect(await reload('certificate renewed')).to.include({ expiring_ca: 'CN=Issuing' });
    const node = cluster.node('n1');
    const listWarnings = () => node.log().filter(({ msg }) => msg === 'certificate expires soon');
    await until('n1 warns at the reload', () => listWarnings().length === 1);
    await node.stop();
    await cluster.start();
    await until('n1 warns at the start', () => listWarnings().length === 2);
    for (const line of listWarnings()) expect(line).to.include({ level: 40, expiring_ca: 'CN=Issuing' });
    expect(run(NODE_PROGRAM, '--check').output).to.include('the CA certificate "CN=Issuing" expires on');
    for (const command of ['health', 'doctor'])
      expect(run(CLI_PROGRAM, command).output).to.include('the CA certificate "CN=Issuing" of n1 expires on');
    expect(run(CLI_PROGRAM, 'metrics', '--json').output).to.include('CN=Issuing');
  });
});

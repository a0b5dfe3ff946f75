/** Tests the CLI as a user with limited permissions, and the audit logs of real nodes. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect } from 'chai';
import type { Network } from '../../../protocol/platform/env.js';
import { CertifiedCluster } from '../../support/processes/certified-cluster.js';
import { expectRejection } from '../../support/processes/local-cluster.js';
import { CLI_PROGRAM } from '../../support/processes/programs.js';
import { createNodeCertificateEnv } from '../../support/processes/test-certificate.js';
import { until } from '../../support/until.js';

describe('a cluster with restricted users', () => {
  let tlsCluster: CertifiedCluster;
  let teamSecret: string;
  let adminSecret: string;

  /** Runs commands in one CLI process with the given secret, and returns their JSON replies. */
  function runAs(
    secret: string,
    ...lines: string[]
  ): Promise<{ ok: boolean; result: never; error?: { code: string } }[]> {
    const nodes = tlsCluster.cluster.addresses.join(',');
    return new Promise((resolve) => {
      const options = { env: { ...process.env, CONCORD_SECRET: secret } };
      const child = execFile(process.execPath, [CLI_PROGRAM, '--connect', nodes], options, (_, output) =>
        resolve(
          output
            .trim()
            .split('\n')
            .map((line) => JSON.parse(line)),
        ),
      );
      child.stdin?.end(lines.map((line) => `${line} --json\n`).join(''));
    });
  }

  const auditLines = () =>
    [...tlsCluster.cluster.nodes.values()].flatMap((node) => node.log().filter(({ msg }) => msg === 'audit'));

  before(async () => {
    tlsCluster = await CertifiedCluster.make({ election_ms: null });
    const { operator } = tlsCluster;
    teamSecret = await tlsCluster.createUser(
      'team',
      'write key=own* queue=own* file=own* lock=own* sem=own* key=caf\u00e9',
    );
    adminSecret = await tlsCluster.createUser('admin', 'operate');
    await operator.cache().set('foreign', 1);
    await operator.queue('foreign').enqueue(1);
    await operator.files.put('foreign', Buffer.from('1'));
    await operator.files.put('own', Buffer.from('1'));
    await operator.lock('foreign').acquire();
  });
  after(() => tlsCluster[Symbol.asyncDispose]());

  it('runs every command on permitted resources, and lists no other resource', async () => {
    const listings = [
      'keys',
      'keys own',
      'ls',
      'ls own',
      'queues',
      'queues o*',
      'locks',
      'locks o*',
      'holds',
      'line own',
    ];
    const commands = [
      ...['write own 1', 'cas own 1 2', 'read own --full', 'write caf\u00e9 1', 'produce own 1', 'acquire own'],
      ...listings,
      ...['waits', 'lock own', 'convert own s', 'release own', 'sem own set 1', 'sem own acquire', 'sem own'],
      ...['size own', 'peek own', 'dead own', 'queue own', 'consume own', 'redrive own', 'schedules own'],
      ...['stat own', 'cat own', 'versions own', 'mv own own2', 'trace read own', 'del own', 'queue own delete --yes'],
    ];
    const replies = await runAs(teamSecret, ...commands);
    expect(
      commands.filter((_, i) => replies[i]?.ok !== true),
      JSON.stringify(replies.filter(({ ok }) => !ok)),
    ).to.deep.equal([]);
    for (const listing of listings)
      expect(JSON.stringify(replies[commands.indexOf(listing)]?.result), listing).to.include('"own"');
    expect(JSON.stringify(replies)).not.to.include('foreign');
  });

  it('explains a permitted parent, but not its child in a forbidden queue', async () => {
    const children = [{ queue: 'secret{f}', body: 0, delay_ms: 3_600_000 }];
    await tlsCluster.operator.flow({ queue: 'own{f}', body: 0, children });
    const [parent, child] = await runAs(teamSecret, 'why own{f}', 'why secret{f}');
    expect(parent?.result).to.deep.include({
      cause: 'children',
      command: null,
      blocker: { queue: 'secret{f}', id: 1 },
    });
    expect(child?.error?.code).to.equal('FORBIDDEN');
  });

  it('fails the status command with FORBIDDEN, not UNREACHABLE, if the user lacks the permission', async () => {
    expect((await runAs(teamSecret, 'status'))[0]?.error?.code).to.equal('FORBIDDEN');
  });

  it('lists permitted keys through a near cache', async () => {
    const near = (await tlsCluster.cluster.client({ secret: teamSecret })).nearCache();
    await near.set('own-near', 1);
    const keys: string[] = [];
    for await (const key of near.keys()) keys.push(key);
    expect(keys).to.include('own-near').and.not.include('foreign');
  });

  it('lists only permitted queues in the library, and forbids reading a job of another queue', async () => {
    const client = await tlsCluster.cluster.client({ secret: teamSecret });
    await client.queue('own-jobs').produce(1);
    expect((await client.queues()).map(({ name }) => name))
      .to.include('own-jobs')
      .and.not.include('foreign');
    expect(
      await client
        .queue('foreign')
        .get(1)
        .catch(({ code }) => code),
    ).to.equal('FORBIDDEN');
  });

  it('shows the user and address of a session that has just been opened', async () => {
    const [, sessions] = await runAs(adminSecret, 'acquire k', 'sessions');
    const rows: { user: string; address: string }[] = sessions?.result ?? [];
    expect(rows.find(({ user }) => user === 'admin')?.address).to.match(/^127\.0\.0\.1:\d+$/);
  });

  it('prevents audit log injection through a target name with line breaks', async () => {
    const lock = 'x"}\n{"msg":"audit","action":"forged"}\u2028';
    await tlsCluster.operator.command('lock.revoke', [lock, 0]).catch(() => {});
    await until('the line', () => auditLines().some(({ target }) => target === lock.replace('\u2028', ' ')));
    expect(auditLines().map(({ action }) => action)).not.to.include('forged');
  });

  it('logs the credential and the invoking user of `sudo concord`', async () => {
    const env = { ...process.env, ...tlsCluster.nodeVariables, SUDO_USER: 'ann' };
    await promisify(execFile)(process.execPath, [CLI_PROGRAM, 'user', 'created-by-sudo', 'read', 'all'], { env });
    const findLine = () => auditLines().find(({ target }) => target === 'created-by-sudo');
    await until('the line', () => findLine() !== undefined);
    expect(findLine()).to.include({ user: null, credential: 'node certificate', claimed_user: 'ann' });
  });

  it('logs the actor of a proxied action, and nothing about the proxied connection', async () => {
    const leader = tlsCluster.operator.leaderOf('c');
    const proxy = tlsCluster.operator.members.find(({ id }) => id !== leader)?.address ?? '';
    const env = createNodeCertificateEnv();
    const network: Network = {
      connect: (address, handlers) => env.network.connect(address === proxy ? proxy : 'unreachable', handlers),
      listen: () => {},
    };
    const client = await tlsCluster.cluster.client({ nodes: [proxy], env: { ...env, network, osUser: 'bob' } });
    await client.command('lock.revoke', ['proxied', 0]);
    const findLine = () => auditLines().find(({ target }) => target === 'proxied');
    await until('the line', () => findLine() !== undefined);
    expect(findLine()).to.include({ action: 'lock.revoke', claimed_user: 'bob' });
    expect(findLine()?.['claimed_address'])
      .to.match(/^127\.0\.0\.1:\d+$/)
      .and.not.equal(findLine()?.['address']);
    expect(auditLines().map(({ action }) => action)).not.to.include('relay');
  });

  it('lets a user with the backup permission take and record a backup, and nothing else', async () => {
    const [granted] = await runAs(adminSecret, 'user nightly backup');
    const { may, secret } = (granted?.result ?? {}) as { may: string; secret: string };
    expect(may).to.equal('backup');
    const others = ['read foreign', 'ls', 'users', 'transfer c n2', 'cache capacity 1'];
    const [backup, ...otherReplies] = await runAs(
      secret,
      `backup ${tlsCluster.cluster.directory}/all.backup`,
      ...others,
    );
    expect(backup).to.include({ ok: true });
    expect(otherReplies.filter(({ ok, result }) => ok && JSON.stringify(result) !== '[]')).to.deep.equal([]);
    const isRecorded = ({ user, action, outcome }: Record<string, unknown>) =>
      user === 'nightly' && action === 'backup.done' && outcome === 'ok';
    await until('the backup is recorded', () => auditLines().some(isRecorded));
  });

  it('logs operator actions, forbidden actions and failed logins once each', async () => {
    await runAs(adminSecret, 'revoke foreign --yes', 'user team remove --yes');
    await runAs(await tlsCluster.createUser('guest', 'read all'), 'purge foreign --yes');
    await expectRejection(tlsCluster.cluster.client({ secret: teamSecret }), 'LOGIN_FAILED');
    // If a node responds slowly or the leader changes, the client resends its command to another node, which logs the
    // same `request`. A second line of one node, or a second `request`, is a duplicate.
    const count = (...values: string[]) => {
      const matches = (line: Record<string, unknown>) =>
        line['msg'] === 'audit' &&
        ['user', 'action', 'target', 'outcome'].every((field, i) => line[field] === values[i]);
      const linesByNode = [...tlsCluster.cluster.nodes.values()].map((node) => node.log().filter(matches));
      const requests = new Set(linesByNode.flat().map((line) => line['request']));
      return Math.max(requests.size, ...linesByNode.map(({ length }) => length));
    };
    await until(
      'all nodes have written their audit lines',
      () => count('team', 'login', '', 'LOGIN_FAILED') > 0 && count('guest', 'queue.clear', 'foreign', 'FORBIDDEN') > 0,
    );
    expect(count('admin', 'lock.revoke', 'foreign', 'ok')).to.equal(1);
    expect(count('admin', 'user.remove', 'team', 'ok')).to.equal(1);
    expect(count('guest', 'queue.clear', 'foreign', 'FORBIDDEN')).to.equal(1);
    for (const { address } of auditLines()) expect(address).to.match(/^127\.0\.0\.1:\d+$/);
  });
});

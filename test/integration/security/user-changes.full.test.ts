/** Tests that the `user` command needs a confirmation before it takes something away from an application. */
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import type { Network } from '../../../protocol/platform/env.js';
import { realEnv } from '../../../protocol/platform/real-env.js';
import { SecretNetwork } from '../../../protocol/tls/secret-network.js';
import { CertifiedCluster } from '../../support/processes/certified-cluster.js';
import { CLI_PROGRAM } from '../../support/processes/programs.js';
import { until } from '../../support/until.js';

interface JsonReply<R> {
  readonly result: R;
  readonly error: { readonly code: string; readonly message: string } | null;
}

describe('changing a user', () => {
  let certified: CertifiedCluster;
  let directory: string;

  function concord<R = { secret: string; may: string; secrets: number }>(line: string): Promise<JsonReply<R>> {
    const env = { ...process.env, CONCORD_SECRET_FILE: join(directory, 'secret') };
    const args = [CLI_PROGRAM, '--connect', certified.cluster.addresses.join(), ...line.split(' '), '--json'];
    return new Promise((resolve) =>
      execFile(process.execPath, [...args, '--timeout', '30s'], { env }, (_, output) => resolve(JSON.parse(output))),
    );
  }

  async function expectQuestion(line: string): Promise<string> {
    const { error } = await concord(line);
    expect(error?.code, line).to.equal('CONFIRM');
    return error?.message ?? '';
  }

  /** Creates a user with two secrets. */
  async function startRotation(user: string) {
    const older = await certified.createUser(user, 'write all');
    return { older, newer: (await concord(`user ${user} secret`)).result.secret };
  }

  before(async () => {
    directory = mkdtempSync(join(tmpdir(), 'concord-user-changes-'));
    certified = await CertifiedCluster.make({ election_ms: null });
    writeFileSync(join(directory, 'secret'), await certified.createUser('admin', 'operate'));
  });

  after(async () => {
    await certified?.[Symbol.asyncDispose]();
    rmSync(directory, { recursive: true });
  });

  it('names the permissions that a grant would revoke, and revokes them only with --yes', async () => {
    await certified.createUser('shop', 'produce queue=ab read key=k');
    expect(await expectQuestion('user shop write queue=a* monitor')).to.include('shop would lose `read key=k`');
    expect((await concord('user shop write queue=a* read key=k')).error).to.equal(null);
    expect((await concord('user shop consume queue=a --yes')).result.may).to.equal('consume queue=a');
  });

  it('issues a third secret only with --yes, even if no client is connected', async () => {
    const { older } = await startRotation('billing');
    expect(await expectQuestion('user billing secret')).to.include('No client is connected');
    await using _client = await certified.cluster.client({ secret: older, clientId: 'invoicer' });
    expect(await expectQuestion('user billing secret')).to.include('invoicer at 127.0.0.1');
    expect((await concord('user billing secret --yes')).result.secret).to.be.a('string');
  });

  it('names the last operator before removing them', async () => {
    expect(await expectQuestion('user admin remove')).to.include('the last user with `operate`');
  });

  it('replaces a lost secret with --replace-newer, and keeps the one in use', async () => {
    const { older } = await startRotation('mail');
    expect(await expectQuestion('user mail secret')).to.include('--replace-newer');
    expect(await expectQuestion('user mail secret --replace-newer')).to.include('revoke the newer secret');
    const { secret: issued, secrets } = (await concord('user mail secret --replace-newer --yes')).result;
    expect(secrets).to.equal(2);
    for (const secret of [older, issued]) await (await certified.cluster.client({ secret })).close();
  });

  it('shows the clients of the older secret in `sessions`, and forgets it once they have left', async () => {
    const { older, newer } = await startRotation('orders');
    const late = await certified.cluster.client({ secret: older, clientId: 'late' });
    await using updated = await certified.cluster.client({ secret: newer, clientId: 'updated' });
    for (const client of [late, updated]) await client.queue('mail').produce(1);
    const { result } = await concord<{ client: string; user: string; secret: string }[]>('sessions');
    const rows = result.filter(({ user }) => user === 'orders').map(({ client, secret }) => `${client} ${secret}`);
    expect(rows).to.deep.equal(['late old', 'updated current']);
    expect(await expectQuestion('user orders forget'))
      .to.include('late at')
      .and.not.include('updated');
    expect(await expectQuestion('user orders remove')).to.match(/late at .*updated at/);
    await late.close();
    await until('the older secret is forgotten', async () => (await concord('user orders forget')).error === null);
    await updated.queue('mail').produce(2);
  });

  it('names a client once if it has no session, and reaches the other nodes through a proxy', async () => {
    const { older } = await startRotation('tunnel');
    const [, proxy = ''] = certified.cluster.addresses;
    const direct = new SecretNetwork(older);
    const network: Network = {
      identity: direct.identity,
      connect: (address, handlers) => direct.connect(address === proxy ? proxy : 'unreachable', handlers),
      listen: (...args) => direct.listen(...args),
    };
    const env = { ...realEnv(), network };
    await using client = await certified.cluster.client({ nodes: [proxy], clientId: 'reader', env });
    await client.admin('status', {}, { node: 'n1' });
    expect(await expectQuestion('user tunnel forget')).to.include(': reader at 127.0.0.1. ');
  });

  it('needs --yes to forget a secret while a node cannot be asked for its clients', async () => {
    await startRotation('reports');
    await certified.cluster.stop('n3');
    expect(await expectQuestion('user reports forget')).to.match(/possibly clients of n3 \(\w+\)/);
    expect((await concord('user reports forget --yes')).result.secrets).to.equal(1);
    expect((await concord('user reports forget')).error).to.equal(null);
  });
});

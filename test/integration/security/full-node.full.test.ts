/** Tests a real node at its connection limit, with TLS, the CLI and a keepalive thread. */
import { execFile } from 'node:child_process';
import { expect } from 'chai';
import type { Cluster } from '../../../protocol/client/index.js';
import { realEnv } from '../../../protocol/platform/real-env.js';
import { SecretNetwork } from '../../../protocol/tls/secret-network.js';
import { dial } from '../../../protocol/wire/connection.js';
import { ANONYMOUS_HELLO } from '../../../tui/supervisor/port-owner.js';
import { CertifiedCluster } from '../../support/processes/certified-cluster.js';
import { GatewayProcess } from '../../support/processes/gateway.js';
import { CLI_PROGRAM } from '../../support/processes/programs.js';

const TTL_MS = 3000;

describe('a real node at its connection limit', () => {
  let tlsCluster: CertifiedCluster;
  let secret: string;
  let holder: Cluster;
  let address: string;

  const runCli = (...args: string[]) =>
    new Promise<{ code: unknown; output: string }>((resolve) => {
      const options = { env: { ...process.env, CONCORD_SECRET: secret } };
      execFile(process.execPath, [CLI_PROGRAM, '--connect', address, ...args], options, (error, out, err) =>
        resolve({ code: error?.code ?? 0, output: out + err }),
      );
    });

  /** Resolves to 'welcome' or to the code of the refusal. An accepted connection stays open. */
  const sendHello = (auth: string, feature: string) =>
    new Promise<string | undefined>((resolve) => {
      const network = new SecretNetwork(auth);
      const hello = { ...ANONYMOUS_HELLO, features: [feature], auth: Buffer.from(auth) };
      dial({ ...realEnv(), network }, address, hello, {
        onReady: () => resolve('welcome'),
        onMessage() {},
        onClose: (_, { error }) => resolve(error?.code),
      });
    });

  before(async () => {
    tlsCluster = await CertifiedCluster.make({ nodes: 1, flags: ['--connections', '80'] });
    address = tlsCluster.cluster.addresses[0] ?? '';
    secret = await tlsCluster.createUser('app', 'write all');
    holder = await tlsCluster.cluster.client({ secret, ttl_ms: TTL_MS });
    for (const each of [secret, await tlsCluster.createUser('other', 'write all')])
      while ((await sendHello(each, 'purpose:application')) === 'welcome');
    // The stranger knows the public parts of a secret, which is enough to complete the TLS handshake.
    const guess = secret.replace('app@', 'stranger@');
    for (const purpose of ['operator', 'keepalive'])
      for (let i = 0; i < 50; i++) expect(await sendHello(guess, `purpose:${purpose}`)).to.equal('LOGIN_FAILED');
  });
  after(() => tlsCluster[Symbol.asyncDispose]());

  it('serves `status` and `health` after a stranger has asked for every reserved connection', async () => {
    for (const command of ['status', 'health']) {
      const { code, output } = await runCli(command);
      expect(output, command).to.include('of its limit of client connections');
      expect(code, command).to.equal(0);
    }
  });

  it('is reported by `doctor`', async () => {
    expect((await runCli('doctor')).output).to.match(/note: n1 is at \d+% of its limit of client connections/);
  });

  it('makes the gateway respond with status 503 and name the setting', async () => {
    const gateway = await new GatewayProcess([address]).ready();
    try {
      const { status, json } = await gateway.call('GET /files', undefined, { authorization: `Bearer ${secret}` });
      expect([status, json.definite]).to.deep.equal([503, true]);
      expect(json.detail).to.include('setting `connections`');
      expect(json.hint).to.include('setting "connections"');
    } finally {
      await gateway.stop();
    }
  });

  it('refuses `with-lock`, and names the setting', async () => {
    const { output } = await runCli('--timeout', '2s', 'with-lock', 'a', '--', 'true');
    expect(output).to.include('setting `connections`').and.not.include('addresses');
  });

  it('keeps the lock of a blocked client after a stranger has asked for every reserved connection', async () => {
    const lock = await holder.lock('b').acquire();
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2 * TTL_MS);
    await lock.release();
  });
});

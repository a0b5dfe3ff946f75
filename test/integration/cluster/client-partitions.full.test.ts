/** Tests `partition --client` and CONCORD_CLIENT_ID on real nodes. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { expect } from 'chai';
import type { Cluster } from '../../../protocol/client/index.js';
import { pollUntil } from '../../../tui/platform/control-flow.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { CertifiedCluster } from '../../support/processes/certified-cluster.js';
import { expectRejection } from '../../support/processes/local-cluster.js';

const CLI = fileURLToPath(new URL('../../../tui/main.js', import.meta.url));

describe('the partition of a client', function () {
  this.timeout(180_000);
  let testCluster: TestCluster;
  let rival: Cluster;

  before(async () => {
    testCluster = await startTestCluster({ faults: true });
    rival = await testCluster.connect({ clientId: 'rival', timeout_ms: 30_000 });
  });
  afterEach(() => {
    delete process.env['CONCORD_CLIENT_ID'];
    return testCluster.heal();
  });
  after(() => testCluster?.close());

  /** Returns the output of the CLI, whatever its exit code. */
  async function concord(...args: string[]): Promise<string> {
    const options = ['--data', testCluster.folder, '--timeout', '30s'];
    const { stdout, stderr } = await promisify(execFile)(process.execPath, [CLI, ...options, ...args]).catch((e) => e);
    return stdout + stderr;
  }

  const connectAs = (clientId: string) => testCluster.connect({ clientId, ttl_ms: 3000, timeout_ms: 30_000 });
  const isServed = (call: Promise<unknown>) =>
    call.then(
      () => true,
      () => false,
    );

  it('ends its lock, near cache and file transfers, and lets it return after heal', async () => {
    await using app = await connectAs('app');
    const hold = await app.lock('billing').acquire();
    await app.files.put('big', Buffer.alloc(1 << 20));
    const near = app.nearCache();
    await near.set('price', 1);

    await concord('partition', '--client', 'app');
    expect(await concord('health')).to.include('n1 partitioned from client app');
    await rival.lock('billing').acquire({ wait_ms: 60_000 });
    expect(hold.signal.aborted).to.equal(true);
    await rival.cache().set('price', 2);
    const options = { timeout_ms: 1000 };
    const calls = [
      near.get('price', options),
      app.files.get('big', options).toArray(),
      app.queue('q').enqueue(1, options),
    ];
    expect(await Promise.all(calls.map(isServed))).to.deep.equal([false, false, false]);

    expect(await concord('heal', '--client', 'app')).to.include('no faults');
    expect(await near.get('price')).to.equal(2);
  });

  it('survives the restart of each node, and applies to an added node', async () => {
    await using _ = await connectAs('restarts');
    await concord('partition', '--client', 'restarts');
    for (const node of testCluster.nodes) await testCluster.restart(node);
    await testCluster.add();
    const { result } = JSON.parse(await concord('faults', '--json'));
    expect(result.faults.map(({ node, client }: Record<string, string>) => `${node} ${client}`)).to.deep.equal(
      testCluster.nodes.map((node) => `${node} restarts`),
    );
    await expectRejection(testCluster.connect({ clientId: 'restarts', timeout_ms: 1000 }), 'UNREACHABLE');
  });

  it('does not return with a node that was down during heal', async () => {
    await using _ = await connectAs('healed');
    await concord('partition', '--client', 'healed');
    await testCluster.kill('n1');
    await testCluster.heal();
    await testCluster.start('n1');
    expect(await concord('faults')).to.include('no faults');
  });

  it("is verified by a drill, which ends it and keeps the user's own", async () => {
    await using _drilled = await connectAs('drilled');
    await using _kept = await connectAs('kept');
    await concord('partition', '--client', 'kept');
    const file = join(testCluster.folder, 'drill.yaml');
    writeFileSync(file, 'version: 1\nsteps:\n  - partition --client drilled\n  - sleep: 1s\n');
    expect(await concord('drill', file, '--recordings', testCluster.folder)).to.include(
      'partitioned from client drilled',
    );
    expect(await concord('faults'))
      .to.include('kept')
      .and.not.include('drilled');
  });

  it('reaches a client in another process, whose event loop is blocked while a thread renews its session', async () => {
    const source = `
      import { writeSync } from 'node:fs';
      import { connect } from '${new URL('../../../protocol/client/index.js', import.meta.url)}';
      const nodes = ${JSON.stringify(testCluster.addresses)};
      await (await connect({ nodes, ttl_ms: 3000, timeout_ms: 30_000 })).lock('blocked').acquire();
      setTimeout(() => {
        writeSync(1, 'held');
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 170_000);
      }, 2000);`;
    // The test cluster's own clients must not take the name.
    process.env['CONCORD_CLIENT_ID'] = 'worker-2';
    using child = spawn(process.execPath, ['--input-type=module', '-e', source], {
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    await once(child.stdout, 'data');
    await testCluster.partitionClient('worker-2');
    await rival.lock('blocked').acquire({ wait_ms: 60_000 });
  });

  it('fails for a client that is not connected', async () => {
    await expectRejection(testCluster.partitionClient('absent'), 'NO_SUCH_CLIENT');
    expect(await concord('partition', '--client', 'absent')).to.include('NO_SUCH_CLIENT');
  });

  it('names the library and the CLI by CONCORD_CLIENT_ID, unless they have an ID of their own', async () => {
    process.env['CONCORD_CLIENT_ID'] = 'worker-1';
    await using named = await testCluster.connect();
    await using own = await connectAs('own');
    expect([named.clientId, own.clientId]).to.deep.equal(['worker-1', 'own']);
    expect(await concord('partition', '--client', 'worker-1')).to.include('it is this session');
    process.env['CONCORD_CLIENT_ID'] = 'a\tb';
    expect((await expectRejection(testCluster.connect(), 'INVALID')).message).to.include('CONCORD_CLIENT_ID');
  });
});

describe('the partition of a client on a cluster with TLS', function () {
  this.timeout(120_000);

  it('cuts off a gateway by its CONCORD_CLIENT_ID, also for a user who logs in later', async () => {
    await using certified = await CertifiedCluster.make({ nodes: 1, flags: ['--faults'] });
    const [early, late] = [await certified.createUser('a', 'write all'), await certified.createUser('b', 'write all')];
    const cli = [CLI, '--connect', certified.cluster.addresses.join()];
    const operate = (...args: string[]) =>
      promisify(execFile)(process.execPath, [CLI, '--timeout', '30s', ...args], { env: certified.nodeVariables });
    using gateway = spawn(process.execPath, [...cli, 'gateway', '--listen', '127.0.0.1:0', '--timeout', '3s'], {
      env: { CONCORD_CLIENT_ID: 'api' },
      stdio: ['ignore', 'pipe', 'ignore'],
    });
    const [url] = /http:\S+/.exec(String(await once(gateway.stdout, 'data'))) ?? [];
    const isServed = async (secret: string) =>
      (await fetch(`${url}/v1/queues/q/counts`, { headers: { authorization: `Bearer ${secret}` } })).ok;

    expect(await pollUntil(() => isServed(early), 30_000, 100)).to.equal(true);
    await operate('partition', '--client', 'api');
    expect(await Promise.all([early, late].map(isServed))).to.deep.equal([false, false]);
    await operate('heal');
    expect(await pollUntil(() => isServed(early), 30_000, 100)).to.equal(true);
  });
});

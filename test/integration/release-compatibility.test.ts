/** Tests that data directories, backups and recordings of released versions still load and serve their contents. */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer, text } from 'node:stream/consumers';
import { expect } from 'chai';
import type { Environment } from '../../node/environment/environment.js';
import { DEFAULT_RAFT_SETTINGS } from '../../node/raft/types.js';
import type { BootOptions } from '../../node/startup/boot.js';
import { NodeRunner } from '../../node/startup/node-runner.js';
import { createRealEnvironment } from '../../node/startup/real-environment.js';
import { restoreBackup } from '../../node/startup/restore-backup.js';
import { type Cluster, connect } from '../../protocol/client/index.js';
import type { Network } from '../../protocol/platform/env.js';
import { findFreeAddresses } from '../../tui/supervisor/ports.js';
import { projectRoot } from '../mutations/project-files.js';
import { expectRejection } from '../support/processes/local-cluster.js';
import { runBash } from '../support/processes/shell.js';
import { PseudoTerminal } from '../support/tui/pseudo-terminal.js';

/** The members of the local clusters whose data directories are archived. Two of the three nodes are a majority. */
const ARCHIVED_ADDRESS_BY_NODE = new Map([
  ['n1', '127.0.0.1:7101'],
  ['n2', '127.0.0.1:7102'],
  ['n3', '127.0.0.1:7103'],
]);
const STARTED_MEMBERS = ['n1', 'n2'];
const [LEFT_ARROW, CTRL_D] = ['\u001b[D', '\u0004'];

describe('the data directories of commit b0681a1', () => {
  const released = useArchivedCluster('b0681a1');

  it('preserves every queue with its messages in order', async () => {
    const { cluster } = released;
    for (const queue of ['mail', 'jobs{a}', 'done{a}', 'queue with spaces'])
      expect(await cluster.queue(queue).size(), queue).to.equal(5);
    const queue = cluster.queue('default');
    expect(await queue.size()).to.equal(111);
    const messages = await Promise.all(Array.from({ length: 111 }, () => queue.dequeue()));
    const bodies = messages.map((message) => message?.body);
    expect(bodies[0]).to.include({ i: 11900 });
    expect(bodies.slice(-2)).to.deep.equal(['fenced', 'fenced2']);
  });

  it("preserves a semaphore's permits and the fencing tokens of released locks", async () => {
    const { cluster } = released;
    expect((await cluster.read('sem.find', ['pool'])).value).to.deep.equal([3, 3, [], 0]);
    const { token } = await cluster.lock('build').acquire();
    expect(token, 'higher than the last stored token').to.be.above(8);
  });

  it('still rejects a stale fencing token', async () => {
    const staleWrite = released.cluster.queue().enqueue('late', { fence: 'build:5' });
    await expectRejection(staleWrite, 'FENCED');
  });

  it('returns all metrics in one response, because the CLI of that version does not paginate', async () => {
    const { value } = await released.cluster.admin('metrics', { pattern: '' });
    expect(value).to.be.an('array').that.is.not.empty;
  });
});

describe('the data directories of commit bb9b011', () => {
  const released = useArchivedCluster('bb9b011');

  it('preserves queues with their delivery counts, delayed jobs and dead letters', async () => {
    const { cluster } = released;
    expect(await cluster.queue().size()).to.equal(11);
    expect((await cluster.queue().dequeue())?.body).to.include({ i: 8990 });
    const jobs = await cluster.queue('jobs').consume({ n: 10 });
    expect(jobs.map(({ deliveries }) => deliveries).sort()).to.deep.equal([1, 1, 1, 1, 1, 2]);
    const peekRows = async (queue: string, state: 'dead' | '') =>
      (await cluster.read('queue.look', [state, 9, 0, 10], { queue })).value as unknown[];
    expect(await peekRows('later', '')).to.have.lengthOf(1);
    const [ship] = await peekRows('ships', 'dead');
    expect(ship).to.include('no harbour');
  });

  it('preserves key values and deletions', async () => {
    const { cluster } = released;
    expect(await cluster.cache().getMany(['city', 'temp', 'gone'])).to.deep.equal(
      new Map<string, unknown>([
        ['city', 'Bergen'],
        ['temp', 5],
      ]),
    );
    expect((await cluster.read('sem.find', ['pool'])).value).to.deep.equal([3, 3, [], 0]);
  });

  it('preserves files with their versions, and can restore a removed file', async () => {
    const { files } = released.cluster;
    expect(await text(files.get('notes/a.txt'))).to.equal('second text, longer\n');
    expect(await files.versions('notes/a.txt')).to.have.lengthOf(2);
    expect((await buffer(files.get('img/logo2.bin'))).length).to.equal(300_000);
    const paths: string[] = [];
    for await (const { path } of files.list()) paths.push(path);
    expect(paths).not.to.include('old.txt');
    const [, kept] = await files.versions('old.txt');
    await files.revert('old.txt', kept?.version ?? 0);
    expect((await files.stat('old.txt'))?.size)
      .to.equal(kept?.size)
      .and.be.above(0);
  });
});

describe('the data directories of release 0.2.0', () => {
  testContentsOfRelease020(useArchivedCluster('1c86feaa'));
});

describe('the backup of release 0.2.0', () => {
  testContentsOfRelease020(useRestoredCluster('1c86feaa'));
});

describe('a backup that is recovered from a data directory of release 0.2.0 @long', () => {
  testContentsOfRelease020(useRecoveredCluster('1c86feaa'));
});

describe('the recording of release 0.2.0', () => {
  it('replays with its nodes and command output, and rewinds', async () => {
    const main = join(projectRoot(), 'dist/tui/main.js');
    const terminal = new PseudoTerminal(main, ['replay', fixturePath('1c86feaa.recording')], {
      columns: 120,
      rows: 40,
    });
    try {
      for (const part of ['n1 ●', 'n2 ●', 'n3 ★', 'read city @n2', 'Tromsø', 'size orders'])
        await terminal.waitForText(part);
      terminal.sendKeys(LEFT_ARROW.repeat(30));
      await terminal.until('a moment before `size orders`', (screen) => !screen.text().includes('size orders'));
      terminal.sendKeys(CTRL_D);
      expect(await terminal.exited).to.equal(0);
    } finally {
      await terminal.close();
    }
  });
});

/**
 * Registers the tests of release 0.2.0's data. Its archive and its backup come from one cluster, so both must pass the
 * same tests.
 */
function testContentsOfRelease020(released: { readonly cluster: Cluster }): void {
  it('preserves waiting messages and a paused queue', async () => {
    const { cluster } = released;
    expect((await cluster.queue().peek()).map(({ body }) => body)).to.deep.equal([5]);
    const paused = cluster.queue('paused');
    expect(await paused.settings()).to.include({ paused: true });
    expect(await paused.peek()).to.have.lengthOf(1);
    expect(await paused.consume()).to.deep.equal([]);
  });

  it('preserves queue settings and schedules', async () => {
    const reports = released.cluster.queue('reports');
    expect(await reports.settings()).to.include({ rate: 10, concurrency: 3, max_deliver: 7 });
    const schedules = await reports.schedules();
    expect(schedules).to.have.lengthOf(1);
    expect(schedules[0]).to.include({ name: 'yearly', cron: '0 3 29 2 *', timezone: 'Europe/Berlin', missed: 'skip' });
  });

  it('delivers the messages of each message group in order', async () => {
    const orders = released.cluster.queue<{ n: number }>('orders');
    expect(await orders.counts()).to.include({ ready: 2 });
    for (const expected of [[1, 4], [2], [3], []]) {
      const messages = await orders.consume({ n: 10 });
      expect(messages.map(({ body }) => body.n)).to.deep.equal(expected);
      await Promise.all(messages.map((message) => message.ack()));
    }
  });

  it('preserves a dead letter with its reason and stack trace', async () => {
    const dead = await released.cluster.queue('broken').dead();
    expect(dead.map(({ reason }) => reason)).to.deep.equal(['no paper']);
    expect(dead[0]?.stack).to.match(/\bat /);
  });

  it('preserves the permits of a semaphore', async () => {
    expect((await released.cluster.read('sem.find', ['pool'])).value).to.deep.equal([3, 3, [], 0]);
  });

  it('preserves all keys', async () => {
    const cache = released.cluster.cache();
    expect(await cache.get('city')).to.equal('Tromsø');
    const keys: string[] = [];
    for await (const key of cache.keys('k{t}:')) keys.push(key);
    expect(keys).to.deep.equal(Array.from({ length: 5999 }, (_, i) => `k{t}:${i + 1}`).sort());
    for (const n of [1, 3000, 5999]) expect(await cache.get(`k{t}:${n}`)).to.equal(n);
  });

  it('preserves a file with its content type and metadata', async () => {
    const { files } = released.cluster;
    const stat = await files.stat('img/a.png');
    expect(stat).to.deep.include({ size: 70_000, contentType: 'image/png', metadata: { owner: 'ada' } });
    const bytes = await buffer(files.get('img/a.png'));
    expect(createHash('sha256').update(bytes).digest('hex')).to.equal(stat?.sha256);
  });

  it('preserves a file that was built by appends', async () => {
    const lines = (await text(released.cluster.files.get('logs/all.log'))).trimEnd().split('\n');
    expect(lines).to.have.lengthOf(21);
    expect(lines.at(-1)).to.equal('last');
  });
}

function fixturePath(name: string): string {
  return join(projectRoot(), 'test/released', name);
}

/** Registers hooks that run two nodes on a release's archived data directories for the enclosing suite. */
function useArchivedCluster(release: string): { readonly cluster: Cluster } {
  return useReleasedCluster(ARCHIVED_ADDRESS_BY_NODE, STARTED_MEMBERS, async (directory) => {
    execFileSync('tar', [
      'xzf',
      fixturePath(`${release}-data.tar.gz`),
      '-C',
      directory,
      ...STARTED_MEMBERS.map((id) => `local/${id}`),
    ]);
  });
}

/** Registers hooks that run a single node, restored from a release's backup, for the enclosing suite. */
function useRestoredCluster(release: string): { readonly cluster: Cluster } {
  const [id, advertisedAddress] = ['n1', '127.0.0.1:7101'];
  return useReleasedCluster(new Map([[id, advertisedAddress]]), [id], async (directory, env) => {
    const data = join(directory, 'local', id);
    mkdirSync(data, { recursive: true });
    await restoreBackup(env, { id, cluster: 'local', advertisedAddress, data, from: fixturePath(`${release}.backup`) });
  });
}

/**
 * Registers hooks that run a single node, recovered from one of a release's data directories, for the enclosing suite.
 */
function useRecoveredCluster(release: string): { readonly cluster: Cluster } {
  const [id, advertisedAddress] = ['n1', '127.0.0.1:7101'];
  return useReleasedCluster(new Map([[id, advertisedAddress]]), [id], async (directory, env) => {
    execFileSync('tar', ['xzf', fixturePath(`${release}-data.tar.gz`), '-C', directory, 'local/n2']);
    const { code, err } = await runBash(directory, 'concord-node recover --output recovered local/n2');
    expect(code, err).to.equal(0);
    const data = join(directory, 'local', id);
    mkdirSync(data);
    await restoreBackup(env, { id, cluster: 'local', advertisedAddress, data, from: join(directory, 'recovered') });
  });
}

/** Runs the `started` members on free ports. `fill` creates their data directories as `<directory>/local/<id>`. */
function useReleasedCluster(
  members: ReadonlyMap<string, string>,
  started: readonly string[],
  fill: (directory: string, env: Environment) => Promise<void>,
): { readonly cluster: Cluster } {
  let directory: string;
  let nodes: NodeRunner[] = [];
  let cluster: Cluster;

  before(async () => {
    directory = mkdtempSync(join(tmpdir(), 'concord-released-'));
    const free = await findFreeAddresses(members.size);
    const addresses = new Map([...members.values()].map((address, i) => [address, free[i] ?? '']));
    const realEnvironment = createRealEnvironment();
    const env = { ...realEnvironment, network: remapAddresses(realEnvironment.network, addresses) };
    await fill(directory, env);
    nodes = started.map((id) => createNode(env, members, id, join(directory, 'local', id)));
    for (const node of nodes) node.start();
    cluster = await connect({ nodes: [...members.values()], env, timeout_ms: 20_000 });
  });

  after(async () => {
    await cluster?.close();
    await Promise.all(nodes.map((node) => new Promise<void>((resolve) => node.stop(resolve))));
    rmSync(directory, { recursive: true });
  });

  return {
    get cluster() {
      return cluster;
    },
  };
}

/** Creates an in-process node on a data directory, configured as `concord-node` would run it. */
function createNode(env: Environment, members: ReadonlyMap<string, string>, id: string, data: string): NodeRunner {
  const fatal = (error: Error) => {
    throw error;
  };
  const options: BootOptions = {
    id,
    cluster: 'local',
    listen: members.get(id) ?? '',
    data,
    members,
    shards: 32,
    copies: 3,
    replace_ms: 300_000,
    raft: { ...DEFAULT_RAFT_SETTINGS, election_ms: 200, heartbeat_ms: 30 },
    segment_bytes: 16 << 20,
    budgets: { memory_budget: 256 << 20, log_budget: 512 << 20 },
    version: 'test',
    pid: process.pid,
  };
  return new NodeRunner(env, options, { event: () => {}, onListening: () => {}, onListenError: fatal, fatal });
}

/** Wraps a network so that it translates addresses through the given map. */
function remapAddresses(network: Network, addresses: ReadonlyMap<string, string>): Network {
  const translate = (address: string) => addresses.get(address) ?? address;
  return {
    connect: (address, handlers) => network.connect(translate(address), handlers),
    listen: (address, accept, done) => network.listen(translate(address), accept, done),
  };
}

/**
 * Tests that data directories on which release 0.2.0 could not start now open with all their data. Each fixture in
 * `test/unstartable/` comes from a cluster with three nodes and two shards, and contains the queue `other`, the key
 * `city`, the semaphore `pool` and the file `notes.txt`.
 *
 * - `listen.tar.gz`: Queue `jobs` retained 14,000 events, and a client requested 20,000 with the operation
 *   `queue.listen`. Every node crashed, and crashed again at its next start.
 * - `rows.tar.gz`: A schedule with priority 10 produced a message. User `forever` got a TTL of 2^53 - 1 ms. Keys `huge`
 *   and `deleted` got version 2^53 - 1 through `line.give`, the operation with which a cache writes a key back; then
 *   `huge` was written and `deleted` was deleted. After a checkpoint, one more message was enqueued and the nodes were
 *   stopped.
 * - `rows.backup`: A backup of the cluster in `rows.tar.gz`, taken before the last message was enqueued.
 * - `store-quarantined.tar.gz`: The cluster in `rows.tar.gz` after two more starts. Every node has quarantined its
 *   state store as `base.damaged-1`, and waits to resync from the others.
 * - `log-quarantined.tar.gz`: Made like `store-quarantined.tar.gz`, but with 64 KiB log segments. The log no longer
 *   began at the first entry, so every node has also quarantined its log as `log.damaged-1`.
 */

import { execFileSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { expect } from 'chai';
import type { Environment } from '../../../node/environment/environment.js';
import { fromCallback } from '../../../node/process/startup/join.js';
import type { LoadedIdentity } from '../../../node/process/startup/load-identity.js';
import { loadIdentity } from '../../../node/process/startup/load-identity.js';
import { NodeRunner } from '../../../node/process/startup/node-runner.js';
import { createRealEnvironment } from '../../../node/process/startup/real-environment.js';
import { restoreBackup } from '../../../node/process/startup/restore-backup.js';
import { undoQuarantine } from '../../../node/process/startup/undo-quarantine.js';
import { DEFAULT_RAFT_SETTINGS } from '../../../node/raft/types.js';
import { type Cluster, connect } from '../../../protocol/client/index.js';
import { isUnknownCommand } from '../../../protocol/errors.js';
import type { ResultOf } from '../../../protocol/schema/operations.js';
import { fromPairs } from '../../../protocol/schema/primitives/named-values.js';
import { findFreeAddresses } from '../../../tui/supervisor/ports.js';
import { projectRoot } from '../../mutations/project-files.js';

const FIXTURE_DIRECTORY = join(projectRoot(), 'test/unstartable');
const CLUSTER_NAME = 'fixture';

describe('data on which release 0.2.0 could not start', () => {
  let directory: string;
  let nodes: NodeRunner[];
  let client: Cluster | undefined;

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'concord-unstartable-'));
    nodes = [];
  });

  afterEach(async () => {
    await stopNodes();
    rmSync(directory, { recursive: true });
  });

  function unpackFixture(name: string): void {
    execFileSync('tar', ['xzf', join(FIXTURE_DIRECTORY, `${name}.tar.gz`), '-C', directory]);
  }

  function identityOf(id: string): { readonly addresses: Record<string, string>; readonly starts: string[] } {
    return JSON.parse(readFileSync(join(directory, id, 'identity.json'), 'utf8'));
  }

  /** Starts the nodes in this process, with their stored addresses mapped to free ports. */
  async function startNodes(members = new Map(Object.entries(identityOf('n1').addresses))): Promise<Cluster> {
    const free = await findFreeAddresses(members.size);
    const stored = [...members.values()];
    const mapped = (address: string) => free[stored.indexOf(address)] as string;
    const real = createRealEnvironment();
    const env: Environment = {
      ...real,
      network: {
        connect: (address, handlers) => real.network.connect(mapped(address), handlers),
        listen: (address, accept, done) =>
          real.network.listen(mapped(address), accept, (error, listener) =>
            done(error, listener && { address, close: listener.close.bind(listener) }),
          ),
      },
    };
    const fatal = (error: Error) => {
      throw error;
    };
    nodes = [...members].map(([id, listen]) => {
      const options = {
        ...{ id, listen, members, cluster: CLUSTER_NAME, data: join(directory, id), version: 'test', pid: process.pid },
        ...{ shards: 2, copies: 3, replace_ms: 300_000, segment_bytes: 1 << 20 },
        raft: { ...DEFAULT_RAFT_SETTINGS, election_ms: 200, heartbeat_ms: 30 },
        budgets: { memory_budget: 256 << 20, log_budget: 512 << 20 },
      };
      return new NodeRunner(env, options, { event: () => {}, onListening: () => {}, onListenError: fatal, fatal });
    });
    for (const node of nodes) node.start();
    client = await connect({ nodes: stored, env, timeout_ms: 30_000 });
    return client;
  }

  async function stopNodes(): Promise<void> {
    await client?.close();
    client = undefined;
    await Promise.all(nodes.splice(0).map((node) => new Promise<void>((resolve) => node.stop(resolve))));
  }

  async function expectOrdinaryData(cluster: Cluster, messages: readonly string[]): Promise<void> {
    const jobs = await cluster.queue('other').peek({ n: 10 });
    expect(jobs.map(({ body }) => body)).to.eql(messages);
    expect(await cluster.cache().get('city')).to.equal('ok');
    expect((await cluster.read('sem.find', ['pool'])).value).to.eql([3, 3, [], 0]);
    expect(await text(cluster.files.get('notes.txt'))).to.equal('text');
  }

  /**
   * Waits until a queue's shard has switched to the new apply rules. The shard switches with its next command, and
   * rejects `queue.peek` until then.
   */
  async function waitForRulesSwitch(cluster: Cluster, name: string): Promise<void> {
    for (;;)
      try {
        await cluster.read('queue.peek', ['', 9, 0, 1], { queue: name });
        return;
      } catch (error) {
        if (!isUnknownCommand(error)) throw error;
        await cluster.queue(name).dequeue({ wait_ms: 20 });
      }
  }

  async function expectRecoveredRows(cluster: Cluster): Promise<void> {
    // The message with priority 10 becomes deliverable when the rules switch, which requires all members to have
    // connected.
    let job = await cluster.queue('jobs').dequeue();
    for (let i = 0; i < 100 && job === undefined; i++) job = await cluster.queue('jobs').dequeue({ wait_ms: 200 });
    expect(job?.body).to.equal(1);
    const users = (await cluster.read('user.list', ['', 10])).value;
    expect(users.map(([name]) => name)).to.eql(['forever']);
    for (const key of ['huge', 'deleted']) await waitForRulesSwitch(cluster, key);
    expect(await cluster.cache().get('huge')).to.equal(2);
    for (const key of ['huge', 'deleted']) {
      await cluster.cache().set(key, 3, { durability: 'memory' });
      expect(await cluster.cache().get(key)).to.equal(3);
      await cluster.cache().set(key, 4);
      expect(await cluster.cache().get(key)).to.equal(4);
    }
  }

  const BOTH_MESSAGES = ['precious', 'after the checkpoint'];

  it('opens a log with a queue.listen command that crashed every node', async () => {
    unpackFixture('listen');
    const cluster = await startNodes();
    await expectOrdinaryData(cluster, ['precious']);
    const { last } = fromPairs(
      (await cluster.read('queue.follow', [], { queue: 'jobs' })).value as ResultOf<'queue.follow'>,
    );
    expect(last).to.equal(14_000);
  });

  for (const [fixture, state] of [
    ['rows', 'checkpoints with undecodable rows'],
    ['store-quarantined', 'the data of nodes that have all quarantined their state stores'],
    ['log-quarantined', 'the data of nodes that have all quarantined their state stores and logs'],
  ] as const)
    it(`opens ${state}`, async () => {
      unpackFixture(fixture);
      const cluster = await startNodes();
      await expectOrdinaryData(cluster, BOTH_MESSAGES);
      await expectRecoveredRows(cluster);
      for (const id of ['n1', 'n2', 'n3'])
        expect(readdirSync(join(directory, id)).join(), id).not.to.include('damaged');
    });

  it('restores a backup with undecodable rows', async () => {
    const [from, advertisedAddress] = [join(FIXTURE_DIRECTORY, 'rows.backup'), '127.0.0.1:7101'];
    await restoreBackup(createRealEnvironment(), {
      id: 'n1',
      cluster: CLUSTER_NAME,
      advertisedAddress,
      data: join(directory, 'n1'),
      from,
    });
    const cluster = await startNodes(new Map([['n1', advertisedAddress]]));
    await expectOrdinaryData(cluster, ['precious']);
    await expectRecoveredRows(cluster);
  });

  describe("undoing the quarantine of a node's log and state store", () => {
    const path = (name: string) => join(directory, 'n1', name);
    const listStorageDirectories = () => readdirSync(path('')).filter((name) => /^(base|log)/.test(name));

    async function tryUndoQuarantine(): Promise<boolean> {
      const [env, data] = [createRealEnvironment(), path('')];
      const identity = await fromCallback<LoadedIdentity | null>((done) =>
        loadIdentity(env, { id: 'n1', cluster: CLUSTER_NAME, data }, done),
      );
      return fromCallback<boolean>((done) => undoQuarantine(env, data, identity as LoadedIdentity, done));
    }

    async function expectRejected(): Promise<void> {
      const before = listStorageDirectories();
      expect(await tryUndoQuarantine()).to.equal(false);
      expect(listStorageDirectories()).to.eql(before);
    }

    function overwrite(file: string, from: number): void {
      const bytes = readFileSync(file);
      writeFileSync(file, bytes.fill(0x55, from));
    }

    beforeEach(() => unpackFixture('log-quarantined'));

    it('is rejected if the quarantined state store is corrupt', async () => {
      overwrite(path('base.damaged-1/data.mdb'), 8192);
      await expectRejected();
    });

    it('is rejected if the quarantined log is corrupt', async () => {
      overwrite(path(`log.damaged-1/${readdirSync(path('log.damaged-1'))[0]}`), 0);
      await expectRejected();
    });

    it('is rejected if the log does not belong to the state store', async () => {
      rmSync(path('log.damaged-1'), { recursive: true });
      await expectRejected();
    });

    it('is rejected if the node has stored log entries since the quarantine', async () => {
      rmSync(path('log'), { recursive: true });
      execFileSync('tar', ['xzf', join(FIXTURE_DIRECTORY, 'rows.tar.gz'), '-C', directory, './n1/log']);
      await expectRejected();
    });

    it('is rejected if a second log was quarantined', async () => {
      execFileSync('cp', ['-R', path('log'), path('log.damaged-2')]);
      await expectRejected();
    });

    it('resumes after a crash between any two of its renames', async () => {
      const unused = `.unused-${identityOf('n1').starts.at(-1)}`;
      const steps = [
        ['base', `base${unused}`],
        ['base.damaged-1', 'base'],
        ['log', `log${unused}`],
        ['log.damaged-1', 'log'],
      ] as const;
      for (let done = 1; done <= steps.length; done++) {
        rmSync(path(''), { recursive: true });
        unpackFixture('log-quarantined');
        for (const [from, to] of steps.slice(0, done)) renameSync(path(from), path(to));
        expect(await tryUndoQuarantine()).to.equal(true);
        expect(listStorageDirectories()).to.eql(['base', `base${unused}`, 'log', `log${unused}`]);
      }
    });
  });
});

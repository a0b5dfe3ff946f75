/**
 * Tests that a bug in one operation stops only the replicas that hit it, and that the cluster recovers without data
 * loss.
 */
import { expect } from 'chai';
import { NEWEST_ENTRY_VERSION } from '../../../../node/raft/entry-batch.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import type { ConcordError } from '../../../../protocol/errors.js';
import {
  drainQueue,
  EnqueueLoad,
  expectFailure,
  leaderOf,
  SMALL_BUDGETS,
  STEP_TIMEOUT_MS,
  waitForConvergence,
} from '../scenario-helpers.js';
import { SoftwareFaults } from './software-faults.js';

const ALL_NODES = ['n1', 'n2', 'n3'];

describe('an exception while a log entry is applied', () => {
  let faults: SoftwareFaults;
  const queue = (group = 's0') => faults.client.queue(faults.queueIn(group));
  const resultOf = <T>(call: Promise<T>) => faults.cluster.result(call);
  /** Sends a command that throws when a replica applies it. Resolves to its error code, or to 'done' if it succeeds. */
  const sendThrowingCommand = () =>
    queue()
      .produce('poison', { timeout_ms: 60_000 })
      .then(
        () => 'done',
        (error: ConcordError) => error.code,
      );

  beforeEach(async () => {
    faults = await SoftwareFaults.start();
    await resultOf(queue().enqueue('in the checkpoint'));
    await faults.compareReplicas('s0');
    await resultOf(queue().enqueue('in the log'));
  });

  describe('on every replica', () => {
    let outcome: Promise<string>;

    beforeEach(async () => {
      faults.makeOperationThrow('queue.produce', ...ALL_NODES);
      outcome = sendThrowingCommand();
      await faults.waitUntilStopped('s0', ...ALL_NODES);
    });

    it("stops the entry's Raft group and reports the entry, while the other Raft groups keep serving", async () => {
      const { stopped, commit } = faults.status('n2', 's0') ?? {};
      expect(stopped).to.include({ cause: 'entry', index: commit, operation: 'queue.produce', error: 'a bug' });
      await resultOf(queue('s1').enqueue('elsewhere'));
      await resultOf(faults.client.lock('deploy').acquire());
      const error = await expectFailure(faults.cluster, queue().size({ timeout_ms: 2000 }));
      expect(error.message).to.contain(`s0 is stopped at entry ${commit} (queue.produce)`);
    });

    it('names the stopped replica and `health` in the error of a command', async () => {
      await faults.cluster.advance(3000);
      for (const timeout_ms of [1300, 2000, 5000]) {
        const error = await expectFailure(faults.cluster, queue().enqueue('later', { timeout_ms }));
        expect(error.message).to.match(/s0 is stopped at entry .* run `concord health`/);
      }
    });

    it('recovers when an operator skips the entry: the command has no effect and later commands of its session run', async () => {
      const later = queue().enqueue('later', { timeout_ms: 60_000 });
      await faults.skipFailedEntry('s0', 'n2');
      expect(await resultOf(outcome)).to.equal('INTERNAL');
      await resultOf(later);
      expect(await waitForConvergence(faults.cluster)).to.equal(true);
      expect(await drainQueue(faults.cluster, queue())).to.deep.equal(['in the checkpoint', 'in the log', 'later']);
    });

    it('keeps the entry skipped after a power cut, even if it no longer throws', async () => {
      await faults.skipFailedEntry('s0', 'n1');
      await faults.waitUntilStopped('s0');
      faults.fixBug();
      for (const id of ALL_NODES) faults.cluster.cutPower(id);
      faults.cluster.start(...ALL_NODES);
      expect(await drainQueue(faults.cluster, queue())).to.deep.equal(['in the checkpoint', 'in the log']);
    });

    it('elects a new leader among the stopped replicas if the leader is killed', async () => {
      faults.cluster.kill('n1');
      await faults.cluster.until(() => !['', 'n1'].includes(leaderOf(faults.cluster)), STEP_TIMEOUT_MS);
    });

    it('requires force to skip the entry while a replica is down, and that replica skips it after restarting', async () => {
      faults.cluster.kill('n3');
      const error = await expectFailure(faults.cluster, faults.skipFailedEntry('s0', 'n1'));
      expect(error.message).to.contain('n3 may have applied it');
      await faults.skipFailedEntry('s0', 'n1', true);
      await faults.waitUntilStopped('s0');
      faults.fixBug();
      faults.cluster.start('n3');
      await faults.cluster.advance(3000);
      expect(await faults.compareReplicas('s0')).to.deep.include({ nodes: [], compared: ALL_NODES });
    });

    it('rejects a request to skip the entry if a majority of replicas is down, even with force', async () => {
      faults.cluster.kill('n2');
      faults.cluster.kill('n3');
      expect((await expectFailure(faults.cluster, faults.skipFailedEntry('s0', 'n1', true))).message).to.contain(
        'a majority',
      );
    });

    it('records the skipped entry on a member that joins later', async () => {
      await faults.skipFailedEntry('s0', 'n1');
      faults.fixBug();
      faults.cluster.join('n4');
      await faults.cluster.until(() => faults.cluster.machine('n4').identity()?.skipped?.length === 1, STEP_TIMEOUT_MS);
    });
  });

  for (const ids of [['n2'], ['n1'], ['n1', 'n2']])
    it(`rebuilds ${ids.join(' and ')} from a replica that applied the entry without throwing`, async () => {
      const { cluster } = faults;
      faults.makeOperationThrow('queue.produce', ...ids);
      const outcome = sendThrowingCommand();
      await faults.waitUntilStopped('s0', ...ids);
      const { first = 0 } = faults.status(ids[0] ?? '', 's0') ?? {};
      await faults.waitUntilStopped('s0');
      expect(await resultOf(outcome)).to.equal('done');
      expect(await waitForConvergence(cluster)).to.equal(true);
      expect(faults.status(ids[0] ?? '', 's0')).to.include({ first, repairing: false });
      expect(await drainQueue(cluster, queue())).to.deep.equal(['in the checkpoint', 'in the log', 'poison']);
    });

  it('rejects a request to skip the entry if any replica has applied it', async () => {
    faults.makeOperationThrow('queue.produce', 'n2');
    // The rebuild of n2's replica waits for the copy of the old state, so the replica stays stopped.
    faults.cluster.disk('n2').faults.slow({ operation: 'open', path: 'replaced', ms: 5000 });
    void sendThrowingCommand();
    await faults.waitUntilStopped('s0', 'n2');
    expect((await expectFailure(faults.cluster, faults.skipFailedEntry('s0', 'n2', true))).message).to.contain(
      'has applied it',
    );
  });

  it('keeps the shards serving known sessions, and expires no session, while the coordination group is stopped', async () => {
    await resultOf(queue('s1').enqueue('before'));
    const { id } = faults.client.session;
    faults.makeOperationThrow('sem.set', ...ALL_NODES);
    const outcome = faults.client.command('sem.set', ['pool', 3], { timeout_ms: 60_000 }).catch(({ code }) => code);
    await faults.waitUntilStopped('c', ...ALL_NODES);
    await resultOf(queue('s1').enqueue('meanwhile'));
    await faults.cluster.advance(30_000);
    await faults.skipFailedEntry('c', 'n3');
    await resultOf(outcome);
    await faults.waitUntilStopped('c');
    await resultOf(faults.client.lock('deploy').acquire());
    expect(faults.cluster.node('n1').groups.sessions.isOpen(id)).to.equal(true);
    expect(await waitForConvergence(faults.cluster, 'c')).to.equal(true);
  });
});

describe('repeated exceptions on one node under load', () => {
  it('loses and duplicates no message while the log is compacted', async () => {
    const faults = await SoftwareFaults.start(SMALL_BUDGETS);
    const { cluster, client } = faults;
    const group = client.groupOf('default');
    const load = new EnqueueLoad(cluster, client);
    for (const id of ['n3', 'n1', 'n1']) {
      await load.waitForAcks(100);
      faults.makeOperationThrow('queue.enqueue', id);
      await faults.waitUntilStopped(group, id);
      await load.waitForAcks(100);
      faults.fixBug();
      await faults.waitUntilStopped(group);
    }
    await load.stop();
    expect(await faults.compareReplicas(group)).to.deep.include({ nodes: [], compared: ALL_NODES });
    expect(load.failures).to.deep.equal([]);
    expect(await drainQueue(cluster, client.queue())).to.have.members(load.acknowledged);
  });
});

describe('an exception while a checkpoint is encoded', () => {
  it('stops only the replica that threw, which is then rebuilt', async () => {
    const faults = await SoftwareFaults.start();
    const { cluster, client } = faults;
    const queue = client.queue(faults.queueIn('s0'));
    await cluster.result(queue.enqueue('kept'));
    // Put a value that cannot be encoded into the state of n3, so that its next checkpoint throws.
    cluster.replica('n3', 's0')?.machine.rules.advance({
      index: 1,
      term: 1,
      time: 0,
      version: { valueOf: () => NEWEST_ENTRY_VERSION } as never,
    });
    await faults.compareReplicas('s0');
    await cluster.until(() => cluster.node('n3').metrics.rows('replica_rebuilds_total')[0]?.[2] === 1, STEP_TIMEOUT_MS);
    expect(await waitForConvergence(cluster)).to.equal(true);
    expect(await drainQueue(cluster, queue)).to.deep.equal(['kept']);
  });
});

describe('an exception in a status request', () => {
  it('fails only that request, with INTERNAL', async () => {
    const { cluster, client } = await SoftwareFaults.start();
    cluster.node('n1').groups.files.recentFiles = () => {
      throw new Error('a bug');
    };
    expect((await expectFailure(cluster, client.admin('status', {}, { node: 'n1' }))).code).to.equal('INTERNAL');
    await cluster.result(client.queue().enqueue(1));
  });
});

describe('an exception in a read', () => {
  it('fails only that request, with INTERNAL', async () => {
    const faults = await SoftwareFaults.start();
    faults.makeOperationThrow('queue.size', ...ALL_NODES);
    const error = await expectFailure(faults.cluster, faults.client.queue().size());
    expect(error).to.include({ code: 'INTERNAL', definite: true });
    expect(error.message).to.contain('queue.size failed');
    await faults.cluster.result(faults.client.queue().enqueue(1));
    expect(faults.stoppedNodes(faults.client.groupOf('default'))).to.deep.equal([]);
  });
});

describe('a row with a valid checksum that does not decode', () => {
  let faults: SoftwareFaults;
  const makeRowUndecodable = (ids: readonly string[]) =>
    faults.restartWithAlteredRow(ids, 's0', 'queues.ids', () => encode('not a number'));

  beforeEach(async () => {
    faults = await SoftwareFaults.start();
    for (const group of ['s0', 's1'])
      await faults.cluster.result(faults.client.queue(faults.queueIn(group)).enqueue(group));
    await faults.compareReplicas('s0');
  });

  it("stops only the row's Raft group and discards no data if every replica has the undecodable row", async () => {
    await makeRowUndecodable(ALL_NODES);
    for (const id of ALL_NODES) {
      expect(faults.status(id, 's0')?.stopped).to.include({ cause: 'rows' });
      expect(faults.cluster.machine(id).stores.directories()).to.deep.equal([`/${id}/base`]);
      expect(faults.cluster.machine(id).identity()?.repairing).to.deep.equal([]);
    }
    expect(await drainQueue(faults.cluster, faults.client.queue(faults.queueIn('s1')))).to.deep.equal(['s1']);
  });

  it('rebuilds the affected replicas from the one intact replica if two of three have the undecodable row', async () => {
    await makeRowUndecodable(['n1', 'n2']);
    await faults.waitUntilStopped('s0');
    expect(await waitForConvergence(faults.cluster)).to.equal(true);
    expect(await drainQueue(faults.cluster, faults.client.queue(faults.queueIn('s0')))).to.deep.equal(['s0']);
  });
});

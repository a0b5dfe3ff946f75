/**
 * Tests that reads are linearizable: they include every write acknowledged earlier, whichever node serves them and
 * whichever leads.
 */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { decodeMessage } from '../../../../protocol/wire/message-codec.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import {
  EnqueueLoad,
  leaderOf,
  makeLeader,
  STEP_TIMEOUT_MS,
  startCluster,
  waitForLeader,
} from '../scenario-helpers.js';

describe('linearizable reads', () => {
  let cluster: SimulatedCluster;
  let writer: Cluster;
  let reader: Cluster;

  beforeEach(async () => {
    cluster = await startCluster();
    writer = await cluster.result(cluster.client('writer'));
    reader = await cluster.result(cluster.client('reader'));
    await cluster.result(reader.queue().size());
  });

  /** Runs one read loop per node and checks every response, until `stop` is called. */
  class ReadLoops {
    responseCount = 0;
    readonly failures: ConcordError[] = [];
    isStopped = false;
    readonly #load: EnqueueLoad;
    #activeLoops = 0;

    constructor(load: EnqueueLoad, nodes: readonly string[]) {
      this.#load = load;
      for (const node of nodes) void this.#read(node);
    }

    async stop(): Promise<void> {
      this.isStopped = true;
      await cluster.until(() => this.#activeLoops === 0, STEP_TIMEOUT_MS);
    }

    async #read(node: string): Promise<void> {
      this.#activeLoops++;
      while (!this.isStopped) {
        const acknowledged = this.#load.acknowledged.length;
        try {
          const size = await reader.queue().size(node === '' ? {} : { node, timeout_ms: 5000 });
          expect(size, `at ${node || 'any node'}: at least what was acknowledged`).to.be.at.least(acknowledged);
          expect(size, `at ${node || 'any node'}: at most what was sent`).to.be.at.most(this.#load.sent);
          this.responseCount++;
        } catch (error) {
          if (!(error instanceof ConcordError)) throw error;
          this.failures.push(error);
        }
        await new Promise<void>((resolve) => {
          cluster.time.schedule(3, resolve, cluster.testProcess);
        });
      }
      this.#activeLoops--;
    }
  }

  it('includes all previously acknowledged writes, at followers and at the leader', async () => {
    const load = new EnqueueLoad(cluster, writer);
    const readers = new ReadLoops(load, cluster.ids);
    await load.waitForAcks(200);
    await readers.stop();
    await load.stop();
    expect(readers.failures).to.deep.equal([]);
    expect(readers.responseCount).to.be.above(100);
  });

  it('gives each ReadIndex request of a follower a new ID, so that a late response confirms no later read', async () => {
    const contexts: number[] = [];
    const { tap } = cluster.network;
    cluster.network.tap = (from, to, body) => {
      tap?.(from, to, body);
      const message = decodeMessage(body);
      if (message.kind === 'read_index' && from === 'n2') contexts.push(message.context);
    };
    for (let i = 0; i < 20; i++) await cluster.result(reader.queue().size({ node: 'n2' }));
    expect(contexts).to.have.length.of.at.least(20);
    expect(new Set(contexts).size).to.equal(contexts.length);
  });

  it('stays consistent and available during leadership transfers', async () => {
    const load = new EnqueueLoad(cluster, writer);
    const readers = new ReadLoops(load, cluster.ids);
    for (const id of ['n2', 'n3', 'n1', 'n3', 'n2']) {
      await load.waitForAcks(40);
      await makeLeader(cluster, id, 's0');
    }
    await load.waitForAcks(40);
    await readers.stop();
    await load.stop();
    expect(readers.failures).to.deep.equal([]);
    expect(load.failures).to.deep.equal([]);
    expect(readers.responseCount).to.be.above(100);
  });

  it('stays consistent and available while leaders are killed', async () => {
    const load = new EnqueueLoad(cluster, writer);
    const readers = new ReadLoops(load, ['']);
    for (let round = 0; round < 3; round++) {
      await load.waitForAcks(20);
      const leader = await waitForLeader(cluster);
      cluster.kill(leader);
      await waitForLeader(cluster, 's0', leader);
      await load.waitForAcks(20);
      cluster.start(leader);
    }
    await readers.stop();
    await load.stop();
    expect(readers.failures).to.deep.equal([]);
    expect(readers.responseCount).to.be.above(20);
  });

  it('blocks a read at a partitioned leader that has been replaced, until the partition heals', async () => {
    const load = new EnqueueLoad(cluster, writer);
    await load.waitForAcks(20);
    cluster.isolate('n1');
    const raft = cluster.replica('n1', 's0')?.raft;
    const before = load.acknowledged.length;
    let response: unknown;
    const read = reader.queue().size({ node: 'n1', timeout_ms: 20_000 });
    void read.then((size) => {
      response = size;
    });
    await waitForLeader(cluster, 's0', 'n1');
    await load.waitForAcks(20);
    expect(load.acknowledged.length).to.be.above(before);
    expect(response).to.equal(undefined);
    await cluster.until(() => raft?.isLeader === false, STEP_TIMEOUT_MS);
    cluster.heal();
    expect(await cluster.result(read)).to.be.at.least(before + 20);
    await load.stop();
  });

  it('blocks a read at a new leader until that leader has committed an entry of its own term', async () => {
    await makeLeader(cluster, 'n2', 'c');
    // Enqueue until the leader has acknowledged an entry that neither follower knows to be committed.
    const hasUncommittedEntries = (id: string) => {
      const raft = cluster.replica(id, 's0')?.raft;
      return raft !== undefined && raft.commit < raft.log.last;
    };
    let acknowledged = 0;
    for (; acknowledged === 0 || !(hasUncommittedEntries('n2') && hasUncommittedEntries('n3')); acknowledged++) {
      expect(acknowledged).to.be.below(50);
      await cluster.result(writer.queue().enqueue('acknowledged'));
    }
    cluster.kill('n1');
    await cluster.until(() => cluster.leaders('s0').length === 1, STEP_TIMEOUT_MS);
    const [leader = ''] = cluster.leaders('s0');
    for (const id of ['n2', 'n3']) cluster.disk(id).faults.slow({ operation: 'sync', ms: 300 });
    let response: number | undefined;
    const read = reader.queue().size({ node: leader });
    void read.then((size) => {
      response = size;
    });
    await cluster.advance(250);
    const replica = cluster.replica(leader, 's0');
    expect([replica?.raft.isLeader, replica?.raft.isEstablishedLeader, response]).to.deep.equal([
      true,
      false,
      undefined,
    ]);
    expect(await cluster.result(read)).to.equal(acknowledged);
    expect(leaderOf(cluster)).to.equal(leader);
  });
});

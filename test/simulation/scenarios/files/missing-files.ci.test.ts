/** Tests what simulated nodes report while they lack files: their status, their metrics and their readiness. */
import { expect } from 'chai';
import { hashToString } from '../../../../node/services/files/rows.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { FILE_SERVICE } from '../../../../protocol/schema/services/files.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import type { SimulationOptions } from '../../cluster/nodes.js';
import { membersOf, STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';
import { pseudoRandomBytes, sha256 } from './file-client.js';

/** More versions than one report can list as missing. */
const MANY = FILE_SERVICE.limits.missing_max.value + 200;

describe('a node that lacks files', () => {
  let cluster: SimulatedCluster;
  let app: Cluster;

  async function start(options: SimulationOptions = {}): Promise<void> {
    cluster = await startCluster({ probesQuorum: true, ...options });
    app = await cluster.result(cluster.client('app'));
  }

  async function putFiles(prefix: string, count: number, bytes = 20, copies: 'all' | 'quorum' = 'quorum') {
    const put = (i: number) => app.files.put(`${prefix}${i}`, Buffer.alloc(bytes, `${prefix}${i} `), { copies });
    for (let from = 0; from < count; from += 100)
      await cluster.result(Promise.all(Array.from({ length: Math.min(100, count - from) }, (_, i) => put(from + i))));
  }

  function restartWithoutFiles(...ids: string[]): void {
    for (const id of ids) cluster.kill(id);
    for (const id of ids) cluster.disk(id).erase(`/${id}/files`);
    cluster.start(...ids);
  }

  const copiesAt = (id: string) => cluster.machine(id).node?.state().file_copies;
  /** Returns the number of files per set of holders, such as `n1 n2: 3`. */
  const censusAt = (id: string) => copiesAt(id)?.census?.groups.map(({ on, files }) => `${on.join(' ')}: ${files}`);
  const metricAt = (id: string, name: string) => cluster.node(id).metrics.rows(name)[0]?.[2];
  const reasonsOf = (id: string) => [cluster.node(id).notReadyReason(), cluster.node(id).notInQuorumReason()];
  const isReady = (id: string) => cluster.machine(id).node !== null && reasonsOf(id).every((reason) => reason === null);
  const waitForCensus = (id: string, ...expected: string[]) =>
    cluster.until(() => censusAt(id)?.join() === expected.join(), 3 * STEP_TIMEOUT_MS);

  it('counts all of them while it fetches, and is ready only once it has them', async () => {
    await start({ nodeIds: ['n1'] });
    await putFiles('a', 40, 200_000);
    cluster.network.throttle('n1', 'n2', 500);
    cluster.join('n2');
    await cluster.until(() => copiesAt('n2')?.lacking != null && copiesAt('n2')?.confirmed === true, STEP_TIMEOUT_MS);
    expect(copiesAt('n2')?.lacking).to.deep.equal({ files: 40, versions: 40, bytes: 8e6, obstacle: null });
    expect([metricAt('n2', 'file_versions_missing'), metricAt('n2', 'file_missing_bytes')]).to.deep.equal([40, 8e6]);
    expect(metricAt('n1', 'file_copies_to_spare')).to.equal(0);
    await cluster.until(() => reasonsOf('n2').some((reason) => reason === null), 60_000);
    expect(cluster.node('n2').files.store.chunkCount).to.equal(40);
    await waitForCensus('n1', 'n1 n2: 40');
    expect([copiesAt('n2')?.lacking, metricAt('n1', 'file_copies_to_spare')]).to.deep.equal([null, 1]);
  });

  it('reports progress within one large file', async () => {
    await start({ nodeIds: ['n1'] });
    await cluster.result(app.files.put('large', pseudoRandomBytes(4e6)));
    cluster.network.throttle('n1', 'n2', 1000);
    cluster.join('n2');
    const seen = new Set<number | undefined>();
    cluster.onNodeActivity = (node, id) => void (id === 'n2' && seen.add(node.files.copies.lacking?.bytes));
    await waitForCensus('n1', 'n1 n2: 1');
    expect(seen.size).to.be.above(6);
  });

  it('confirms its copies only when its own census no longer lists those that it has lost', async () => {
    await start();
    await putFiles('a', 3, 20, 'all');
    const id = cluster.ids.find((other) => !cluster.replica(other, 'c')?.raft.isLeader) ?? '';
    const others = cluster.ids.filter((other) => other !== id).join(' ');
    restartWithoutFiles(id);
    cluster
      .disk(id)
      .faults.fail({ operation: 'write', path: `/${id}/files`, code: 'ENOSPC', times: Number.POSITIVE_INFINITY });
    await cluster.until(() => copiesAt(id)?.confirmed === true, STEP_TIMEOUT_MS);
    expect(censusAt(id)).to.deep.equal([`${others}: 3`]);
  });

  it('is ready if its disk has no room for them', async () => {
    await start();
    cluster.kill('n3');
    await putFiles('a', 5, 200_000);
    cluster
      .disk('n3')
      .faults.fail({ operation: 'write', path: '/n3/files', code: 'ENOSPC', times: Number.POSITIVE_INFINITY });
    cluster.start('n3');
    await cluster.until(() => isReady('n3'), STEP_TIMEOUT_MS);
    for (let i = 0; i < 60; i++) {
      await cluster.advance(500);
      expect(reasonsOf('n3')).to.deep.equal([null, null]);
    }
    expect(copiesAt('n3')?.lacking).to.deep.equal({ files: 5, versions: 5, bytes: 1e6, obstacle: 'space' });
  });

  it('is ready while the only holder is down, and fetches them when that returns', async () => {
    await start();
    await putFiles('a', 3, 20, 'all');
    cluster.kill('n1');
    restartWithoutFiles('n2', 'n3');
    await waitForCensus('n2', 'n1: 3');
    await cluster.until(() => isReady('n2') && isReady('n3'), STEP_TIMEOUT_MS);
    expect(copiesAt('n2')?.lacking).to.include({ files: 3, obstacle: 'source' });
    expect(metricAt('n2', 'files_lost')).to.equal(0);
    cluster.start('n1');
    await waitForCensus('n2', 'n1 n2 n3: 3');
  });

  it('becomes ready despite further uploads if the holders cannot read one, and keeps retrying it', async () => {
    await start();
    cluster.kill('n3');
    const data = pseudoRandomBytes(1000);
    await cluster.result(app.files.put('x', data));
    for (const id of ['n1', 'n2']) {
      const path = `/${id}/files/${cluster.node(id).files.store.locate(hashToString(sha256(data)))?.file}`;
      cluster.disk(id).faults.fail({ operation: 'read', path, code: 'EIO', times: Number.POSITIVE_INFINITY });
    }
    cluster.start('n3');
    await cluster.advance(3000);
    expect(isReady('n3')).to.equal(false);
    for (let i = 0; i < 4; i++) {
      cluster.disk('n3').faults.fail({ operation: 'write', path: '/n3/files', code: 'EIO' });
      await putFiles(`a${i}`, 1);
      await cluster.advance(9000);
    }
    expect([isReady('n3'), copiesAt('n3')?.lacking?.obstacle]).to.deep.equal([true, 'source']);
    for (const id of ['n1', 'n2']) cluster.disk(id).faults.heal();
    await waitForCensus('n1', 'n1 n2 n3: 5');
  });

  it('reports a pack that it could not read at its start', async () => {
    await start({ nodeIds: ['n1'] });
    await putFiles('a', 1);
    cluster.kill('n1');
    cluster.disk('n1').faults.fail({ operation: 'read', path: '/n1/files/', code: 'EIO' });
    cluster.start('n1');
    await waitForCensus('n1', ': 1');
    expect(copiesAt('n1')?.unreadable).to.equal(true);
    cluster.kill('n1');
    cluster.start('n1');
    await waitForCensus('n1', 'n1: 1');
  });

  it('stays ready and almost idle if files are lost, until an upload or a removal ends the loss', async () => {
    await start();
    await putFiles('a', 3, 20, 'all');
    restartWithoutFiles('n1', 'n2', 'n3');
    await waitForCensus('n1', ': 3');
    await cluster.until(() => cluster.ids.every(isReady), STEP_TIMEOUT_MS);
    await cluster.advance(STEP_TIMEOUT_MS);
    const { coordination } = cluster.node('n1').groups;
    const applied = coordination.applied;
    await cluster.advance(30_000);
    expect(coordination.applied - applied, 'log entries').to.equal(0);
    expect([metricAt('n1', 'files_lost'), copiesAt('n1')?.lacking]).to.deep.equal([3, null]);
    await cluster.result(app.files.put('a0', Buffer.from('new')));
    await cluster.result(app.files.remove('a1'));
    await cluster.until(() => metricAt('n1', 'files_lost') === 1, STEP_TIMEOUT_MS);
  });

  it('reports a loss of more versions than a report can list, and still fetches later files', async () => {
    await start();
    await putFiles('a', MANY, 20, 'all');
    restartWithoutFiles('n1', 'n2', 'n3');
    await waitForCensus('n1', `: ${MANY}`);
    cluster.kill('n3');
    await putFiles('b', 10);
    cluster.start('n3');
    await waitForCensus('n1', `: ${MANY}`, 'n1 n2 n3: 10');
    await cluster.until(() => cluster.ids.every((id) => copiesAt(id)?.confirmed === true), STEP_TIMEOUT_MS);
  }).timeout(120_000);

  describe('while their only holder is leaving and goes down', () => {
    beforeEach(async () => {
      await start({ nodeIds: ['n1'] });
      await putFiles('a', 3);
      for (const id of ['n2', 'n3']) {
        cluster.join(id);
        const fault = {
          operation: 'open',
          path: `/${id}/files/`,
          code: 'EIO',
          times: Number.POSITIVE_INFINITY,
        } as const;
        cluster.disk(id).faults.fail(fault);
      }
      await cluster.until(() => cluster.groupMembers('s0').length === 3, STEP_TIMEOUT_MS);
      await cluster.result(app.command('member.leave', ['n1', true]));
      await cluster.until(() => cluster.groupMembers('s0').join() === 'n2,n3', STEP_TIMEOUT_MS);
      await cluster.advance(STEP_TIMEOUT_MS);
      cluster.kill('n1');
      for (const id of ['n2', 'n3']) cluster.disk(id).faults.heal();
      await cluster.advance(30_000);
      expect(membersOf(cluster)).to.equal('n1,n2,n3');
    });

    it('gets them when the holder returns, which only then leaves', async () => {
      cluster.start('n1');
      await waitForCensus('n2', 'n2 n3: 3');
    });

    it('reports them as lost once the removal is forced', async () => {
      await cluster.result(app.command('member.leave', ['n1']));
      await waitForCensus('n2', ': 3');
    });
  });

  for (const finder of ['a read', 'verify'])
    it(`reports a file as lost once ${finder} finds its only copy corrupt`, async () => {
      await start({ nodeIds: ['n1'] });
      const data = pseudoRandomBytes(10_000);
      await cluster.result(app.files.put('x', data));
      await putFiles('a', 2);
      const { file = '', offset = 0 } = cluster.node('n1').files.store.locate(hashToString(sha256(data))) ?? {};
      cluster.disk('n1').flipBit(`/n1/files/${file}`, 8 * offset);
      const read = () => app.files.get('x', { timeout_ms: 1000 }).toArray();
      await cluster.result<unknown>(finder === 'verify' ? app.admin('verify', {}) : read().catch(() => {}));
      await waitForCensus('n1', ': 1', 'n1: 2');
      expect(reasonsOf('n1')).to.deep.equal([null, null]);
    });
});

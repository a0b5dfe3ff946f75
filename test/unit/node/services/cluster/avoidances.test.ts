/** Tests the drains and slow verdicts on the cluster map. */
import { expect } from 'chai';
import { RELAPSE_WINDOW_MS } from '../../../../../node/services/cluster/avoidances.js';
import { ClusterMapFixture } from '../../../../support/services/cluster-map-fixture.js';

describe('avoided members on the cluster map', () => {
  let fixture: ClusterMapFixture;
  const drain = (id: string, drained: boolean) => fixture.client.run('member.drain', [id, drained]);
  const setSlow = (id: string, slow: boolean) => fixture.client.run('member.slow', [id, slow, 200, 300, 2]);
  beforeEach(() => {
    fixture = new ClusterMapFixture().bootstrap();
  });

  it('keeps the drain and the slow verdict of a member independent', () => {
    drain('n1', true);
    setSlow('n1', true);
    drain('n1', false);
    const slow = { median_ms: 200, tail_ms: 300, others_ms: 2 };
    expect(fixture.map.avoidanceOf('n1')).to.deep.equal({ drained: false, slow });
    setSlow('n1', false);
    expect(fixture.map.avoidanceOf('n1')).to.equal(undefined);
  });

  it('changes the version of the map only with the state', () => {
    drain('n1', true);
    const { index } = fixture;
    drain('n1', true);
    setSlow('n1', false);
    expect(fixture.map.changedIndex).to.equal(index);
  });

  it('counts relapses until the member has stayed fast for a long time', () => {
    for (const slow of [true, true, false, true, false, true, false]) setSlow('n1', slow);
    expect(fixture.map.relapsesOf('n1')).to.equal(2);
    fixture.group.wait(RELAPSE_WINDOW_MS);
    setSlow('n1', true);
    expect(fixture.map.relapsesOf('n1')).to.equal(0);
  });

  it('ignores a verdict of an earlier term, whether it sets or clears, and applies one without a term', () => {
    const judge = (slow: boolean, term: number) => fixture.client.run('member.slow', ['n1', slow, 200, 300, 2, term]);
    const isSlow = () => fixture.map.avoidanceOf('n1') !== undefined;
    fixture.group.replica.term = 3;
    const { changedIndex } = fixture.map;
    judge(true, 2);
    expect([isSlow(), fixture.map.changedIndex]).to.deep.equal([false, changedIndex]);
    judge(true, 3);
    expect(isSlow()).to.equal(true);
    judge(false, 2);
    expect(isSlow()).to.equal(true);
    setSlow('n1', false);
    expect(isSlow()).to.equal(false);
  });

  it('forgets a removed member, and rejects commands about it', () => {
    fixture.join('n4');
    drain('n4', true);
    fixture.leave('n4');
    fixture.completeRemoval('n4');
    expect([drain('n4', true).status, setSlow('n4', true).status]).to.deep.equal(['UNKNOWN_NODE', 'UNKNOWN_NODE']);
    expect(fixture.map.avoidanceOf('n4')).to.equal(undefined);
  });
});

/** Tests shard placement in the cluster map: a proposed change applies only if it is based on the current epoch. */
import { expect } from 'chai';
import { encodeShardsSettledEntry } from '../../../../../node/engine/log-entries.js';
import { ClusterMapFixture } from '../../../../support/services/cluster-map-fixture.js';

describe('shard placement', () => {
  let fixture: ClusterMapFixture;

  beforeEach(() => {
    fixture = new ClusterMapFixture().bootstrap(4);
    fixture.join('n4');
  });

  it('places every shard on all initial members at bootstrap', () => {
    expect([...fixture.map.placements()].map(({ group }) => group)).to.deep.equal(['s0', 's1', 's2', 's3']);
    for (const group of ['s0', 's3']) expect(fixture.describePlacement(group)).to.equal('n1 n2 n3, epoch 1, settled');
  });

  it("moves a shard, and marks the move as complete (settled) once the shard's Raft configuration matches", () => {
    fixture.placeShards(['s1', 1, ['n4', 'n2', 'n1'], 'n4']);
    expect(fixture.describePlacement('s1')).to.equal('n1 n2 n4, led by n4, epoch 2');
    expect(fixture.describePlacement('s0'), 'another shard').to.equal('n1 n2 n3, epoch 1, settled');
    expect(fixture.settlePlacement('s1', 2).describePlacement('s1')).to.equal('n1 n2 n4, led by n4, epoch 2, settled');
  });

  it("does not start a new move if only a shard's preferred leader changes", () => {
    expect(fixture.placeShards(['s1', 1, ['n3', 'n2', 'n1'], 'n2']).describePlacement('s1')).to.equal(
      'n1 n2 n3, led by n2, epoch 2, settled',
    );
    fixture.placeShards(['s1', 2, ['n1', 'n2'], 'n2']);
    expect(
      fixture.placeShards(['s1', 3, ['n1', 'n2'], '']).describePlacement('s1'),
      'a leader change does not settle the shard either',
    ).to.equal('n1 n2, epoch 4');
  });

  it('ignores a change that is based on a placement version (epoch) other than the current one', () => {
    fixture.placeShards(['s1', 1, ['n1', 'n2', 'n4'], '']);
    fixture.placeShards(['s1', 1, ['n1'], ''], ['s1', 3, ['n1'], ''], ['s2', 1, ['n1'], '']);
    expect(
      [fixture.describePlacement('s1'), fixture.describePlacement('s2')],
      'the other changes in the entry still apply',
    ).to.deep.equal(['n1 n2 n4, epoch 2', 'n1, epoch 2']);
    expect(
      fixture.settlePlacement('s1', 1).describePlacement('s1'),
      'a stale epoch does not settle the shard',
    ).to.equal('n1 n2 n4, epoch 2');
  });

  it('ignores a change that equals the current placement', () => {
    const { changedIndex } = fixture.map;
    fixture.placeShards(['s1', 1, ['n1', 'n2', 'n3'], '']).settlePlacement('s1', 1);
    expect(fixture.describePlacement('s1')).to.equal('n1 n2 n3, epoch 1, settled');
    expect(fixture.map.changedIndex).to.equal(changedIndex);
  });

  it('ignores a change that includes a leaving, removed or unknown node', () => {
    fixture.join('n5');
    fixture.leave('n5');
    for (const id of ['n5', 'n9']) fixture.placeShards(['s1', 1, ['n1', 'n2', id], '']);
    fixture.completeRemoval('n5');
    fixture.placeShards(['s1', 1, ['n1', 'n2', 'n5'], '']);
    expect(fixture.describePlacement('s1')).to.equal('n1 n2 n3, epoch 1, settled');
  });

  it('lets a replica stay on a leaving node, but never adds a replica to one', () => {
    fixture.leave('n3');
    expect(fixture.placeShards(['s1', 1, ['n1', 'n3', 'n4'], 'n3']).describePlacement('s1')).to.equal(
      'n1 n3 n4, led by n3, epoch 2',
    );
    expect(fixture.placeShards(['s1', 2, ['n1', 'n4'], '']).describePlacement('s1')).to.equal('n1 n4, epoch 3');
    expect(fixture.placeShards(['s1', 3, ['n1', 'n3'], '']).describePlacement('s1')).to.equal('n1 n4, epoch 3');
  });

  it('requires at least one replica and a leader among the replicas, and drops duplicate replicas', () => {
    fixture.placeShards(
      ['s1', 1, [], ''],
      ['s2', 1, ['n1', 'n2'], 'n3'],
      ['s3', 1, ['n1', 'n1'], 'n1'],
      ['s4', 1, ['n1'], ''],
    );
    expect(['s1', 's2', 's3', 's4'].map((group) => fixture.describePlacement(group))).to.deep.equal([
      'n1 n2 n3, epoch 1, settled',
      'n1 n2 n3, epoch 1, settled',
      'n1, led by n1, epoch 2',
      undefined,
    ]);
  });

  it('returns all placements from the shard.map read', () => {
    fixture.placeShards(['s1', 1, ['n1', 'n4'], 'n4']);
    expect(fixture.group.replica.query('shard.map', [])).to.deep.equal([
      ['s0', ['n1', 'n2', 'n3'], '', 1, true],
      ['s1', ['n1', 'n4'], 'n4', 2, false],
      ['s2', ['n1', 'n2', 'n3'], '', 1, true],
      ['s3', ['n1', 'n2', 'n3'], '', 1, true],
    ]);
  });

  it('marks the moves of several shards as complete in one log entry', () => {
    fixture.placeShards(['s0', 1, ['n1'], ''], ['s1', 1, ['n1'], '']);
    fixture.applyEntry(
      encodeShardsSettledEntry([
        ['s0', 2],
        ['s9', 1],
        ['s1', 2],
      ]),
    );
    expect([fixture.describePlacement('s0'), fixture.describePlacement('s1')]).to.deep.equal([
      'n1, epoch 2, settled',
      'n1, epoch 2, settled',
    ]);
  });
});

/** Tests how nodes join and leave the cluster map, and that a node ID stays bound to its incarnation permanently. */
import { expect } from 'chai';
import { encodeRemovalEntry } from '../../../../../node/engine/log-entries.js';
import { encode } from '../../../../../protocol/encoding/codec.js';
import { LIMITS } from '../../../../../protocol/limits.js';
import { OPERATIONS } from '../../../../../protocol/schema/operations.js';
import { ClusterMapFixture, INITIAL_MEMBERS, testMember } from '../../../../support/services/cluster-map-fixture.js';

describe('cluster membership', () => {
  let fixture: ClusterMapFixture;

  beforeEach(() => {
    fixture = new ClusterMapFixture().bootstrap(4);
  });

  /** Removes the nodes from the cluster: marks them as leaving, then as removed. */
  const removeNodes = (...ids: string[]): void => {
    for (const id of ids) fixture.leave(id);
    fixture.completeRemoval(...ids);
  };

  it('returns the cluster ID, shard count and member list to a joining node', () => {
    expect(fixture.join('n4').status).to.deep.equal([
      'test#1',
      4,
      INITIAL_MEMBERS,
      ['n1', 'n2', 'n3', 'n4'].map(testMember),
      fixture.index,
    ]);
    expect(fixture.map.member('n4')).to.deep.equal({
      id: 'n4',
      address: '127.0.0.1:7104',
      incarnation: 'data-of-n4',
      state: 'member',
      since: fixture.index,
    });
    expect([...fixture.map.members()].map(({ id }) => id)).to.deep.equal(['n1', 'n2', 'n3', 'n4']);
  });

  it('treats a repeated join or leave as idempotent', () => {
    const joined = fixture.join('n4').status as unknown[];
    const { changedIndex } = fixture.map;
    expect(fixture.join('n4').status).to.deep.equal([...joined.slice(0, -1), fixture.index]);
    expect(fixture.map.changedIndex).to.equal(changedIndex);
    expect([fixture.leave('n4').status, fixture.leave('n4').status]).to.deep.equal(['leaving', 'leaving']);
    expect(fixture.map.changedIndex).to.equal(changedIndex + 2);
    fixture.completeRemoval('n4');
    expect(fixture.leave('n4').status).to.equal('removed');
  });

  it('rejects a join before the cluster is bootstrapped', () => {
    fixture = new ClusterMapFixture();
    expect(fixture.join('n1').status).to.equal('NOT_FOUNDED');
    expect(fixture.leave('n1').status).to.equal('UNKNOWN_NODE');
    expect(fixture.memberStates()).to.deep.equal([]);
    expect(fixture.bootstrap().memberStates(), 'the rejected join does not prevent the bootstrap').to.have.length(3);
  });

  it('updates the address of a member that joins again from another address', () => {
    const before = fixture.map.member('n2');
    fixture.join('n2', '[::1]:9000');
    expect(fixture.map.member('n2')).to.deep.equal({ ...before, address: '[::1]:9000' });
    expect(fixture.map.changedIndex).to.equal(fixture.index);
  });

  it('rejects a join with a known node ID but another incarnation, even if that member is leaving or removed', () => {
    for (const change of [
      () => {},
      () => fixture.leave('n3'),
      () => fixture.placeShards(...movesOffN3()).completeRemoval('n3'),
    ]) {
      change();
      const response = fixture.join('n3', '127.0.0.1:7103', 'new data');
      expect(response.status).to.equal('NAME_TAKEN');
      expect(response.message).to.match(/choose another ID/);
    }
    expect(fixture.memberStates()).to.include('n3 removed');
  });

  it('lists a leaving node as a member, and keeps only the ID and incarnation of a removed node', () => {
    fixture.join('n4');
    fixture.leave('n4');
    expect(fixture.memberStates()).to.include('n4 leaving');
    expect([...fixture.map.members()].map(({ id }) => id)).to.include('n4');
    fixture.completeRemoval('n4');
    expect(fixture.memberStates()).to.include('n4 removed');
    expect([...fixture.map.members()].map(({ id }) => id)).to.deep.equal(INITIAL_MEMBERS);
    expect(fixture.map.member('n4')).to.deep.include({ address: '', incarnation: 'data-of-n4' });
  });

  it('lets a leaving or removed node rejoin with its old incarnation', () => {
    fixture.leave('n3');
    fixture.join('n3');
    expect(fixture.map.member('n3')).to.deep.include({ state: 'member', since: fixture.index });
    fixture.join('n4');
    removeNodes('n4');
    fixture.join('n4');
    expect(fixture.map.member('n4')).to.deep.include({
      state: 'member',
      address: '127.0.0.1:7104',
      since: fixture.index,
    });
  });

  it('does not remove a leaving node while a shard is still placed on it', () => {
    fixture.leave('n3');
    expect(fixture.completeRemoval('n3').memberStates()).to.include('n3 leaving');
    fixture.placeShards(...movesOffN3().slice(1));
    expect(fixture.completeRemoval('n3').memberStates(), 'one shard is still on n3').to.include('n3 leaving');
    fixture.placeShards(...movesOffN3());
    expect(fixture.completeRemoval('n3').memberStates()).to.include('n3 removed');
  });

  it('ignores a removal that was proposed before the node rejoined', () => {
    fixture.join('n4');
    const staleRemoval = encodeRemovalEntry([['n4', fixture.map.member('n4')?.since ?? 0]]);
    expect(fixture.applyEntry(staleRemoval).memberStates(), 'it never left').to.include('n4 member');
    fixture.leave('n4');
    fixture.join('n4');
    expect(fixture.applyEntry(staleRemoval).memberStates(), 'it stays').to.include('n4 member');
    fixture.leave('n4');
    expect(
      fixture.applyEntry(staleRemoval).memberStates(),
      'the node may have received a shard since it rejoined',
    ).to.include('n4 leaving');
    expect(fixture.completeRemoval('n4', 'n9').memberStates()).to.include('n4 removed');
  });

  it('rejects a leave by the last remaining member', () => {
    expect([fixture.leave('n1').status, fixture.leave('n3').status, fixture.leave('n2').status]).to.deep.equal([
      'leaving',
      'leaving',
      'LAST_MEMBER',
    ]);
    fixture.join('n1');
    expect(fixture.leave('n2').status).to.equal('leaving');
  });

  it('rejects a leave by an unknown node', () => {
    expect(fixture.leave('n9').status).to.equal('UNKNOWN_NODE');
  });

  it('rejects a join at the member limit, counting leaving nodes as members', () => {
    fixture = new ClusterMapFixture({ members: { members_max: 4, nodeIds_max: 100 } }).bootstrap();
    fixture.join('n4');
    expect(fixture.join('n5').status).to.equal('MEMBER_LIMIT');
    fixture.leave('n4');
    expect(fixture.join('n5').status, 'a leaving node still counts').to.equal('MEMBER_LIMIT');
    expect(fixture.join('n4').status, 'it stays').to.have.length(5);
    removeNodes('n4');
    expect(fixture.join('n5').status).to.have.length(5);
    expect(fixture.join('n4').status, 'another node has taken the slot').to.equal('MEMBER_LIMIT');
  });

  it('rejects new node IDs once the lifetime limit on IDs is reached, but lets known IDs rejoin', () => {
    fixture = new ClusterMapFixture({ members: { members_max: 64, nodeIds_max: 4 } }).bootstrap();
    fixture.join('n4');
    removeNodes('n4');
    expect(fixture.join('n5').status).to.equal('MEMBER_LIMIT');
    expect(fixture.join('n4').status).to.have.length(5);
    removeNodes('n4');
    expect(fixture.memberStates()).to.deep.equal(['n1 member', 'n2 member', 'n3 member', 'n4 removed']);
  });

  it('rejects a join with a malformed or unprintable node ID, address or incarnation', () => {
    for (const id of ['', '4n', 'n 4', 'n4\u001b[2J', 'é4'])
      expect(fixture.join(id, 'a:1', 'x').status, id).to.equal('INVALID');
    for (const address of ['', '7104', 'localhost', 'a:99999', 'a\u202e:1'])
      expect(fixture.join('n4', address).status, address).to.equal('INVALID');
    for (const incarnation of ['', 'a\nb']) expect(fixture.join('n4', 'a:1', incarnation).status).to.equal('INVALID');
    expect(fixture.memberStates()).to.have.length(3);
  });

  it('fits the member list into one frame with the maximum number of node IDs', () => {
    const longestAddress = `${'界'.repeat(LIMITS.address_length_max - 3)}:17`;
    const idOf = (i: number) => `n${i}`.padEnd(LIMITS.id_length_max, 'x');
    const join = (i: number) => fixture.join(idOf(i), longestAddress, 'f'.repeat(LIMITS.incarnation_length_max)).status;
    const remainingCount = LIMITS.members_max - INITIAL_MEMBERS.length;
    const joinCount = LIMITS.member_names_max - INITIAL_MEMBERS.length;
    for (let i = 0; i < joinCount; i++) {
      join(i);
      if (i < joinCount - remainingCount) removeNodes(idOf(i));
    }
    removeNodes(idOf(joinCount - 1));
    expect(join(joinCount)).to.equal('MEMBER_LIMIT');
    expect(join(joinCount - 1)).to.have.length(5);
    expect(fixture.memberStates()).to.have.length(LIMITS.member_names_max);
    const list = fixture.group.replica.machine.read(OPERATIONS['member.list'].number, encode([]));
    expect(list.form === 'result' ? list.bytes.length : 0).to.be.within(500_000, LIMITS.frame_bytes_max - 100);
  });

  /** Returns placement changes that move every shard that is still on n3 to n1 and n2. */
  function movesOffN3() {
    const shardsOnN3 = [...fixture.map.placements()].filter(({ replicas }) => replicas.includes('n3'));
    return shardsOnN3.map(({ group, epoch }) => [group, epoch, ['n1', 'n2'], ''] as const);
  }
});

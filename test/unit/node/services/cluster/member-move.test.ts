/** Tests `member.move`, which changes the address of a cluster member. */
import { expect } from 'chai';
import { ClusterMapFixture, testMember } from '../../../../support/services/cluster-map-fixture.js';

describe("change of a member's address (`member.move`)", () => {
  const move = (fixture: ClusterMapFixture, id: string, incarnation = testMember(id)[2]) =>
    fixture.group.openSession().run('member.move', [id, 'moved:1', incarnation]).status;

  it('changes the address of a leaving member without cancelling its removal', () => {
    const fixture = new ClusterMapFixture().bootstrap();
    fixture.leave('n3');
    expect(move(fixture, 'n3')).to.equal(true);
    expect(fixture.map.member('n3')).to.include({ address: 'moved:1', state: 'leaving' });
  });

  it('does not admit an unknown node', () => {
    const fixture = new ClusterMapFixture().bootstrap();
    expect(move(fixture, 'n4')).to.equal(false);
    expect(fixture.map.member('n4')).to.equal(undefined);
  });

  it('rejects another incarnation of a member', () => {
    expect(move(new ClusterMapFixture().bootstrap(), 'n3', 'other')).to.equal('NAME_TAKEN');
  });
});

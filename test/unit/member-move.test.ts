import { expect } from 'chai';
import { MapGroup, newcomer } from './map-words.js';

describe('member.move', () => {
  const move = (c: MapGroup, id: string, incarnation = newcomer(id)[2]) =>
    c.client.run('member.move', [id, 'moved:1', incarnation]).now;

  it('changes the address of a leaving member without cancelling its removal', () => {
    const c = new MapGroup().found();
    c.leave('n3');
    expect(move(c, 'n3')).to.equal(true);
    expect(c.map.member('n3')).to.include({ address: 'moved:1', state: 'leaving' });
  });

  it('does not admit an unknown node', () => {
    const c = new MapGroup().found();
    expect(move(c, 'n4')).to.equal(false);
    expect(c.map.member('n4')).to.equal(undefined);
  });

  it('rejects another incarnation of a member', () => {
    expect(move(new MapGroup().found(), 'n3', 'other')).to.equal('NAME_TAKEN');
  });
});

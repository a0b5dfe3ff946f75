/** Tests which members block new features because they may run an older release. */
import { expect } from 'chai';
import { findOutdatedMember } from '../../../../node/network/entry-versions.js';
import { OLDEST_PEER_ENTRY_VERSION } from '../../../../protocol/wire/version-floor.js';

const OLD = OLDEST_PEER_ENTRY_VERSION;
const NEW = OLD + 1;

describe('detection of members that run an older release', () => {
  const outdated = (announced: Record<string, number>, bootIds: Record<string, string>, ...voters: string[]) =>
    findOutdatedMember(
      ['n2', 'n3'],
      { announced: new Map(Object.entries(announced)), bootIds, relayed: new Map() },
      NEW,
      (id) => voters.includes(id),
    );

  it('reports an outdated member even if it is not a voter, because any Raft group can move to that member', () => {
    expect(outdated({ n2: NEW, n3: OLD }, {}, 'n2')).to.equal('n3');
    expect(outdated({ n2: NEW, n3: NEW }, {}, 'n2', 'n3')).to.equal('');
  });

  it('reports a member of unknown version only if it is a voter in the Raft group', () => {
    expect(outdated({ n2: NEW }, {}, 'n2', 'n3')).to.equal('n3');
    expect(outdated({ n2: NEW }, {}, 'n2')).to.equal('');
  });

  it('does not report a member of unknown version if its persisted boot ID comes from a recent release', () => {
    expect(outdated({ n2: NEW }, { n3: `7-00cc-${NEW}` }, 'n2', 'n3')).to.equal('');
    expect(outdated({ n2: NEW, n3: OLD }, { n3: `7-00cc-${NEW}` }), 'unless the member was downgraded').to.equal('n3');
  });

  it('reports a member whose recorded boot ID comes from a release older than the required version', () => {
    const outdated = (bootId: string) =>
      findOutdatedMember(
        ['n3'],
        { announced: new Map(), bootIds: { n3: bootId }, relayed: new Map() },
        NEW,
        () => true,
      );
    expect([outdated('7-000000cc'), outdated(`8-000000cc-${OLD}`), outdated(`9-000000cc-${NEW}`)]).to.deep.equal([
      'n3',
      'n3',
      '',
    ]);
  });

  it('accepts the version that other nodes report for a member, unless the member itself reported an older one', () => {
    const relayed = new Map([['n3', NEW]]);
    const outdated = (announced: [string, number][]) =>
      findOutdatedMember(['n3'], { announced: new Map(announced), bootIds: {}, relayed }, NEW, () => true);
    expect([outdated([]), outdated([['n3', OLD]])]).to.deep.equal(['', 'n3']);
  });

  it('counts an absent member as supporting the version floor, even with an older or no boot ID', () => {
    const sources = { announced: new Map(), bootIds: { n2: '7-000000cc', n3: '8-000000cc-8' }, relayed: new Map() };
    expect(findOutdatedMember(['n2', 'n3', 'n4'], sources, OLD, () => true)).to.equal('');
  });
});

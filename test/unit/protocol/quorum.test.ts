/** Tests the decision whether a Raft group lacks a quorum. */
import { expect } from 'chai';
import { findQuorumLoss, type GroupView } from '../../../protocol/schema/quorum.js';

const VIEW: GroupView = { group: 's0', leader: '', last: 5, voters: ['a', 'b', 'c'], outgoing: [] };

/** Each letter of a value is a contact of that node. */
function findLoss(contacts: Record<string, string>, views = [VIEW]) {
  const reportByNode = new Map(Object.entries(contacts).map(([id, ids]) => [id, { contacts: [...ids], views }]));
  return findQuorumLoss(views, {
    reportByNode,
    isReachable: (id) => Object.values(contacts).join().includes(id),
    isDown: () => true,
  });
}

describe('findQuorumLoss', () => {
  it('does not count a learner', () => {
    expect(findLoss({ a: 'ad', d: 'ad' })).to.deep.include({ available: ['a'], unreachable: ['b', 'c'] });
  });

  it('does not count a link that only one of its ends can use', () => {
    expect(findLoss({ a: 'ab', b: 'b' })).to.deep.include({ separated: ['b'], unreachable: ['c'] });
  });

  it('assumes that running voters without a report are in contact', () => {
    expect(findLoss({ d: 'abd' })).to.equal(undefined);
  });

  it('needs a majority of the outgoing voters during joint consensus', () => {
    expect(findLoss({ a: 'ab' }, [{ ...VIEW, outgoing: ['a', 'd', 'e'] }])?.unreachable).to.deep.equal(['d', 'e']);
  });

  it('takes the voters from the longest log', () => {
    expect(findLoss({ a: 'ad' }, [VIEW, { ...VIEW, last: 9, voters: ['a', 'b', 'd'] }])).to.equal(undefined);
  });
});

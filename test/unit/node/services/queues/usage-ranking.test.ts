import { expect } from 'chai';
import { UsageRanking } from '../../../../../node/services/queues/core/usage-ranking.js';

describe('a usage ranking of a paged table', () => {
  it('forgets a removed queue without looking it up, whether or not the queue was ranked', () => {
    const lookups: string[] = [];
    const ranking = new UsageRanking((queue) => lookups.push(queue), { isPaged: true });
    for (const queue of ['kept', 'ranked']) ranking.invalidate(queue);
    expect(ranking.largest()).to.equal('ranked');

    ranking.invalidate('changed');
    for (const queue of ['ranked', 'changed']) ranking.remove(queue);
    expect([[...ranking.queues()], ranking.total(), lookups]).to.deep.equal([['kept'], 1, ['kept', 'ranked']]);
  });
});

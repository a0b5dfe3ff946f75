/** Tests which subscriptions a change affects. */
import { expect } from 'chai';
import { TopicIndex } from '../../../../node/requests/topic-index.js';
import type { Topic } from '../../../../protocol/schema/services/service.js';

const TOPICS: Readonly<Record<string, Topic>> = {
  queue: { name: 'jobs' },
  first: { name: 'jobs', item: 1 },
  second: { name: 'jobs', item: 2 },
  other: { name: 'job' },
  prefix: { name: 'job', isPrefix: true },
  everything: { name: '', isPrefix: true },
};

describe('the index of subscription topics', () => {
  let index: TopicIndex<string>;

  beforeEach(() => {
    index = new TopicIndex();
    for (const [subscriber, topic] of Object.entries(TOPICS)) index.add(topic, subscriber);
  });

  function affectedBy(name: string, item?: number): string[] {
    const affected = new Set<ReadonlySet<string>>();
    index.collect(name, item, affected);
    return [...affected].flatMap((subscribers) => [...subscribers]);
  }

  it('finds the subscribers of a changed item, of its name and of its prefixes, but not of other items', () => {
    expect(affectedBy('jobs', 1)).to.have.members(['queue', 'first', 'prefix', 'everything']);
  });

  it('finds the subscribers of all items if a change names no item', () => {
    expect(affectedBy('jobs')).to.have.members(['queue', 'first', 'second', 'prefix', 'everything']);
  });

  it('does not match a prefix that is longer than the changed name', () => {
    expect(affectedBy('jo')).to.deep.equal(['everything']);
  });

  it('keeps the other subscribers of a topic when one is deleted', () => {
    index.add({ name: 'jobs', item: 1 }, 'remaining');
    for (const [subscriber, topic] of Object.entries(TOPICS)) index.delete(topic, subscriber);
    expect([affectedBy('jobs'), affectedBy('job')]).to.deep.equal([['remaining'], []]);
  });
});

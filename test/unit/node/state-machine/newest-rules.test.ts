import { expect } from 'chai';
import { NEWEST_ENTRY_VERSION } from '../../../../node/raft/entry-batch.js';
import { createQueueShard } from '../../../support/services/queue-shard-fixture.js';

describe('a service test', () => {
  it('fails if its fixture starts below the newest rules', () => {
    const version = NEWEST_ENTRY_VERSION - 1;
    expect(() => createQueueShard({}, version)).to.throw(`under rules ${version}:`);
  });
});

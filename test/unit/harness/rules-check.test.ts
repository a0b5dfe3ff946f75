import { expect } from 'chai';
import { RULES_V9 } from '../../../node/engine/rules.js';
import { createCoordinationMachine } from '../../../node/state-machine/create-machines.js';
import { openSessionEntry } from '../../support/services/entry-arbitraries.js';
import { createQueueShard } from '../../support/services/queue-shard-fixture.js';
import { requireNewestRules } from '../../support/services/rules-check.js';
import { positionAt } from '../../support/services/test-replica.js';

describe('the check that a service test uses the newest rules', () => {
  function runTest(title: string, body: () => unknown): void {
    const end = requireNewestRules(title);
    try {
      body();
    } finally {
      end();
    }
  }
  const openSessionAt = (position: ReturnType<typeof positionAt>) => () =>
    createCoordinationMachine().machine.applyEntry(openSessionEntry('cli', 10_000), position);

  it('fails a fixture whose entries have no version', () => {
    expect(() => runTest('opens', openSessionAt({ index: 1, term: 1, time: 0 }))).to.throw('under rules 3:');
  });

  it('fails a fixture that applies a command before a timestamp entry', () => {
    expect(() => runTest('opens', openSessionAt(positionAt(1)))).to.throw('no timestamp entry');
  });

  it('accepts older rules if the title names them', () => {
    for (const title of ['adds under rules 9', 'adds in release 0.9.0'])
      expect(() => runTest(title, () => createQueueShard({}, RULES_V9).produce('a'))).to.not.throw();
  });
});

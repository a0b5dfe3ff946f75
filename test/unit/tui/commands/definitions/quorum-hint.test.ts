/** Tests the commands that the CLI suggests after a lost quorum. */
import { expect } from 'chai';
import type { QuorumLoss } from '../../../../../protocol/schema/quorum.js';
import { describeRemedy } from '../../../../../tui/commands/definitions/cluster/quorum-hint.js';

const LOSS: QuorumLoss = {
  group: 's0',
  voters: ['n1', 'n2', 'n3'],
  needed: 2,
  available: ['n3'],
  unreachable: ['n1', 'n2'],
  separated: [],
  certain: true,
};
const NODES = [
  { id: 'n1', state: 'killed' },
  { id: 'n2', state: 'paused' },
  { id: 'n4', state: 'stopped' },
] as const;

describe('the remedy for a lost quorum', () => {
  it('offers each local voter if one is enough', () => {
    expect(String(describeRemedy(LOSS, NODES))).to.equal('Run `start n1` or `resume n2`.');
  });

  it('names as many commands as the majority needs', () => {
    expect(String(describeRemedy({ ...LOSS, available: [] }, NODES))).to.equal('Run `start n1` and `resume n2`.');
  });

  it('is `heal` if local voters are separated', () => {
    expect(String(describeRemedy({ ...LOSS, unreachable: [], separated: ['n1', 'n2'] }, []))).to.contain('`heal`');
  });

  it('has no `start` for a remote cluster', () => {
    expect(String(describeRemedy(LOSS, undefined)))
      .to.contain('on n1 and n2')
      .and.not.contain('`start');
  });
});

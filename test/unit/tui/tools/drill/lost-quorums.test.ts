/** Tests that a drill names the quorums that its faults take away. */
import { expect } from 'chai';
import { parseBatch } from '../../../../../tui/tools/batch/read.js';
import { FakeDrillCluster } from '../../../../support/tui/fake-drill-cluster.js';

describe('a lost quorum in a drill', () => {
  for (const fault of ['kill', 'pause'])
    it(`is reported only for the \`${fault}\` that causes it`, async () => {
      const steps = ['n1', 'n2', 'n3'].map((id) => `${fault} ${id}`);
      const drill = parseBatch(JSON.stringify({ version: 1, steps }), 'd.yaml', { set: new Map() });
      const { faults } = await new FakeDrillCluster().runTimeline(drill);
      expect(faults.map(({ lost_quorums }) => lost_quorums.map(({ group }) => group))).to.deep.equal([[], ['s0'], []]);
      expect(faults[1]?.evidence).to.contain('s0 has no quorum: it needs a majority, 2 of its 3 voters, but n1 and n2');
    });
});

/** Random sequences have only one term, so this test changes the leader between slow verdicts. */
import { expect } from 'chai';
import { encodeBootstrapEntry } from '../../../node/engine/log-entries.js';
import { RULES_V9 } from '../../../node/engine/rules.js';
import { NEWEST_ENTRY_VERSION } from '../../../node/raft/entry-batch.js';
import { ClusterMap } from '../../../node/services/cluster/cluster-map.js';
import { OPERATIONS } from '../../../protocol/schema/operations.js';
import { declarationOf } from '../clients.js';
import { RandomChoices } from '../random-choices.js';
import { ReplicaPair } from '../replica-pair.js';
import { DifferentialWorkload } from '../workload.js';

const ROUNDS = 120;
const UPGRADE_ROUND = 20;

describe('a replica that is rebuilt while leaders give slow verdicts', () => {
  it('ignores the same late verdicts as a replica that only replays the log, across the switch from rules 9', () => {
    const random = new RandomChoices(1);
    const pair = new ReplicaPair('c', {});
    const workload = new DifferentialWorkload(random, pair, {
      operations: [declarationOf('member.slow'), declarationOf('member.drain')],
      ...{ names: ['a'], sessionCount: 2, boundaryChance: 0.1, unusualChance: 0.05, fenceChance: 0 },
      ...{ contentionChance: 0, sessionEndChance: 0, clockStepChance: 0.5, restartChance: 0.2, clockSteps_ms: [1, 50] },
    });
    const isSlow = () => Boolean(pair.machine.service(ClusterMap)?.avoidanceOf('n1')?.slow);
    pair.rulesVersion = RULES_V9;
    workload.clients.propose(encodeBootstrapEntry('cluster', 1, 3, [['n1', 'host:1', 'a']]), () => 'bootstrap');
    const kinds = new Set<string>();
    for (let round = 0; round < ROUNDS; round++) {
      if (round === UPGRADE_ROUND) pair.rulesVersion = NEWEST_ENTRY_VERSION;
      const term = round >= UPGRADE_ROUND && random.chance(0.8) ? pair.term : 0;
      if (random.chance(0.4)) pair.term++;
      const kind = term === 0 ? 'without a term' : term === pair.term ? 'current' : 'late';
      const slow = !isSlow();
      const fields = { id: 'n1', slow, median_ms: 200, tail_ms: 300, others_ms: 2, term };
      const argument = OPERATIONS['member.slow'].argument.toTuple(fields);
      const request = { declared: declarationOf('member.slow'), session: workload.pickSession(), name: '', argument };
      workload.clients.send(request, true);
      expect(isSlow() === slow, `round ${round}: ${kind}`).to.equal(kind !== 'late');
      kinds.add(kind);
      workload.step();
      pair.compare();
    }
    expect(kinds.size).to.equal(3);
  });
});

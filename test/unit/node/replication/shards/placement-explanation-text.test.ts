/** Tests the sentence that explains how a name maps to a shard and its nodes. */
import { expect } from 'chai';
import { describePlacement, type NodeVerdict } from '../../../../../node/replication/shards/explain.js';

/**
 * Parses the hash ring's decision for each node: in `n1 n2/full n3/room`, n1 is chosen and the other nodes are skipped.
 */
function parseDecisions(text: string): NodeVerdict[] {
  return text.split(' ').map((token) => {
    const [node = '', verdict = 'chosen'] = token.split('/');
    return { node, load: 1, verdict: verdict as NodeVerdict['verdict'] };
  });
}

function explanationText(name: string, replicas: string, leader: string, hashedPart = name): string {
  const explanation = {
    hashedPart,
    hash: 5,
    group: 's7',
    replicaVerdicts: parseDecisions(replicas),
    leaderVerdicts: parseDecisions(leader),
  };
  return describePlacement(name, explanation);
}

describe("text that explains a queue's placement", () => {
  it('names only the hash and the hash ring if no node was skipped', () => {
    expect(explanationText('jobs', 'n3 n1 n2', 'n3')).to.equal(
      'its hash selects shard s7, which the hash ring places on n3 n1 n2',
    );
    expect(explanationText('jobs{a}', 'n3', 'n3', 'a')).to.equal(
      'the hash of a selects shard s7, which the hash ring places on n3',
    );
  });

  it('names each skipped node and the reason', () => {
    expect(explanationText('jobs', 'n3 n1/full n4 n5/room n2', 'n3/full n4')).to.equal(
      'its hash selects shard s7, which the hash ring places on n3 n4 n2, skipping n1 (enough replicas already), skipping n5 (to avoid moving a replica); ' +
        'n4 is the preferred leader, because n3 leads enough shards',
    );
  });
});

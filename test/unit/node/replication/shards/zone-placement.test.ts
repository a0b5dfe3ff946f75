/**
 * Tests shard placement, the coordination group's voters and the file quorum with zones and different replication
 * factors.
 */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { assignReplicas, zoneLimitOf } from '../../../../../node/replication/shards/assignment.js';
import { explainPlacement } from '../../../../../node/replication/shards/explain.js';
import { planPlacements } from '../../../../../node/replication/shards/plan.js';
import { chooseVoters } from '../../../../../node/replication/shards/voters.js';
import {
  domainFailureTolerance,
  domainSizes,
  failureDomainOf,
  fileMajoritySize,
  fileQuorumOf,
  isFileQuorum,
  NO_ZONES,
  spreadReplicas,
  type ZoneLookup,
} from '../../../../../protocol/schema/primitives/replication.js';
import {
  anyLayout,
  bootstrapLayout,
  NINE_NODES,
  nodeLoads,
  planLayout,
  replicaMoves,
} from '../../../../support/node/placement-helpers.js';

const PROPERTY_OPTIONS = { numRuns: Number(process.env['ZONE_RUNS'] ?? 40) };

/** Parses a zone layout: `aab-` puts n1 and n2 in zone a and n3 in zone b, and gives n4 no zone. */
function parseZoneLayout(zones: string): { nodes: string[]; zoneOf: ZoneLookup } {
  return {
    nodes: NINE_NODES.slice(0, zones.length),
    zoneOf: (id) => zones.charAt(NINE_NODES.indexOf(id)).replace('-', ''),
  };
}

const anyZoneLayout = (maxLength = 9) =>
  fc.array(fc.constantFrom(...'aaabbcd-'), { minLength: 1, maxLength }).map((zones) => zones.join(''));
const anyReplicationFactor = fc.integer({ min: 1, max: 9 });

function subsetsOfSize<T>(items: readonly T[], count: number): T[][] {
  if (count === 0) return [[]];
  return items.flatMap((item, i) => subsetsOfSize(items.slice(i + 1), count - 1).map((rest) => [item, ...rest]));
}

describe('shard placement with zones', () => {
  it('spreads every shard as evenly as the zones allow, and keeps the plan stable while it is carried out', async () => {
    await fc.assert(
      fc.property(anyZoneLayout(), anyReplicationFactor, anyLayout(6), fc.nat(6), (zones, replicas, state, done) => {
        const { nodes, zoneOf } = parseZoneLayout(zones);
        const planned = planPlacements(state, nodes, replicas, [], zoneOf);
        for (const shard of planned) {
          expect(domainSizes(shard.replicas, zoneOf)).to.deep.equal(
            spreadReplicas(domainSizes(nodes, zoneOf), replicas),
          );
          expect(shard.replicas).to.include(shard.leader);
        }
        const partlyApplied = [...planned.slice(0, done), ...state.slice(done)];
        expect(planPlacements(partlyApplied, nodes, replicas, [], zoneOf)).to.deep.equal(planned);
      }),
      PROPERTY_OPTIONS,
    );
  });

  it('adds no replica on a node that is down while enough nodes are up, and converges', async () => {
    await fc.assert(
      fc.property(
        anyZoneLayout(),
        anyReplicationFactor,
        anyLayout(6),
        fc.subarray(NINE_NODES),
        (zones, replicas, state, down) => {
          const { nodes, zoneOf } = parseZoneLayout(zones);
          const planned = planPlacements(state, nodes, replicas, down, zoneOf);
          if (nodes.filter((id) => !down.includes(id)).length >= replicas)
            expect(replicaMoves(state, planned).filter(({ node }) => down.includes(node))).to.deep.equal([]);
          const replanned = planPlacements(planned, nodes, replicas, down, zoneOf);
          expect(planPlacements(replanned, nodes, replicas, down, zoneOf)).to.deep.equal(replanned);
        },
      ),
      PROPERTY_OPTIONS,
    );
  });

  it('finds the cheapest assignment of replicas that respects the limit of replicas per zone', async () => {
    const costs = fc.array(fc.array(fc.integer({ min: -5, max: 5 }), { minLength: 6, maxLength: 6 }), {
      minLength: 1,
      maxLength: 3,
    });
    await fc.assert(
      fc.property(anyZoneLayout(6), fc.integer({ min: 1, max: 4 }), costs, (zones, factor, table) => {
        const { nodes, zoneOf } = parseZoneLayout(zones);
        const replicas = Math.min(factor, nodes.length);
        const costOf = (shard: number, node: string) => table[shard]?.[NINE_NODES.indexOf(node)] ?? 0;
        const total = (assignment: readonly (readonly string[])[]) =>
          assignment.reduce((sum, chosen, i) => {
            const load = (node: string) => assignment.slice(0, i).filter((other) => other.includes(node)).length;
            return chosen.reduce((subtotal, node) => subtotal + costOf(i, node) + 3 * load(node), sum);
          }, 0);
        const even = spreadReplicas(domainSizes(nodes, zoneOf), replicas).join();
        const allowed = subsetsOfSize(nodes, replicas).filter((chosen) => domainSizes(chosen, zoneOf).join() === even);
        const assignments = table.reduce<string[][][]>(
          (all) => all.flatMap((assignment) => allowed.map((choice) => [...assignment, choice])),
          [[]],
        );
        const found = assignReplicas(
          table.map((_, i) =>
            nodes.map((node) => ({ node, cost: costOf(i, node), domain: failureDomainOf(node, zoneOf) })),
          ),
          replicas,
          (load) => 3 * load,
          table.map(() => zoneLimitOf(nodes, zoneOf, replicas)),
        );
        for (const chosen of found) expect(domainSizes(chosen, zoneOf).join()).to.equal(even);
        expect(total(found)).to.equal(Math.min(...assignments.map(total)));
      }),
      PROPERTY_OPTIONS,
    );
  });

  it('moves nothing if all nodes share a zone, or if no two nodes do', () => {
    const before = planLayout(bootstrapLayout(32, NINE_NODES.slice(0, 5)), NINE_NODES.slice(0, 5));
    for (const { nodes, zoneOf } of ['aaaaa', 'abcde', 'ab---'].map(parseZoneLayout))
      expect(planPlacements(before, nodes, 3, [], zoneOf)).to.deep.equal(before);
  });

  it('balances replicas within each zone, and leaders across all nodes', () => {
    const { nodes, zoneOf } = parseZoneLayout('aaaabbc');
    const { held, led } = nodeLoads(planPlacements(bootstrapLayout(32, nodes), nodes, 3, [], zoneOf), nodes);
    expect(held).to.deep.equal([8, 8, 8, 8, 16, 16, 32]);
    expect(Math.max(...led) - Math.min(...led)).to.equal(1);
  });

  it('gives the zone as the reason if the hash ring skipped a node because of it', () => {
    const { nodes, zoneOf } = parseZoneLayout('aaabc');
    const planned = planPlacements(bootstrapLayout(8, nodes), nodes, 3, [], zoneOf);
    const verdicts = (zoning: ZoneLookup) =>
      [...'abcdefgh'].flatMap((name) =>
        explainPlacement(name, planned, nodes, zoning).replicaVerdicts.map(({ verdict }) => verdict),
      );
    expect(verdicts(zoneOf)).to.include('zone');
    expect(verdicts(NO_ZONES)).not.to.include('zone');
  });

  it('keeps the replicas in a zone that is temporarily down', () => {
    const { nodes, zoneOf } = parseZoneLayout('aabbcc');
    const before = planPlacements(bootstrapLayout(32, nodes), nodes, 3, [], zoneOf);
    expect(replicaMoves(before, planPlacements(before, nodes, 3, ['n5', 'n6'], zoneOf))).to.deep.equal([]);
  });

  it('drops replicas on nodes that are down first when the replication factor is lowered', () => {
    for (const { nodes, zoneOf } of ['-----', 'aaabc'].map(parseZoneLayout))
      for (const { replicas } of planPlacements(bootstrapLayout(32, nodes), nodes, 3, ['n4', 'n5'], zoneOf))
        expect(replicas).to.deep.equal(['n1', 'n2', 'n3']);
  });
});

describe("choice of the coordination group's voters with zones", () => {
  const candidates = (nodes: readonly string[], down: readonly string[] = []) =>
    nodes.map((id, since) => ({ id, since, isUp: !down.includes(id), isLost: false }));

  it('tolerates as many node and zone failures as the shards do, and is stable when repeated', async () => {
    await fc.assert(
      fc.property(anyZoneLayout(), anyReplicationFactor, fc.subarray(NINE_NODES), (zones, replicas, currentVoters) => {
        const { nodes, zoneOf } = parseZoneLayout(zones);
        const voters = chooseVoters(candidates(nodes), currentVoters, replicas, zoneOf);
        for (const zoning of [zoneOf, NO_ZONES])
          expect(domainFailureTolerance(domainSizes(voters, zoning))).to.be.at.least(
            domainFailureTolerance(spreadReplicas(domainSizes(nodes, zoning), replicas)),
          );
        expect(chooseVoters(candidates(nodes), voters, replicas, zoneOf)).to.deep.equal(voters);
      }),
      PROPERTY_OPTIONS,
    );
  });

  it('picks three voters instead of five if five would put a majority into one zone', () => {
    const { nodes, zoneOf } = parseZoneLayout('aaabc');
    expect(chooseVoters(candidates(nodes), nodes, 3, zoneOf)).to.deep.equal(['n1', 'n4', 'n5']);
  });

  it('never shrinks the voters to a set whose majority is down, and never adds a node that is down', () => {
    const { nodes, zoneOf } = parseZoneLayout('aaabc');
    for (const currentVoters of [nodes, ['n1', 'n2', 'n3']])
      expect(chooseVoters(candidates(nodes, ['n4', 'n5']), currentVoters, 3, zoneOf)).to.deep.equal(['n1', 'n2', 'n3']);
  });
});

describe('file write quorum', () => {
  it('is a majority of the members if there are no zones', () => {
    for (let members = 1; members <= 9; members++)
      for (let replicas = 1; replicas <= 9; replicas++) {
        const quorum = fileQuorumOf(NINE_NODES.slice(0, members), NO_ZONES, replicas);
        const isMet = (count: number) => isFileQuorum(NINE_NODES.slice(0, count), NO_ZONES, quorum);
        expect([isMet(fileMajoritySize(members) - 1), isMet(fileMajoritySize(members))]).to.deep.equal([false, true]);
      }
  });

  it('stays reachable and keeps a copy after every failure that the shards survive', async () => {
    await fc.assert(
      fc.property(anyZoneLayout(), anyReplicationFactor, (zones, replicas) => {
        const { nodes, zoneOf } = parseZoneLayout(zones);
        const quorum = fileQuorumOf(nodes, zoneOf, replicas);
        for (const zoning of [zoneOf, NO_ZONES]) {
          const survived = domainFailureTolerance(spreadReplicas(domainSizes(nodes, zoning), replicas));
          for (const lost of subsetsOfSize([...new Set(nodes.map((id) => failureDomainOf(id, zoning)))], survived)) {
            const isLost = (id: string) => lost.includes(failureDomainOf(id, zoning));
            expect(
              isFileQuorum(
                nodes.filter((id) => !isLost(id)),
                zoneOf,
                quorum,
              ),
            ).to.equal(true);
            expect(isFileQuorum(nodes.filter(isLost), zoneOf, quorum)).to.equal(false);
          }
        }
      }),
      PROPERTY_OPTIONS,
    );
  });
});

/** Tests the replication factor and zones: in the settings, the cluster map, the cache and the CLI's reports. */
import { expect } from 'chai';
import { BackupReplication } from '../../../../node/cache/backup-replication.js';
import { readConfig } from '../../../../node/process/config/config.js';
import { ZoneReporter } from '../../../../node/replication/placement/zone-reporter.js';
import { TimerHeap } from '../../../../protocol/platform/timer-heap.js';
import { computeTolerance } from '../../../../protocol/schema/failure-tolerance.js';
import { formatToleranceLines } from '../../../../tui/commands/definitions/cluster/tolerance-text.js';
import { parseCommand } from '../../../../tui/commands/parser/index.js';
import type { ClusterStatus } from '../../../../tui/health/cluster-status.js';
import { summarizeHealth } from '../../../../tui/screen/state/health-summary.js';
import { parseConfig } from '../../../../tui/supervisor/config.js';
import { SimulatedTime } from '../../../simulation/environment/time.js';
import { STUB_HOST, STUB_PEERS } from '../../../support/cache/backup-replication-stubs.js';
import { ClusterMapFixture } from '../../../support/services/cluster-map-fixture.js';
import {
  createCommandContext,
  FakeCluster,
  nodeState,
  runForErrorCode,
  runForResult,
  runLine,
  statusWithNodesDown,
} from '../../../support/tui/command-fakes.js';
import { addressOf, groupState, leaderState, statusEvent } from '../../../support/tui/fake-cluster.js';
import { HeadlessScreen } from '../../../support/tui/headless-screen.js';

const FIVE_NODES = ['n1', 'n2', 'n3', 'n4', 'n5'];

describe('the settings `replicas` and `zone`', () => {
  const configWith = (...flags: string[]) =>
    readConfig(['--id', 'n1', '--listen', '127.0.0.1:1', '--data', 'd', '--peers', 'n1=127.0.0.1:1', ...flags], '1');

  it('accepts `replicas`, but not its former name `copies`', () => {
    expect(configWith('--replicas', '5')).to.include({ replicas: 5 });
    expect(() => configWith('--copies', '5')).to.throw('copies');
  });

  it('rejects a zone name that the cluster map would reject', () => {
    expect(configWith('--zone', 'eu-west-1a').zone).to.equal('eu-west-1a');
    expect(() => configWith('--zone', 'rack 1')).to.throw('zone: must be');
  });

  it('reads replicas and zones from the configuration file of a local cluster', () => {
    const text = 'version: 1\ncluster: a\ndata: d\nnodes: { n1: "127.0.0.1:1" }\nreplicas: 5\nzones: { n1: a }';
    const { settings, zones } = parseConfig(text, '/c.yaml');
    expect([settings.replicas, zones]).to.deep.equal([5, { n1: 'a' }]);
  });
});

describe('the zone of a member on the cluster map', () => {
  it('can be set only for a member, and is deleted when the member is removed', () => {
    const c = new ClusterMapFixture().bootstrap(1).placeShards(['s0', 1, ['n1', 'n2'], '']);
    const client = c.group.openSession();
    const set = (id: string, zone: string) => client.run('member.zone', [id, zone]).status;
    expect([set('n3', 'a'), set('n3', 'a'), set('n3', 'a b'), set('n9', 'a')]).to.deep.equal([
      true,
      false,
      'INVALID',
      'UNKNOWN_NODE',
    ]);
    c.leave('n3');
    expect(c.map.zoneOf('n3')).to.equal('a');
    expect([c.completeRemoval('n3').map.zoneOf('n3'), set('n3', 'a')]).to.deep.equal(['', 'UNKNOWN_NODE']);
  });

  it("is resent by the node after a delay, until the cluster map matches the node's `zone` setting", () => {
    const { map } = new ClusterMapFixture().bootstrap();
    const pending: (() => void)[] = [];
    const reporter = new ZoneReporter('n1', 'a', { map: () => map, report: (done) => pending.push(done) });
    const reportsBy = (now: number) => {
      reporter.onIterationEnd(now);
      return pending.length;
    };
    expect([reportsBy(0), reportsBy(10)]).to.deep.equal([1, 1]);
    pending[0]?.();
    expect([reportsBy(20), reportsBy(1000), reportsBy(5000)]).to.deep.equal([1, 2, 2]);
  });
});

describe("choice of a cache's backup replica with zones", () => {
  it('prefers another zone, and falls back to its own zone if no other zone is up', () => {
    const zones = new Map<string, string>();
    let up = ['n2', 'n3'];
    const host = {
      ...STUB_HOST,
      timers: new TimerHeap(new SimulatedTime().createProcess('n1')),
      session: { id: 1, state: 'open' as const },
    };
    const replication = new BackupReplication(host, {
      ...STUB_PEERS,
      self: 'n1',
      sessions: (from) => [1, 2, 3].filter((id) => id >= from).map((id) => ({ id, node: `n${id}` })),
      connected: () => up,
      zoneOf: (id) => zones.get(id) ?? '',
      send: () => {},
    });
    replication.checkSessions();
    expect(replication.backupNode).to.equal('n2');
    zones.set('n1', 'a').set('n2', 'a').set('n3', 'b');
    replication.chooseBackup();
    expect(replication.backupNode).to.equal('n3');
    up = ['n2'];
    replication.chooseBackup();
    expect(replication.backupNode).to.equal('n2');
  });
});

describe('failure tolerance reported by `status`', () => {
  interface ToleranceScenario {
    /** The voters of the only shard, separated by spaces. */
    readonly shardVoters: string;
    readonly coordinationVoters?: string;
    readonly replicas?: number;
    /** The zones of the five nodes, one character each. `-` means no zone. */
    readonly zones?: string;
    readonly downNodes?: string;
  }

  function clusterStatusOf({
    shardVoters,
    coordinationVoters = FIVE_NODES.join(' '),
    replicas = 3,
    zones = '-----',
    downNodes = '',
  }: ToleranceScenario): ClusterStatus {
    const members = FIVE_NODES.map((id, i) => ({
      id,
      address: '',
      connected: true,
      leaving: false,
      ...(zones[i] !== '-' && { zone: zones[i] }),
    }));
    const groups = {
      c: groupState({ voters: coordinationVoters.split(' ') }),
      s0: groupState({ voters: shardVoters.split(' ') }),
    };
    const state = nodeState('n1', { replicas, members, groups });
    return {
      cluster: 'demo',
      groups: ['c', 's0'],
      members: FIVE_NODES.map((id) => ({
        id,
        address: '',
        condition: '',
        reason: '',
        state: downNodes.includes(id) ? null : state,
      })),
    };
  }

  function toleranceLines(scenario: ToleranceScenario): string[] {
    const nodes = FIVE_NODES.map((id, i) => ({ id, zone: scenario.zones?.[i]?.replace('-', '') || null }));
    return formatToleranceLines(computeTolerance(clusterStatusOf(scenario)), nodes);
  }

  it('reports that five nodes with three replicas survive one failure, and suggests `replicas 5`', () => {
    expect(toleranceLines({ shardVoters: 'n1 n2 n3' })).to.deep.equal([
      'survives 1 node failure (5 nodes, replication factor 3); to survive 2, run `replicas 5`',
      'zone failures are not covered: no node has the `zone` setting',
      'cache writes with `memory` durability survive 1 node failure',
    ]);
  });

  it('is based on the actual voters, not on the replication factor or the zone settings', () => {
    expect(toleranceLines({ shardVoters: 'n1 n2 n3', replicas: 5 })[0]).to.match(
      /^survives 1 node failure .*once the replicas have moved/,
    );
    expect(toleranceLines({ shardVoters: FIVE_NODES.join(' '), replicas: 5 })[0]).to.equal(
      'survives 2 node failures (5 nodes, replication factor 5)',
    );
    const zoneFailures = (shardVoters: string, coordinationVoters: string) =>
      computeTolerance(clusterStatusOf({ shardVoters, coordinationVoters, zones: 'aaabc' })).zone_failures;
    const onePerZone = 'n1 n4 n5';
    expect([
      zoneFailures(onePerZone, onePerZone),
      zoneFailures('n1 n2 n4', onePerZone),
      zoneFailures(onePerZone, FIVE_NODES.join(' ')),
    ]).to.deep.equal([1, 0, 0]);
  });

  it('reports the remaining tolerance separately while nodes are down', () => {
    const toleranceWith = (downNodes: string) =>
      computeTolerance(clusterStatusOf({ shardVoters: FIVE_NODES.join(' '), replicas: 5, downNodes }));
    expect(['', 'n1', 'n1 n2', 'n1 n2 n3'].map((down) => toleranceWith(down).node_failures_left)).to.deep.equal([
      2,
      1,
      0,
      null,
    ]);
    expect(toleranceWith('n1 n2').node_failures).to.equal(2);
  });

  it('reports an outage instead of a tolerance while there is no quorum', () => {
    expect(toleranceLines({ shardVoters: 'n1 n2 n3', downNodes: 'n1 n2 n3' }).join())
      .to.contain('too many nodes are down')
      .and.not.contain('survive');
  });

  for (const [group, voters] of [
    ['the coordination group', { coordinationVoters: 'n1 n2 n3', shardVoters: 'n3 n4 n5' }],
    ['a shard', { coordinationVoters: 'n3 n4 n5', shardVoters: 'n1 n2 n3' }],
  ] as const)
    it(`claims no tolerance while ${group} has no quorum, because its voters may have changed`, () => {
      const toleranceWith = (downNodes: string) =>
        computeTolerance(clusterStatusOf({ ...voters, zones: 'abcde', downNodes }));
      expect(toleranceWith('n1')).to.include({ node_failures: 1, zone_failures: 1, memory_write_failures: 1 });
      expect(toleranceWith('n1 n2')).to.include({ node_failures: 0, zone_failures: 0, memory_write_failures: 0 });
    });

  it('does not count a supposed voter that responds without a replica of the Raft group', () => {
    const status = clusterStatusOf({ shardVoters: 'n1 n2 n3', downNodes: 'n1' });
    const withoutShard = nodeState('n2', { groups: { c: groupState({ voters: FIVE_NODES }) } });
    const members = status.members.map((member) => (member.id === 'n2' ? { ...member, state: withoutShard } : member));
    expect(computeTolerance(status)).to.include({ node_failures: 1, node_failures_left: 0 });
    expect(computeTolerance({ ...status, members })).to.include({ node_failures: 0, node_failures_left: null });
  });

  it('accounts for files, which need a majority of all members', () => {
    const scenario = { shardVoters: 'n1 n2 n3', coordinationVoters: 'n1 n2 n3', downNodes: 'n4 n5' };
    expect(toleranceLines(scenario)[0]).to.match(/^survives no node failure now, and 1 once all nodes are healthy /);
  });

  it('names the nodes without a zone, and the number of zones needed', () => {
    expect(toleranceLines({ shardVoters: 'n1 n3 n5', zones: 'aabb-' })[1]).to.contain('no zone is set on n5');
    expect(toleranceLines({ shardVoters: 'n1 n2 n5', zones: 'aaabb' })[1]).to.contain('spread the nodes over 3 zones');
  });

  it("matches the TUI's health summary with five replicas", () => {
    const members = FIVE_NODES.map((id) => ({ id, address: addressOf(id), connected: true, leaving: false }));
    const states = FIVE_NODES.map((id) => {
      const replica = id === 'n1' ? leaderState(id, { voters: FIVE_NODES }) : groupState({ voters: FIVE_NODES });
      return statusEvent(id, { c: replica, s0: replica }, { members });
    });
    const healthSummary = (running: number) => {
      const processes = FIVE_NODES.map((id, i): [string, 'running' | 'killed'] => [
        id,
        i < running ? 'running' : 'killed',
      ]);
      const { label, texts } = summarizeHealth(
        new HeadlessScreen().observe(...states).setProcesses(...processes).state,
      );
      return label + texts[0];
    };
    expect([5, 4, 3, 2].map(healthSummary)).to.deep.equal([
      'AVAILABLE, any 2 nodes can fail',
      'AVAILABLE, but n5 is missing',
      'AVAILABLE, but one more failure stops it',
      'UNAVAILABLE without n3, n4 and n5',
    ]);
  });
});

describe('the command `replicas`', () => {
  const context = (response: unknown) =>
    createCommandContext(new FakeCluster({ 'shard.replicas': response, status: statusWithNodesDown() }));

  it('is classified as a write if a replication factor is given, and as a read otherwise', () => {
    expect([parseCommand('replicas').effect, parseCommand('replicas 5').effect]).to.deep.equal(['reads', 'changes']);
  });

  it('returns the new and the previous factor, and warns about an even one', async () => {
    expect(await runForResult(context(3), 'replicas 5')).to.include({ replicas: 5, previous: 3 });
    expect(JSON.stringify(await runLine(context(3), 'replicas 4'))).to.contain('prefer an odd number');
  });

  it('rejects a replication factor outside 1 to 9', async () => {
    expect(await runForErrorCode(context(3), 'replicas 10')).to.equal('USAGE');
    expect(() => parseCommand('replicas 0')).to.throw('1 to 9,');
  });
});

/**
 * Tests the Prometheus alert rules. Injects each fault of configs/drills and checks that the expected alerts fire, and
 * no others. Also checks that the dashboard's queries return data.
 *
 * `npm run test:release -- alerts -- disk-full` injects only one fault.
 */
import { copyFileSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { findFreeAddresses } from '../../tui/supervisor/ports.js';
import { projectRoot } from '../mutations/project-files.js';
import { waitUntilCaughtUp } from '../soak/ready.js';
import { TestCluster } from '../support/processes/cluster.js';
import { print } from '../support/report.js';
import { until } from '../support/until.js';
import { BasicLoad } from '../upgrade/basic-load.js';
import { checkDashboardQueries } from './dashboard.js';
import { type ActiveAlerts, Prometheus } from './prometheus.js';

const NODE_IDS = ['n1', 'n2', 'n3', 'n4'];
/** How long each fault lasts: enough for an alert with a one-minute delay, plus two scrapes and a rule evaluation. */
const FAULT_DURATION_MS = 120_000;
/** Alerts that no injected fault causes, because they depend on this machine's disk or on backups. */
const IGNORED_ALERTS = ['ConcordDiskSlow', 'ConcordDiskLow', 'ConcordBackupMissing'];
const ALERTS_CLEAR_TIMEOUT_MS = 180_000;
const READY_TIMEOUT_MS = 120_000;

// Call `process.exit`, so that the exit handlers stop the child processes.
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(1));

const directory = mkdtempSync(join(tmpdir(), 'concord-alerts-'));
// Prometheus uses the directory until it is disposed, which happens after the last statement of this module.
process.once('exit', () => rmSync(directory, { recursive: true, force: true }));
const httpAddresses = new Map(
  (await findFreeAddresses(NODE_IDS.length)).map((address, i) => [NODE_IDS[i] ?? '', address]),
);
await using cluster = await TestCluster.make({
  election_ms: null,
  shards: 4,
  flags: ['--faults'],
  flagsOf: (id) => ['--http', httpAddresses.get(id) ?? ''],
});
for (const name of ['prometheus.yml', 'alerts.yml'])
  copyFileSync(join(projectRoot(), 'configs/prometheus', name), join(directory, name));
const scrapeTargets = (...ids: string[]) => new Map(ids.map((id) => [id, httpAddresses.get(id) ?? '']));
const INITIAL_MEMBERS = ['n1', 'n2', 'n3'];

await cluster.start();
const client = await cluster.client();
const workloads = new BasicLoad([client]);
await using prometheus = await Prometheus.start(directory, scrapeTargets(...INITIAL_MEMBERS));

const sendAdmin = (node: string, request: string, argument: object) => client.admin(request, argument, { node });
const startNodes = async (...ids: string[]) => {
  await cluster.start(...ids);
  for (const id of ids) await waitUntilCaughtUp(client, id, READY_TIMEOUT_MS);
};
const partitionLeader = async (way: 'both' | 'out') => {
  const leader = await cluster.leader('c');
  await sendAdmin(leader, 'partition', { peers: INITIAL_MEMBERS.filter((id) => id !== leader), way });
  return () => sendAdmin(leader, 'heal', {});
};

const NO_ALERTS: ActiveAlerts = { firing: [], pending: [] };

interface FaultScenario {
  readonly drillNames: string;
  /** Injects the fault. Resolves with a function that removes the fault. */
  readonly inject: () => Promise<() => unknown>;
  /** The alerts that must be firing after two minutes, and the alerts that must still be pending then. */
  readonly expected: ActiveAlerts;
}

const FAULT_SCENARIOS: readonly FaultScenario[] = [
  {
    drillNames: 'rolling-restart',
    inject: async () => {
      for (const id of INITIAL_MEMBERS) {
        await cluster.stop(id);
        await startNodes(id);
      }
      return () => {};
    },
    expected: NO_ALERTS,
  },
  {
    drillNames: 'leader-killed, follower-killed, cache-owner-killed',
    inject: async () => {
      const leader = await cluster.leader('c');
      await cluster.kill(leader);
      return () => startNodes(leader);
    },
    expected: { firing: ['ConcordNodeDown'], pending: ['ConcordNothingToSpare'] },
  },
  {
    drillNames: 'minority-paused',
    inject: async () => {
      const leader = await cluster.leader('c');
      cluster.pause(leader);
      return () => cluster.resume(leader);
    },
    expected: { firing: ['ConcordNodeDown'], pending: ['ConcordNothingToSpare'] },
  },
  {
    drillNames: 'leader-cut-off, cache-owner-cut-off',
    inject: () => partitionLeader('both'),
    expected: { firing: [], pending: ['ConcordNothingToSpare'] },
  },
  {
    drillNames: 'leader-cut-one-way',
    inject: () => partitionLeader('out'),
    expected: { firing: [], pending: ['ConcordNothingToSpare'] },
  },
  {
    drillNames: 'leader-slow',
    inject: async () => {
      const leader = await cluster.leader('c');
      await sendAdmin(leader, 'slow', { ms: 200, disk: false, peers: null });
      return () => sendAdmin(leader, 'heal', {});
    },
    expected: { firing: [], pending: ['ConcordNodeSlow'] },
  },
  {
    drillNames: 'disk-full',
    inject: async () => {
      const leader = await cluster.leader('c');
      await sendAdmin(leader, 'fill', {});
      return () => sendAdmin(leader, 'heal', {});
    },
    expected: { firing: ['ConcordDiskFull'], pending: [] },
  },
  {
    drillNames: 'power-cut',
    inject: async () => {
      await cluster.kill();
      return () => startNodes(...INITIAL_MEMBERS);
    },
    expected: { firing: ['ConcordDown'], pending: [] },
  },
  {
    drillNames: 'member-replaced',
    inject: async () => {
      await cluster.kill('n3');
      await cluster.join('n4', ['--http', httpAddresses.get('n4') ?? '']);
      await client.command('member.leave', ['n3']);
      prometheus.setTargets(scrapeTargets('n1', 'n2', 'n4'));
      return () => {};
    },
    expected: NO_ALERTS,
  },
];

let hasPassed = true;
try {
  const scenarios = selectScenarios(process.argv.slice(2));
  await sleep(FAULT_DURATION_MS / 2);
  const problems = await checkDashboardQueries(prometheus);
  print(`${problems.length === 0 ? '✓' : '✗'} the dashboard's queries return data ${problems.join('\n  ')}`);
  hasPassed &&= problems.length === 0;
  for (const { drillNames, inject, expected } of scenarios) {
    // An alert still pending from the previous fault would keep its start time and fire too early.
    const hasNoAlerts = async () => formatAlerts(await prometheus.alerts(IGNORED_ALERTS)) === formatAlerts(NO_ALERTS);
    await until('no alert is firing or pending', hasNoAlerts, undefined, ALERTS_CLEAR_TIMEOUT_MS);
    const removeFault = await inject();
    await sleep(FAULT_DURATION_MS);
    const actual = await prometheus.alerts(IGNORED_ALERTS);
    const isExpected = JSON.stringify(actual) === JSON.stringify(expected);
    print(
      `${isExpected ? '✓' : '✗'} ${drillNames}: ${formatAlerts(actual)}${isExpected ? '' : `; expected ${formatAlerts(expected)}`}`,
    );
    hasPassed &&= isExpected;
    await removeFault();
  }
} finally {
  await workloads.stop();
}
process.exitCode = hasPassed ? 0 : 1;

/** Returns the scenarios of the named drills, or all scenarios if there are no names. */
function selectScenarios(names: readonly string[]): readonly FaultScenario[] {
  const drillsOf = ({ drillNames }: FaultScenario) => drillNames.split(', ');
  const drills = FAULT_SCENARIOS.flatMap(drillsOf);
  const unknown = names.find((name) => !drills.includes(name));
  if (unknown !== undefined) throw new Error(`unknown drill ${unknown}: use ${drills.join(', ')}`);
  return FAULT_SCENARIOS.filter(
    (scenario) => names.length === 0 || drillsOf(scenario).some((drill) => names.includes(drill)),
  );
}

function formatAlerts({ firing, pending }: ActiveAlerts): string {
  return `${firing.join(' and ') || 'none'} firing, ${pending.join(' and ') || 'none'} pending`;
}

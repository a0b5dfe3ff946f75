/** Tests the findings of `concord doctor` for machine and cluster facts, and how it measures this machine. */
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { lockDirectory } from '../../../../../protocol/platform/directory-lock.js';
import type { NodeState } from '../../../../../protocol/schema/node-state.js';
import type { ClusterStatus } from '../../../../../tui/health/cluster-status.js';
import {
  type DoctorFinding,
  diagnoseCluster,
  diagnoseMachine,
  type MachineFacts,
} from '../../../../../tui/tools/doctor/findings.js';
import { inspectDeployedMachine, inspectDisk } from '../../../../../tui/tools/doctor/machine.js';
import { groupState, nodeState } from '../../../../support/tui/command-fakes.js';

const GIB = 2 ** 30;
const DAY_MS = 86_400_000;
const NOW = Date.UTC(2030, 0, 1);

const HEALTHY_DISK = {
  directory: '/data',
  free: 50 * GIB,
  total: 100 * GIB,
  kind: 'local',
  syncs_ms: [1, 2, 90],
} as const;
const HEALTHY_NODE = { id: 'n1', isResponding: true, portErrors: [], openFileLimit: 65_536 };
const HEALTHY_MACHINE: MachineFacts = {
  configPath: '/etc/concord/node.yaml',
  configError: '',
  nodes: [HEALTHY_NODE],
  settings: { memory_budget: GIB / 4, cache_bytes: GIB / 16, log_budget: GIB / 2, connections: 1024 },
  disk: HEALTHY_DISK,
  memory: 4 * GIB,
  isClockSynced: true,
  certificateExpiry: { expires_at: NOW + DAY_MS, expiring_ca: '' },
};

/** Asserts that there is exactly one finding and that it has a remedy. Returns its severity and text. */
function expectSingleFinding(findings: readonly DoctorFinding[]): string {
  expect(findings).to.have.length(1);
  const [{ severity, what, mend } = { severity: '', what: '', mend: '' }] = findings;
  expect(mend).to.not.equal('');
  return `${severity}: ${what}`;
}

describe('concord doctor', () => {
  it('reports nothing for a healthy machine, even if some facts are unknown', () => {
    expect(diagnoseMachine(HEALTHY_MACHINE, NOW)).to.deep.equal([]);
    const unknown = {
      ...HEALTHY_MACHINE,
      disk: null,
      isClockSynced: null,
      certificateExpiry: null,
      nodes: [{ ...HEALTHY_NODE, openFileLimit: null }],
    };
    expect(diagnoseMachine(unknown, NOW)).to.deep.equal([]);
  });

  const stopped = { ...HEALTHY_NODE, isResponding: false };
  const problemCases: Readonly<Record<string, [Partial<MachineFacts>, string]>> = {
    settings: [{ configError: 'heartbeat_ms has to be smaller' }, 'error: heartbeat_ms has to be smaller'],
    'a port in use': [
      { nodes: [{ ...stopped, portErrors: ['7101 is taken'] }], certificateExpiry: null },
      'error: 7101 is taken',
    ],
    'a full disk': [
      { disk: { ...HEALTHY_DISK, free: GIB / 4 } },
      'warning: low disk space for /data: 268 MB of 107 GB free, but the Raft logs alone can take 537 MB',
    ],
    'a slow disk': [
      { disk: { ...HEALTHY_DISK, syncs_ms: [1, 30, 40] } },
      'warning: slow disk: the median fsync takes 30ms, and every command waits for an fsync',
    ],
    'a network file system': [
      { disk: { ...HEALTHY_DISK, kind: 'network' } },
      'warning: /data is on a network file system',
    ],
    'an in-memory file system': [
      { disk: { ...HEALTHY_DISK, kind: 'memory' } },
      'warning: /data is on an in-memory file system: its data is lost when this machine stops',
    ],
    memory: [
      { memory: GIB / 4 },
      'warning: with the current memory_budget and cache_bytes, the nodes on this machine can use 872 MB of memory, but it has only 268 MB',
    ],
    'a low open file limit': [
      { nodes: [{ ...HEALTHY_NODE, openFileLimit: 1024 }] },
      'warning: the open file limit of n1 is 1024, which is too low for 1024 connections',
    ],
    'an unsynchronized clock': [
      { isClockSynced: false },
      'warning: the clock of this machine is not synchronized by NTP',
    ],
    'an expiring CA certificate': [
      { nodes: [stopped], certificateExpiry: { expires_at: NOW + DAY_MS, expiring_ca: 'CN=Issuing' } },
      'warning: the CA certificate "CN=Issuing" expires on 2030-01-02',
    ],
    'an expiring certificate': [{ nodes: [stopped] }, 'warning: the certificate expires on 2030-01-02'],
    'an expired certificate': [
      { nodes: [stopped], certificateExpiry: { expires_at: NOW - DAY_MS, expiring_ca: '' } },
      'error: the certificate expired on 2029-12-31: new connections fail',
    ],
  };
  for (const [what, [facts, expected]] of Object.entries(problemCases))
    it(`reports one finding with a remedy for ${what}`, () => {
      expect(expectSingleFinding(diagnoseMachine({ ...HEALTHY_MACHINE, ...facts }, NOW))).to.equal(expected);
    });

  it('measures a disk without leaving files behind', () => {
    const directory = mkdtempSync(join(tmpdir(), 'concord-doctor-'));
    try {
      const found = inspectDisk(join(directory, 'not', 'made', 'yet'));
      expect(found?.syncs_ms).to.have.length(20);
      expect(found?.free).to.be.within(1, found?.total ?? 0);
      expect(readdirSync(directory)).to.deep.equal([]);
    } finally {
      rmSync(directory, { recursive: true });
    }
  });

  describe('machine with a configured node', () => {
    let directory: string;
    const server = createServer();

    before(async () => {
      directory = mkdtempSync(join(tmpdir(), 'concord-doctor-'));
      await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    });

    after(() => {
      server.close();
      rmSync(directory, { recursive: true });
    });

    /** Inspects a node whose config file has the given YAML in addition to its ID, addresses and data directory. */
    const inspectNode = async (extra: string) => {
      const file = join(directory, 'node.yaml');
      const { port } = server.address() as AddressInfo;
      const baseConfig = `version: 1\nid: n1\nlisten: 127.0.0.1:${port}\ndata: ${directory}/data\npeers: {n1: "127.0.0.1:${port}"}\n`;
      writeFileSync(file, baseConfig + extra);
      const { nodes, configError, settings } = await inspectDeployedMachine(file, new Map());
      return { nodes, unfit: configError, settings };
    };

    it("reports invalid settings using the node's own validation", async () => {
      const { unfit, nodes } = await inspectNode('heartbeat_ms: 900\n');
      expect(unfit).to.match(/heartbeat_ms must be at most a third of election_ms/);
      expect(nodes).to.deep.equal([{ id: 'n1', isResponding: false, portErrors: [], openFileLimit: null }]);
    });

    it('warns that the settings were not checked if the check times out, and does not blame them', async () => {
      await inspectNode('');
      const { configError, configCheckFailure } = await inspectDeployedMachine(
        join(directory, 'node.yaml'),
        new Map(),
        1,
      );
      const findings = diagnoseMachine({ ...HEALTHY_MACHINE, configError, configCheckFailure }, NOW);
      expect(expectSingleFinding(findings)).to.match(/^warning: the settings were not checked: .* did not finish/);
    });

    it("does not report the ports as in use if the node's process holds the data directory lock", async () => {
      const data = join(directory, 'locked');
      mkdirSync(data);
      await lockDirectory(data, 'node');
      const { port } = server.address() as AddressInfo;
      const file = join(data, 'node.yaml');
      writeFileSync(file, `id: n1\nlisten: 127.0.0.1:${port}\ndata: ${data}\npeers: {n1: "127.0.0.1:${port}"}\n`);
      const { configError, nodes } = await inspectDeployedMachine(file, new Map());
      expect([configError, nodes[0]?.portErrors]).to.deep.equal(['', []]);
    });

    it('reports a port that is in use if the node does not respond', async () => {
      const { unfit, nodes, settings } = await inspectNode('log_budget: 100000000\n');
      expect(unfit).to.equal('');
      expect(nodes[0]?.portErrors).to.have.length(1);
      expect(nodes[0]?.portErrors[0]).to.match(/^Port \d+, which n1 needs, is in use by /);
      expect(settings).to.deep.equal({
        memory_budget: 2 ** 28,
        cache_bytes: 2 ** 26,
        log_budget: 100_000_000,
        connections: 1024,
      });
    });
  });

  describe('cluster checks', () => {
    const members = ['n1', 'n2', 'n3'];
    const connected = members.map((id) => ({ id, address: '', connected: true, leaving: false }));
    const stateOf = (id: string, extra: Partial<NodeState>) =>
      nodeState(id, {
        members: connected,
        groups: { c: groupState({ role: id === 'n1' ? 'leader' : 'follower', leader: 'n1', voters: members }) },
        ...extra,
      });
    /** Builds a cluster status with one state per member. A null state means that the member does not respond. */
    const found = (...states: (Partial<NodeState> | null)[]): ClusterStatus => ({
      cluster: 'test',
      groups: ['c'],
      members: members.map((id, i) => {
        const state = states[i] === null ? null : stateOf(id, states[i] ?? {});
        return { id, address: '', condition: state === null ? 'down' : 'up', reason: '', state };
      }),
    });

    it('reports nothing for a healthy cluster', () => {
      expect(diagnoseCluster(found(), new Map([['n1', 0.004]]))).to.deep.equal([]);
    });

    it('gives a remedy for each `health` finding, and reports a lost quorum as an error and a risk as a warning', () => {
      const oneDown = diagnoseCluster(found({}, {}, null), new Map());
      expect(oneDown.map(({ severity }) => severity)).to.deep.equal(['warning', 'warning']);
      const twoDown = diagnoseCluster(found({}, null, null), new Map());
      expect(twoDown.map(({ severity }) => severity)).to.deep.equal(['warning', 'warning', 'error']);
      for (const { mend } of [...oneDown, ...twoDown]) expect(mend).to.not.equal('');
    });

    it('reports mixed versions and slow disks', () => {
      const versions = found({ version: '1' }, { version: '2' }, { version: '1' });
      expect(expectSingleFinding(diagnoseCluster(versions, new Map()))).to.equal(
        'warning: members run different versions: n1 n3 1, n2 2',
      );
      expect(expectSingleFinding(diagnoseCluster(found(), new Map([['n2', 0.25]])))).to.equal(
        'warning: slow disk on n2: p99 fsync latency is at least 250ms',
      );
    });
  });
});

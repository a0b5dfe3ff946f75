/** Mocha hooks that run in-process nodes on the fixtures in `test/released`. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import type { Environment } from '../../../node/environment/environment.js';
import { BackupSource } from '../../../node/process/startup/backup-source.js';
import type { BootOptions } from '../../../node/process/startup/boot.js';
import { NodeRunner } from '../../../node/process/startup/node-runner.js';
import { createRealEnvironment } from '../../../node/process/startup/real-environment.js';
import { restoreBackup } from '../../../node/process/startup/restore-backup.js';
import { DEFAULT_RAFT_SETTINGS } from '../../../node/raft/types.js';
import { decodeClusterRecord } from '../../../protocol/backup/backup-format.js';
import { type Cluster, type ConnectOptions, connect } from '../../../protocol/client/index.js';
import type { Network } from '../../../protocol/platform/env.js';
import { findFreeAddresses } from '../../../tui/supervisor/ports.js';
import { projectRoot } from '../../mutations/project-files.js';
import { runBash } from '../processes/shell.js';

/** `cluster` is connected only while the tests of the enclosing suite run. */
export interface ReleasedCluster {
  readonly cluster: Cluster;
  readonly connectOptions: ConnectOptions;
}

/** The members of the local clusters whose data directories are archived. Two of the three nodes are a majority. */
const ARCHIVED_ADDRESS_BY_NODE = new Map([
  ['n1', '127.0.0.1:7101'],
  ['n2', '127.0.0.1:7102'],
  ['n3', '127.0.0.1:7103'],
]);
const STARTED_MEMBERS = ['n1', 'n2'];

export function fixturePath(name: string): string {
  return join(projectRoot(), 'test/released', name);
}

/** Registers hooks that run the `started` nodes on a release's archived data directories for the enclosing suite. */
export function useArchivedCluster(release: string, started = STARTED_MEMBERS): ReleasedCluster {
  return useReleasedCluster(ARCHIVED_ADDRESS_BY_NODE, started, async (directory) => {
    execFileSync('tar', [
      'xzf',
      fixturePath(`${release}-data.tar.gz`),
      '-C',
      directory,
      ...started.map((id) => `local/${id}`),
    ]);
  });
}

/** Registers hooks that run a single node, restored from a release's backup, for the enclosing suite. */
export function useRestoredCluster(release: string, shardFactor = 1): ReleasedCluster {
  const [id, advertisedAddress] = ['n1', '127.0.0.1:7101'];
  return useReleasedCluster(new Map([[id, advertisedAddress]]), [id], async (directory, env) => {
    const data = join(directory, 'local', id);
    mkdirSync(data, { recursive: true });
    const from = fixturePath(`${release}.backup`);
    const shards = shardFactor * (await countShards(from));
    await restoreBackup(env, { id, cluster: 'local', advertisedAddress, data, from, shards });
  });
}

async function countShards(backup: string): Promise<number> {
  const source = new BackupSource(backup, tmpdir());
  try {
    for await (const record of source.records()) return decodeClusterRecord(record).shards;
    throw new Error(`${backup} is empty`);
  } finally {
    await source.close();
  }
}

/**
 * Registers hooks that run a single node, recovered from one of a release's data directories, for the enclosing suite.
 */
export function useRecoveredCluster(release: string): ReleasedCluster {
  const [id, advertisedAddress] = ['n1', '127.0.0.1:7101'];
  return useReleasedCluster(new Map([[id, advertisedAddress]]), [id], async (directory, env) => {
    execFileSync('tar', ['xzf', fixturePath(`${release}-data.tar.gz`), '-C', directory, 'local/n2']);
    const { code, err } = await runBash(directory, 'concord-node recover --output recovered local/n2');
    expect(code, err).to.equal(0);
    const data = join(directory, 'local', id);
    mkdirSync(data);
    await restoreBackup(env, { id, cluster: 'local', advertisedAddress, data, from: join(directory, 'recovered') });
  });
}

/** Runs the `started` members on free ports. `fill` creates their data directories as `<directory>/local/<id>`. */
function useReleasedCluster(
  members: ReadonlyMap<string, string>,
  started: readonly string[],
  fill: (directory: string, env: Environment) => Promise<void>,
): ReleasedCluster {
  let directory: string;
  let nodes: NodeRunner[] = [];
  let cluster: Cluster;
  let connectOptions: ConnectOptions;

  before(async () => {
    directory = mkdtempSync(join(tmpdir(), 'concord-released-'));
    const free = await findFreeAddresses(members.size);
    const addresses = new Map([...members.values()].map((address, i) => [address, free[i] ?? '']));
    const realEnvironment = createRealEnvironment();
    const env = { ...realEnvironment, network: remapAddresses(realEnvironment.network, addresses) };
    await fill(directory, env);
    nodes = started.map((id) => createNode(env, members, id, join(directory, 'local', id)));
    for (const node of nodes) node.start();
    connectOptions = { nodes: [...members.values()], env, timeout_ms: 20_000 };
    cluster = await connect(connectOptions);
  });

  after(async () => {
    await cluster?.close();
    await Promise.all(nodes.map((node) => new Promise<void>((resolve) => node.stop(resolve))));
    rmSync(directory, { recursive: true });
  });

  return {
    get cluster() {
      return cluster;
    },
    get connectOptions() {
      return connectOptions;
    },
  };
}

/** Creates an in-process node on a data directory, configured as `concord-node` would run it. */
function createNode(env: Environment, members: ReadonlyMap<string, string>, id: string, data: string): NodeRunner {
  const fatal = (error: Error) => {
    throw error;
  };
  const options: BootOptions = {
    id,
    cluster: 'local',
    listen: members.get(id) ?? '',
    data,
    members,
    shards: 32,
    copies: 3,
    replace_ms: 300_000,
    raft: { ...DEFAULT_RAFT_SETTINGS, election_ms: 200, heartbeat_ms: 30 },
    segment_bytes: 16 << 20,
    budgets: { memory_budget: 256 << 20, log_budget: 512 << 20 },
    version: 'test',
    pid: process.pid,
  };
  return new NodeRunner(env, options, { event: () => {}, onListening: () => {}, onListenError: fatal, fatal });
}

/** Wraps a network so that it translates addresses through the given map. */
function remapAddresses(network: Network, addresses: ReadonlyMap<string, string>): Network {
  const translate = (address: string) => addresses.get(address) ?? address;
  return {
    connect: (address, handlers) => network.connect(translate(address), handlers),
    listen: (address, accept, done) => network.listen(translate(address), accept, done),
  };
}

/** Runs client.py, which was written from the protocol specification alone, against three real nodes. */
import { type SpawnSyncReturns, spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { projectRoot } from '../mutations/project-files.js';
import { CertifiedCluster } from '../support/processes/certified-cluster.js';
import { TestCluster } from '../support/processes/cluster.js';

const CLIENT = join(projectRoot(), 'test/python/client.py');

type ClientRun = SpawnSyncReturns<string>;

interface ClientReport {
  readonly ok: boolean;
  readonly redirects: number;
}

const cluster = await TestCluster.make();
let failed = true;
try {
  await cluster.start();
  const leader = await cluster.leader('s0');
  const leaderAddress = cluster.node(leader).plan.listen;
  const others = cluster.addresses.filter((address) => address !== leaderAddress);
  // The client must follow redirects from followers, and skip a node that is down.
  check('all nodes', run(...cluster.addresses), () => true);
  check('only followers', run(...others), ({ redirects }) => redirects > 0);
  await cluster.kill(leader);
  check('a node that is down', run(leaderAddress, ...others), () => true);
  check('a secret', await runAuthenticated(), () => true);
  failed = false;
} catch (error) {
  process.stderr.write(`${(error as Error).message}\n${cluster.tail()}\n`);
} finally {
  await cluster[Symbol.asyncDispose]();
}
process.exit(failed ? 1 : 0);

function run(...addresses: string[]): ClientRun {
  return runWith({}, addresses);
}

function runWith(env: NodeJS.ProcessEnv, addresses: readonly string[]): ClientRun {
  return spawnSync('python3', [CLIENT, ...addresses], {
    encoding: 'utf8',
    timeout: 60_000,
    env: { ...process.env, ...env },
  });
}

/** Runs the client against a TLS cluster, as a user with write permission. */
async function runAuthenticated(): Promise<ClientRun> {
  const certified = await CertifiedCluster.make();
  try {
    const CONCORD_SECRET = await certified.createUser('python', 'write all');
    return runWith({ CONCORD_SECRET }, certified.cluster.addresses);
  } finally {
    await certified[Symbol.asyncDispose]();
  }
}

function check(
  what: string,
  { status, stdout, stderr }: ClientRun,
  isExpected: (report: ClientReport) => boolean,
): void {
  if (status !== 0) throw new Error(`client.py with ${what} exited with ${status}: ${stdout}${stderr}`);
  const result = JSON.parse(stdout) as ClientReport;
  if (result.ok !== true || !isExpected(result)) throw new Error(`client.py with ${what} printed ${stdout}`);
  process.stdout.write(`client.py with ${what}: ${stdout}`);
}

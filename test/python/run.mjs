/**
 * `npm run test:python`: runs client.py, which was written from the protocol specification alone, against three real
 * nodes. It is not part of `npm test`, which needs only Node.js. The argument is the build directory (default: dist).
 */
import { spawnSync } from 'node:child_process';
import { resolve } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';

const CLIENT = fileURLToPath(new URL('./client.py', import.meta.url));
const build = resolve(fileURLToPath(new URL('../..', import.meta.url)), process.argv[2] ?? 'dist');
const { TestCluster } = await import(pathToFileURL(resolve(build, 'test/support/processes/cluster.js')).href);

const python = spawnSync('python3', ['--version'], { encoding: 'utf8' });
if (python.status !== 0) {
  process.stderr.write('test:python needs python3, which was not found: nothing was tested\n');
  process.exit(1);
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
  process.stderr.write(`${error.message}\n${cluster.tail()}\n`);
} finally {
  await cluster[Symbol.asyncDispose]();
}
process.exit(failed ? 1 : 0);

function run(...addresses) {
  return runWith({}, addresses);
}

function runWith(env, addresses) {
  const { status, stdout, stderr } = spawnSync('python3', [CLIENT, ...addresses], {
    encoding: 'utf8',
    timeout: 60_000,
    env: { ...process.env, ...env },
  });
  return { status, stdout, stderr };
}

/** Runs the client against a TLS cluster, as a user with write permission. */
async function runAuthenticated() {
  const { CertifiedCluster } = await import(
    pathToFileURL(resolve(build, 'test/support/processes/certified-cluster.js')).href
  );
  const certified = await CertifiedCluster.make();
  try {
    const CONCORD_SECRET = await certified.createUser('python', 'write all');
    return runWith({ CONCORD_SECRET }, certified.cluster.addresses);
  } finally {
    await certified[Symbol.asyncDispose]();
  }
}

function check(what, { status, stdout, stderr }, isExpected) {
  if (status !== 0) throw new Error(`client.py with ${what} exited with ${status}: ${stdout}${stderr}`);
  const result = JSON.parse(stdout);
  if (result.ok !== true || !isExpected(result)) throw new Error(`client.py with ${what} printed ${stdout}`);
  process.stdout.write(`client.py with ${what}: ${stdout}`);
}

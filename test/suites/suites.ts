/** The deep suites, which are too slow for `.ci/run` or need more than Node.js. The nightly workflow runs each one. */
import { findMissingPrograms } from '../kubernetes/programs.js';
import { canSimulateMachines, MACHINE_REQUIREMENTS } from '../machines/isolation.js';
import { PARTITIONS } from '../machines/partitions.js';
import type { SOAK_SCENARIOS } from '../soak/scenarios.js';
import { canRun } from '../support/conditional-tests.js';
import { isInstalled } from '../support/processes/reverse-proxy.js';
import { CAN_MOUNT_SMALL_DISK } from '../support/processes/small-disk.js';
import type { Requirement, Suite } from './runner.js';

/** Release 0.10.0, from which a cluster can be upgraded, and 0.9.0, which is refused. */
const UPGRADE_COMMITS = ['69a19e04', '0d57e965'];

const DAY_MS = 86_400_000;
const SEEDS_PER_DAY = 100_000;
/** Each day has its own range of seeds, above the seeds that were chosen by hand. */
const NEW_SEED = `${10_000_000 + Math.floor((Date.now() - Date.UTC(2026, 0)) / DAY_MS) * SEEDS_PER_DAY}`;

function requirement(name: string, isMet: () => boolean): Requirement {
  return () => (isMet() ? [] : [name]);
}

const program = (name: string) => requirement(name, () => canRun(name, '--version'));
const redis = program('redis-server');
const python = program('python3');
const nginx = requirement('nginx', () => isInstalled('nginx'));
const haproxy = requirement('haproxy', () => isInstalled('haproxy'));
const requests = requirement("Python's requests", () => canRun('python3', '-c', 'import requests'));
const linux = requirement('Linux', () => process.platform === 'linux');
const root = requirement('root', () => process.getuid?.() === 0);
const registry = requirement('the npm registry', () => canRun('npm', 'view', 'npm', 'version', '--fetch-retries=0'));
const history = requirement('the Git history', () => canRun('git', 'show', '--no-patch', ...UPGRADE_COMMITS));
const machines = requirement(MACHINE_REQUIREMENTS, canSimulateMachines);
const systemProgram = (name: string) =>
  requirement(name, () => canRun('sh', '-c', `PATH=$PATH:/usr/sbin:/sbin; ${name} -V`));
const smallDisks = requirement('mount namespaces for small disks', () => CAN_MOUNT_SMALL_DISK);

const SOAK_MINUTES: Readonly<Record<keyof typeof SOAK_SCENARIOS, number>> = {
  locks: 20,
  stuck: 5,
  'large-jobs': 20,
  million: 45,
  capacity: 45,
  backlog: 20,
  sizing: 20,
  disk: 60,
  guests: 40,
  away: 30,
  power: 20,
  'full-disk': 45,
  caches: 30,
  files: 15,
  workers: 30,
  schedules: 15,
  restarts: 30,
  members: 15,
  'files-join': 30,
  'files-expiry': 45,
  backup: 20,
};

const SIMULATE = 'node dist/test/simulation/main.js';
const SIMULATOR_TESTS =
  '--recursive --extension .test.js dist/test/simulation dist/test/unit/node/process/monitoring dist/test/unit/node/state-machine';
const ORACLE = 'node dist/test/oracle/main.js';

/** Short suites come first, so that a broken build fails early. */
export const SUITES: readonly Suite[] = [
  { name: 'python', command: 'node dist/test/python/run.js', needs: [python], minutes: 5 },
  { name: 'models', command: 'python3 test/models/cache_lines.py', needs: [python], minutes: 10 },
  { name: 'timing:stopped-tui', command: 'node dist/test/bench/stopped-terminal.js', minutes: 10 },
  { name: 'timing:flood', command: 'node dist/test/bench/flood-latency.js', minutes: 10 },
  { name: 'timing:overload', command: 'node dist/test/bench/overload/main.js', minutes: 30 },
  {
    name: 'timing:batches',
    command: 'echo configs/batches/* | xargs -n1 node dist/tui/main.js run --temp',
    minutes: 15,
  },
  {
    name: 'gateway:restarts',
    command: 'CHECK_TIMES=1 npx mocha --no-parallel dist/test/integration/gateway/gateway-python.full.test.js',
    needs: [python, nginx],
    minutes: 15,
  },
  {
    name: 'gateway:proxies',
    command:
      'npx mocha --no-parallel dist/test/integration/gateway/gateway-proxies.full.test.js dist/test/proxies/*.js',
    needs: [nginx, haproxy, requests, registry],
    minutes: 15,
  },
  { name: 'drills', command: 'npx mocha --no-parallel dist/test/drills/matrix.js', minutes: 45 },
  { name: 'versions', command: 'node .ci/versions.mjs', needs: [registry], minutes: 30 },
  { name: 'packages:keyv', command: 'node dist/test/packages/keyv-compliance.js', needs: [registry], minutes: 10 },
  { name: 'packages:use', command: 'node test/packages/run.mjs', needs: [registry], minutes: 45 },
  { name: 'packages:install', command: 'node dist/test/packages/install.js', needs: [registry, history], minutes: 60 },
  {
    name: 'upgrade',
    command: 'node dist/test/upgrade/main.js',
    args: UPGRADE_COMMITS,
    needs: [registry, history],
    minutes: 20,
  },
  { name: 'machines', command: 'node dist/test/machines/main.js', needs: [machines], minutes: 60 },
  {
    name: 'partitions',
    command: 'node dist/test/machines/main.js',
    args: Object.keys(PARTITIONS),
    needs: [machines, systemProgram('nft')],
    minutes: 20,
  },
  {
    name: 'kubernetes',
    command: 'node dist/test/kubernetes/main.js',
    needs: [linux, root, registry, history, findMissingPrograms],
    minutes: 50,
  },
  { name: 'alerts', command: 'node dist/test/alerts/main.js', needs: [program('prometheus')], minutes: 60 },
  { name: 'properties', command: `PROPERTY_SEED=${NEW_SEED} npx mocha 'dist/test/unit/**/*.test.js'`, minutes: 30 },
  {
    name: 'differential',
    command: 'node dist/test/differential/main.js',
    args: ['--minutes', '20', '--first', NEW_SEED],
    minutes: 30,
  },
  {
    name: 'oracle:steps',
    command: ORACLE,
    args: ['--seeds', '1000', '--first', NEW_SEED],
    needs: [redis],
    minutes: 60,
  },
  {
    name: 'oracle:load',
    command: `${ORACLE} --load`,
    args: ['--seeds', '100', '--first', NEW_SEED],
    needs: [redis],
    minutes: 60,
  },
  {
    name: 'moves',
    command: 'node dist/test/moves/main.js',
    args: ['--seeds', '200', '--first', NEW_SEED],
    needs: [redis],
    minutes: 30,
  },
  {
    name: 'simulator:draws',
    command: `sh -c 'for n; do SIMULATOR_UNUSED_DRAWS=$n npx mocha ${SIMULATOR_TESTS} || exit; done' sh`,
    args: ['1', '2', '3'],
    minutes: 90,
  },
  { name: 'simulator:fixed', command: SIMULATE, args: ['--first', '1', '--seeds', '198'], minutes: 90 },
  {
    name: 'simulator:new',
    command: `${SIMULATE} --each-work`,
    args: ['--seeds', '100', '--first', NEW_SEED],
    minutes: 300,
  },
  { name: 'mutations', command: 'node dist/test/mutations/main.js', minutes: 180 },
  // The scenarios read the nodes' memory use from /proc.
  ...Object.entries(SOAK_MINUTES).map(([name, minutes]) => ({
    name: `soak:${name}`,
    command: `node dist/test/soak/main.js ${name}`,
    needs: name === 'full-disk' ? [smallDisks] : [linux],
    minutes,
  })),
];

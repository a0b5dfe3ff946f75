/** Runs scenarios with the oldest and the newest BullMQ on Concord, and on Redis, which proves the expected values. */
import * as newest from 'bullmq';
import * as oldestModule from 'bullmq-oldest';
import { expect } from 'chai';
import { createBullMQBackend } from '../../../../protocol/client/adapters/bullmq.js';
import { parseAddress } from '../../../../protocol/platform/address.js';
import { startTestCluster } from '../../../../tui/testing.js';
import { ServerProcesses } from '../../../../tui/tools/bench/compare/server-processes.js';
import { canRun, itIf } from '../../conditional-tests.js';
import { type Backend, type Scenario, ScenarioApp } from './scenario.js';

interface Server {
  backendFor(library: typeof newest): Backend;
  stop(): Promise<void>;
}

/** Scenarios have the types of the newest BullMQ, whose classes are nominally different. */
const oldest: object = oldestModule;
const LIBRARIES = { newest, oldest: oldest as typeof newest };

async function startConcord(): Promise<Server> {
  const nodes = await startTestCluster({ nodes: 1 });
  const factory = createBullMQBackend(await nodes.connect({ timeout_ms: 30_000 }));
  return { backendFor: (library) => ({ library, factory, connection: {} }), stop: () => nodes.close() };
}

async function startRedis(): Promise<Server> {
  const processes = new ServerProcesses();
  const { addresses } = await processes.start({
    id: 'scenarios',
    name: 'Redis',
    program: 'redis-server',
    nodes: 1,
    portsPerNode: 1,
    createSettings({ addresses, directory }) {
      const { host, port } = parseAddress(addresses[0]?.[0] ?? '');
      // Redis ends a blocking call only on its own clock tick, which is 100 ms by default.
      return { args: ['--bind', host, '--port', `${port}`, '--dir', directory, '--save', '', '--hz', '100'] };
    },
  });
  const connection = parseAddress(addresses[0] ?? '');
  return {
    backendFor: (library) => ({ library, factory: library.createRedisBackend, connection }),
    stop: () => processes.stopAndDeleteData(),
  };
}

export function defineScenarioTests(scenarios: readonly Scenario[]): void {
  const onConcord = scenarios.map((scenario) => ({
    ...scenario,
    expected: scenario.expectedOnConcord ?? scenario.expected,
  }));
  describe('on Concord', () => defineServerTests(onConcord, startConcord));
  if (canRun('redis-server', '--version')) describe('on Redis', () => defineServerTests(scenarios, startRedis));
}

function defineServerTests(scenarios: readonly Scenario[], start: () => Promise<Server>): void {
  let server: Server;
  before(async () => {
    server = await start();
  });
  after(() => server?.stop());

  for (const [version, library] of Object.entries(LIBRARIES))
    for (const { title, run, expected, needsNewest } of scenarios)
      itIf(!needsNewest || library === newest, `${title} (${version} BullMQ)`, async () => {
        const app = new ScenarioApp(server.backendFor(library));
        try {
          expect({ observed: await run(app), errors: app.errors }).to.eql({ observed: expected, errors: [] });
        } finally {
          await app.close();
        }
      });
}

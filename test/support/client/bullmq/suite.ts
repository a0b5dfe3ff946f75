/** Runs scenarios with the oldest and the newest BullMQ on Concord, and on Redis, which proves the expected values. */
import * as newest from 'bullmq';
import * as oldestModule from 'bullmq-oldest';
import { expect } from 'chai';
import { describeIf } from '../../conditional-tests.js';
import { type Scenario, ScenarioApp } from './scenario.js';
import { hasRedis, type Server, startConcord, startRedis } from './servers.js';

/** Scenarios have the types of the newest BullMQ, whose classes are nominally different. */
const oldest: object = oldestModule;
const LIBRARIES = { newest, oldest: oldest as typeof newest };

export function defineScenarioTests(scenarios: readonly Scenario[]): void {
  describe('on Concord', () => defineServerTests(scenarios, startConcord));
  describeIf({ 'redis-server': hasRedis() }, 'on Redis', () => defineServerTests(scenarios, startRedis));
}

function defineServerTests(scenarios: readonly Scenario[], start: () => Promise<Server>): void {
  let server: Server;
  before(async () => {
    server = await start();
  });
  after(() => server?.[Symbol.asyncDispose]());

  for (const [version, library] of Object.entries(LIBRARIES))
    for (const { title, run, expected } of scenarios.filter(({ needsNewest }) => !needsNewest || library === newest))
      it(`${title} (${version} BullMQ)`, async () => {
        const app = new ScenarioApp(server.backendFor(library));
        try {
          expect({ observed: await run(app), errors: app.errors }).to.eql({ observed: expected, errors: [] });
        } finally {
          await app.close();
        }
      });
}

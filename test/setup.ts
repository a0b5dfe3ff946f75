/** Global mocha setup: isolates the environment, enables source maps, and makes an unhandled rejection fail a test. */
import { rmSync } from 'node:fs';
import { config } from 'chai';
import * as fc from 'fast-check';
import { isolateEnvironment } from './support/isolated-environment.js';
import { printOmissions } from './support/omitted-tests.js';

/** A simulation is limited by its number of events. This timeout only ends a test that hangs outside a simulation. */
const SIMULATION_HANG_MS = 1_800_000;

/** The tests that must use the newest rules of the state machines, unless their title names older ones. */
const SERVICE_TESTS = /\/test\/unit\/node\/(services|state-machine|engine)\//;

const collectedErrors = new Set<unknown>();
let endRulesCheck: (() => void) | undefined;

// The compiler already rejects misspelled assertions. Chai's proxies, which do the same, cost 10 % of the unit test
// time.
config.useProxy = false;

// With a fixed seed, a property test fails only if the code has changed. The nightly workflow sets other seeds.
fc.configureGlobal({ seed: Number(process.env['PROPERTY_SEED'] ?? 1) });

process.setSourceMapsEnabled(true);
isolateEnvironment(process.env);
const { XDG_STATE_HOME: stateHome = '' } = process.env;
process.on('exit', () => rmSync(stateHome, { recursive: true, force: true }));
process.umask(0o022);

function throwCollectedError(): void {
  const [first] = collectedErrors;
  if (collectedErrors.size === 0) return;
  collectedErrors.clear();
  throw first;
}

const nextLoopIteration = () => new Promise<void>((resolve) => setImmediate(resolve));

/** Mocha calls this export once, in its main process, after the reporter's summary. */
export const mochaGlobalTeardown = printOmissions;

/** Mocha's root hooks. Mocha finds them by this export name. */
export const mochaHooks = {
  beforeAll(): void {
    process.on('unhandledRejection', (reason) => collectedErrors.add(reason));
  },
  async beforeEach(this: Mocha.Context): Promise<void> {
    if (this.currentTest?.file?.includes('/test/simulation/')) this.currentTest.timeout(SIMULATION_HANG_MS);
    if (this.currentTest === undefined || !SERVICE_TESTS.test(this.currentTest.file ?? '')) return;
    // Other tests need not load the state machine.
    const { requireNewestRules } = await import('./support/services/rules-check.js');
    endRulesCheck = requireNewestRules(this.currentTest.fullTitle());
  },
  async afterEach(): Promise<void> {
    endRulesCheck?.();
    endRulesCheck = undefined;
    await nextLoopIteration();
    throwCollectedError();
  },
  async afterAll(): Promise<void> {
    await nextLoopIteration();
    throwCollectedError();
  },
};

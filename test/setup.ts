/** Set-up of every mocha run: source maps in stacks, and an unhandled rejection fails the test during which it happened. */
import { config } from 'chai';

const rejections = new Set<unknown>();

// The compiler finds assertions that do not exist. Proxies that would find them too take a tenth of the time of all unit tests.
config.useProxy = false;

process.setSourceMapsEnabled(true);
// The cluster of whoever runs the tests is not theirs.
delete process.env['CONCORD_CONNECT'];

// The library, the terminal and the tests must not pass an option that a call ignores.
process.on('warning', (warning: NodeJS.ErrnoException) => {
  if (warning.code === 'CONCORD_UNKNOWN_OPTION') rejections.add(warning);
});

function throwCollected(): void {
  const [first] = rejections;
  if (rejections.size === 0) return;
  rejections.clear();
  throw first;
}

const nextIteration = () => new Promise<void>((resolve) => setImmediate(resolve));

/** Root hooks: mocha finds them by this name. */
export const mochaHooks = {
  beforeAll(): void {
    process.on('unhandledRejection', (reason) => rejections.add(reason));
  },
  async afterEach(): Promise<void> {
    await nextIteration();
    throwCollected();
  },
  async afterAll(): Promise<void> {
    await nextIteration();
    throwCollected();
  },
};

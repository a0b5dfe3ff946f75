const { existsSync } = require('node:fs');
const { availableParallelism } = require('node:os');
const { join } = require('node:path');

const SETUP = join(__dirname, 'dist/test/setup.js');

module.exports = {
  // `npm ci` does not build the tests, and the README's own mocha test must run without them.
  ...(existsSync(SETUP) && { require: SETUP }),
  timeout: 60_000,
  'forbid-only': true,
  'forbid-pending': true,
  'check-leaks': true,
  global: ['__zod_globalConfig', '__zod_globalRegistry'],
  parallel: availableParallelism() > 1,
  jobs: availableParallelism(),
  'node-option': ['max-semi-space-size=64', 'max-inlined-bytecode-size-cumulative=300'],
};

// The settings of `npm run test:source`.
const { join } = require('node:path');

module.exports = {
  ...require('../../.mocharc.cjs'),
  require: [join(__dirname, 'hooks.ts'), join(__dirname, '../setup.ts')],
  recursive: true,
  extension: ['.test.ts'],
  ignore: ['**/*.full.test.ts'],
  // Each worker would load the sources again.
  parallel: false,
};

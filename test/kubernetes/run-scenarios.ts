/** Runs the scenarios in the namespaces of `main.ts`. Arguments: the directory of release 0.3.0, and their names. */

import { print } from '../support/report.js';
import { testChart } from './chart-scenario.js';
import { TestKubernetes } from './test-kubernetes.js';
import { testUpgrade } from './upgrade-scenario.js';
import { testValues } from './values-scenario.js';

const [release = '', ...names] = process.argv.slice(2);
let kubernetes: TestKubernetes | undefined;
for (const name of names) {
  print(`\n== ${name}`);
  if (name === 'values') await testValues();
  else {
    kubernetes ??= await TestKubernetes.start();
    await (name === 'upgrade' ? testUpgrade(kubernetes, release) : testChart(kubernetes));
  }
}
print(`\npassed: ${names.join(', ')}`);
process.exit(0);

/** Copies the alert rules into the Helm chart, and generates the plain manifest. Needs `helm`: `npm run chart`. */
import { execFileSync } from 'node:child_process';
import { copyFileSync, writeFileSync } from 'node:fs';
import { ALERTS_PATH, CHART_ALERTS_PATH, CHART_PATH, formatManifest, MANIFEST_PATH } from './chart-files.js';
import { findMissingPrograms } from './programs.js';

copyFileSync(ALERTS_PATH, CHART_ALERTS_PATH);
const [missing] = findMissingPrograms(['helm']);
if (missing !== undefined) throw new Error(`cannot generate the manifest: install ${missing}`);
const rendered = execFileSync('helm', ['template', 'concord', CHART_PATH], { encoding: 'utf8' });
writeFileSync(MANIFEST_PATH, formatManifest(rendered));

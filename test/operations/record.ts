/** `npm run record:operations`: records what a leader of the version in `package.json` can log. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { NEWEST_ENTRY_VERSION } from '../../node/raft/entry-batch.js';
import { projectRoot } from '../mutations/project-files.js';
import { describeLogSchema } from './log-schema.js';
import { schemaAt, schemaPathOf, writeSchema } from './released-schema.js';

const { version: release }: { version: string } = JSON.parse(readFileSync(join(projectRoot(), 'package.json'), 'utf8'));
const path = schemaPathOf(release);
if (existsSync(path)) {
  console.error(`${path} exists, and a release's record never changes: set the new version in package.json first`);
  process.exit(1);
}
writeSchema(release, schemaAt(NEWEST_ENTRY_VERSION, describeLogSchema()));
console.log(`wrote ${path}`);

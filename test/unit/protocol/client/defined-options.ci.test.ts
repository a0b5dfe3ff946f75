/** Compiles calls with the settings of a typical application, which lacks this project's `exactOptionalPropertyTypes`. */
import { spawnSync } from 'node:child_process';
import { mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { projectRoot } from '../../../mutations/project-files.js';

const ROOT = projectRoot();

const PRELUDE = `
  import { type Cluster, connect, defineQueue, type Lock, type SetOptions } from '${ROOT}/protocol/client/index.js';
  interface OwnOptions { dedup?: string; priority?: number; other?: number }
  declare const cluster: Cluster, lock: Lock, maybeLock: Lock | undefined, own: OwnOptions, passed: SetOptions | undefined;
  declare const version: number | undefined, key: string | undefined, group: string | null, loose: any;
  const [cache, files, queue] = [cluster.cache<number>(), cluster.files, cluster.queue<number>('jobs')];
  const Mail = defineQueue<{ welcome: { body: string } }>('mail');`;

const REJECTED = [
  "cache.set('k', 1, { ifVersion: version })",
  "cache.set('k', 1, { ifVersion: undefined })",
  "cache.set('k', 1, { ttl: 1, expire_ms: 1 })",
  "cache.delete('k', { ifVersion: version })",
  "cache.increment('k', 1, { fence: maybeLock?.fence })",
  "files.put('f', Buffer.alloc(1), { ifVersion: version, onProgress: ({ bytes }) => bytes })",
  "files.get('f', { version })",
  ...['dedup', 'unique', 'jobKey', 'group', 'partition'].map((name) => `queue.produce(1, { ${name}: key })`),
  'queue.produceMany([1], { group: key, unique: (body) => body.toFixed() })',
  'queue.purge({ older_than_ms: version })',
  'queue.redrive({ n: version })',
  'queue.pause({ group })',
  'queue.events({ job: version })',
  'cluster.queues({ match: key })',
  'cluster.transaction({ check: key ? [{ key, version: 1 }] : undefined })',
  'connect({ nodes: [], cluster: key })',
  "Mail.open(cluster).produce('ada', { jobName: 'welcome', dedup: key })",
  "Mail.job('welcome', 'ada', { unique: key })",
  "cluster.flow({ queue: 'jobs', body: 1, unique: key })",
  "cluster.transaction((tx) => tx.produce('jobs', 1, { dedup: key }))",
];
const ACCEPTED = [
  "cache.set('k', 1)",
  "cache.set('k', 1, { ifVersion: version ?? 0, expire_ms: version, durability: 'memory' })",
  "cache.set('k', 1, passed)",
  "cache.set('k', 1, lock)",
  "cache.set('k', 1, loose)",
  "cache.set('k', 1, { ifVersion: loose, ...(maybeLock && { fence: maybeLock.fence }) })",
  "cache.update<number>('k', (value) => value ?? 0, { fence: lock.fence })",
  "files.put('f', Buffer.alloc(1), { onProgress: ({ bytes }) => bytes.toFixed() })",
  'queue.produce(1, own)',
  // An application can have two copies of the types, from `concord` and `concord-client`.
  `const copy: import('${ROOT}/dist/cjs/types/protocol/client/index.js').Cluster = cluster`,
  'queue.events({ lifecycle: true }).next().then(({ value }) => value?.kind === "added")',
  'connect({ nodes: [], timeout_ms: version })',
  'queue.produce(1, { group, priority: version })',
  'queue.produce(1, key ? { dedup: key } : { priority: 1 })',
  'queue.produceMany([1], { unique: (body) => (body > 1 ? body.toFixed() : undefined) })',
  "Mail.open(cluster).produce('ada', { jobName: 'welcome', dedup: 'a' })",
  "cluster.flow({ queue: 'jobs', body: 1, children: [{ queue: 'jobs', body: 2, onDead: 'ignore' }] })",
];

describe('the types of the options that reject undefined', function () {
  this.timeout(60_000);

  it('make the compiler reject a value that can be undefined, and nothing else', () => {
    using directory = mkdtempDisposableSync(join(tmpdir(), 'concord-types-'));
    const file = join(directory.path, 'calls.mts');
    writeFileSync(file, [PRELUDE, ...REJECTED.map((call) => `// @ts-expect-error\n${call}`), ...ACCEPTED].join(';\n'));
    const flags = '--ignoreConfig --noEmit --strict --skipLibCheck --module nodenext --lib esnext --types node'.split(
      ' ',
    );
    const compiler = join(ROOT, 'node_modules/typescript/bin/tsc');
    const { status, stdout } = spawnSync(process.execPath, [compiler, ...flags, file], { cwd: ROOT, encoding: 'utf8' });
    expect([stdout, status]).to.deep.equal(['', 0]);
  });
});

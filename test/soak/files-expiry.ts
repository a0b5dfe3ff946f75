/**
 * Soak test `files-expiry`: nodes with 1 GiB of memory store the maximum number of files, each with all its versions, a
 * content type and metadata. Then all files expire together, while a client takes and releases a lock.
 */
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../protocol/client/index.js';
import type { MetricName, MetricRow } from '../../protocol/schema/metrics.js';
import { COORDINATION_GROUP } from '../../protocol/schema/routing.js';
import { FILE_SERVICE } from '../../protocol/schema/services/files.js';
import { TestCluster } from '../support/processes/cluster.js';
import { memoryLimitFlags } from '../support/processes/memory-limit.js';
import { until } from '../support/until.js';
import { formatCount, formatMib, formatSeconds, runConcurrently } from './measurements.js';
import { diskUsageOf, PeakUsage } from './peak-usage.js';
import { type ConfigOf, type CriterionResult, integer } from './scenario.js';

export const FILES_EXPIRY_OPTIONS = {
  files: integer(FILE_SERVICE.limits.files_max.value, 'number of files'),
  versions: integer(FILE_SERVICE.limits.versions_max.value, 'versions of each file'),
  seconds: integer(300, 'time from the start of the last round of puts until the files expire'),
};

const MEMORY_BYTES = 2 ** 30;
const FILE_BYTES = 1024;
const CONCURRENT_PUTS = 256;
const CALL_TIMEOUT_MS = 60_000;
const LOCK_MS_MAX = 1000;
/** Replaces the hour for which nodes keep the chunks of deleted files. */
const GRACE_PERIOD_MS = 120_000;
const SPACE_TIMEOUT_MS = 900_000;
/** The share of the disk space that can remain, as the garbage collection leaves a few chunks to its next run. */
const REMAINING_FRACTION_MAX = 0.05;

export async function runFilesExpiry(
  { files, versions, seconds }: ConfigOf<typeof FILES_EXPIRY_OPTIONS>,
  report: (line: string) => void,
): Promise<CriterionResult[]> {
  const shortGrace = `${import.meta.resolve('../support/processes/short-grace-period.js')}?keep_ms=${GRACE_PERIOD_MS}`;
  const runtimeFlags = () => [...memoryLimitFlags(MEMORY_BYTES), '--import', shortGrace];
  await using cluster = await TestCluster.make({ election_ms: null, name: 'soak', runtimeFlags });
  using memory = PeakUsage.ofMemory(cluster);
  await cluster.start();
  await cluster.leader(COORDINATION_GROUP);
  const client = await cluster.client({ clientId: 'writer', timeout_ms: CALL_TIMEOUT_MS });
  let expiresAt = 0;
  for (let version = 1; version <= versions; version++) {
    if (version === versions) expiresAt = performance.now() + seconds * 1000;
    await runConcurrently(files, CONCURRENT_PUTS, (i) => putFile(client, i, expiresAt));
    report(`version ${version} of ${formatCount(files)} files is stored; peak RssAnon ${memory}`);
  }
  const storedCount = await readMetric(client, 'files');
  await cluster.stop('n3');
  await cluster.start('n3');
  await client.files.get('uploads/0/photo.jpg', { node: 'n3' }).toArray();
  report(`n3 has restarted; peak RssAnon ${memory}`);
  const fileBytes = () =>
    Math.max(...[...cluster.nodes.values()].map(({ plan }) => diskUsageOf(join(plan.data, 'files'))));
  const storedBytes = fileBytes();
  await sleep(Math.max(0, expiresAt - performance.now() - 1000));

  const lock = (await cluster.client({ clientId: 'locker', timeout_ms: CALL_TIMEOUT_MS })).lock('probe');
  const lockTimes_ms: number[] = [];
  const lockUntil = (what: string, isDone: () => Promise<boolean>) => {
    const lockAndCheck = async () => {
      const startedAt = performance.now();
      await (await lock.acquire()).release();
      lockTimes_ms.push(performance.now() - startedAt);
      return isDone();
    };
    return until(what, lockAndCheck, () => cluster.tail(), SPACE_TIMEOUT_MS);
  };
  await lockUntil('all files are deleted', async () => (await readMetric(client, 'file_paths')) === 0);
  report(`all files are deleted ${formatSeconds(performance.now() - expiresAt)} after their expiry`);
  await lockUntil('the space has returned', async () => fileBytes() <= storedBytes * REMAINING_FRACTION_MAX);
  const slowest_ms = lockTimes_ms.reduce((a, b) => Math.max(a, b));
  return [
    {
      criterion: `${formatCount(files)} files with ${versions} versions each fit nodes with ${formatMib(MEMORY_BYTES)}`,
      observed: `${formatCount(storedCount)} files; peak ${formatMib(memory.max)}`,
      passed: storedCount === files && memory.max > 0 && memory.max <= MEMORY_BYTES,
    },
    {
      criterion: `while the files expire and their space returns, no lock takes over ${LOCK_MS_MAX} ms`,
      observed: `the slowest of ${formatCount(lockTimes_ms.length)} took ${slowest_ms.toFixed(0)} ms; ${formatMib(fileBytes())} of ${formatMib(storedBytes)} remain after ${formatSeconds(performance.now() - expiresAt)}`,
      passed: slowest_ms <= LOCK_MS_MAX,
    },
  ];
}

/** `expiresAt` is a monotonic time, or 0 for no expiry. */
async function putFile({ files }: Cluster, i: number, expiresAt: number): Promise<void> {
  await files.put(`uploads/${i}/photo.jpg`, randomBytes(FILE_BYTES), {
    contentType: 'image/jpeg',
    metadata: { owner: `customer-${i}`, filename: `IMG_${i} (edited).jpg`, request: randomBytes(18).toString('hex') },
    expire_ms: expiresAt === 0 ? Number.POSITIVE_INFINITY : Math.max(1, expiresAt - performance.now()),
  });
}

async function readMetric(client: Cluster, name: MetricName): Promise<number> {
  const { value } = await client.admin('metrics', { pattern: `concord_${name}` }, { node: 'n1' });
  const [[, , level = Number.NaN] = []] = value as readonly MetricRow[];
  return level;
}

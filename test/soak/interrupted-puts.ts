/**
 * Soak test `files`: kills a node while a file is uploaded through it, slightly later each time, from before the first
 * byte until after the commit. All nodes must then have the same version, either the old or the new one.
 */
import { createHash, randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../protocol/client/index.js';
import { ConcordError } from '../../protocol/errors.js';
import { COORDINATION_GROUP } from '../../protocol/schema/routing.js';
import { TestCluster } from '../support/processes/cluster.js';
import { MIB } from './measurements.js';
import { type ConfigOf, type CriterionResult, integer } from './scenario.js';

export const INTERRUPTED_PUTS_OPTIONS = {
  kills: integer(40, 'number of kills, spread evenly over 1.2 times the duration of a put'),
  bytes: integer(4 * MIB, 'size of the file'),
};
type InterruptedPutsConfig = ConfigOf<typeof INTERRUPTED_PUTS_OPTIONS>;

const FILE_PATH = 'x';
/** The number of initial puts that measure how long a put takes. */
const CALIBRATION_PUTS = 5;
const KILL_WINDOW_TO_PUT_RATIO = 1.2;
const CALL_TIMEOUT_MS = 20_000;

/** Runs the soak test and reports each kill. */
export async function runInterruptedPuts(
  { kills, bytes }: InterruptedPutsConfig,
  report: (line: string) => void,
): Promise<CriterionResult[]> {
  await using cluster = await TestCluster.make({ election_ms: null, name: 'soak' });
  await cluster.start();
  await cluster.leader(COORDINATION_GROUP);
  const client = await cluster.client({ clientId: 'writer', timeout_ms: CALL_TIMEOUT_MS });
  const nodes = [...cluster.nodes.keys()];
  let previousHash = '';
  const durations: number[] = [];
  for (let i = 0; i < CALIBRATION_PUTS; i++) {
    const data = randomBytes(bytes);
    const startedAt = performance.now();
    await client.files.put(FILE_PATH, data);
    durations.push(performance.now() - startedAt);
    previousHash = hashOf(data);
  }
  const put_ms = durations.sort((a, b) => a - b)[CALIBRATION_PUTS >> 1] ?? 0;
  const violations: string[] = [];
  let [acknowledged, failedButApplied] = [0, 0];
  for (let kill = 0; kill < kills; kill++) {
    const data = randomBytes(bytes);
    const after_ms = (put_ms * KILL_WINDOW_TO_PUT_RATIO * kill) / kills;
    const node = nodes[kill % nodes.length] ?? '';
    const putOutcome = client.files.put(FILE_PATH, data, { node, timeout_ms: CALL_TIMEOUT_MS }).then(
      () => 'ok',
      (error: unknown) => (error instanceof ConcordError ? error.code : String(error)),
    );
    await sleep(after_ms);
    await cluster.kill(node);
    const outcome = await putOutcome;
    await cluster.start(node);
    const hashes = new Set<string>();
    for (const id of nodes) hashes.add(await readFileHash(client, FILE_PATH, id));
    const [currentHash = '', ...others] = hashes;
    const isNew = currentHash === hashOf(data);
    const isConsistent = others.length === 0 && (isNew || (currentHash === previousHash && outcome !== 'ok'));
    report(`${node} killed after ${after_ms.toFixed(0)} ms: ${outcome}, ${isNew ? 'new version' : 'old version'}`);
    if (!isConsistent)
      violations.push(`after kill ${kill + 1} (${outcome}), the nodes have the hashes ${[...hashes].join(' and ')}`);
    if (outcome === 'ok') acknowledged++;
    else if (isNew) failedButApplied++;
    previousHash = currentHash;
  }
  return [
    {
      criterion: `${kills} kills at every step of a put: all nodes have the old version, or all have the new version`,
      observed:
        violations.length === 0
          ? `${acknowledged} puts acknowledged, ${failedButApplied} failed but took effect, ${kills - acknowledged - failedButApplied} had no effect`
          : violations.join('; '),
      passed: violations.length === 0,
    },
  ];
}

/** Reads a file through the given node, and returns its SHA-256. */
export async function readFileHash(client: Cluster, path: string, node: string): Promise<string> {
  const hash = createHash('sha256');
  for await (const piece of client.files.get(path, { node, timeout_ms: CALL_TIMEOUT_MS })) hash.update(piece);
  return hash.digest('hex');
}

function hashOf(data: Buffer): string {
  return createHash('sha256').update(data).digest('hex');
}

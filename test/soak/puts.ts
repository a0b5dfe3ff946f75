/**
 * `files`: a node is killed while a file is put by way of it, each time somewhat later on its way: from before its first byte until after its
 * name is there. Every node has to have the old version or the new one, all of them the same.
 */
import { createHash, randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../protocol/client/index.js';
import { ConcordError } from '../../protocol/errors.js';
import { COORDINATION_GROUP } from '../../protocol/groups.js';
import { TestCluster } from '../integration/cluster.js';
import { MIB } from './figures.js';
import type { Finding } from './finding.js';

export interface PutsPlan {
  /** Kills, spread over the time that a put takes, and a fifth more. */
  readonly kills: number;
  readonly bytes: number;
}

export const PUTS: PutsPlan = { kills: 40, bytes: 4 * MIB };

/** What a run came to. */
export interface PutsRun {
  readonly kills: number;
  /** Puts that were told as done, and those of the others whose file was there all the same. */
  readonly done: number;
  readonly found: number;
  readonly violations: readonly string[];
}

const PATH = 'x';
/** Puts by which it is measured how long one takes. */
const TRIALS = 5;
const BEYOND = 1.2;
const CALL_MS = 20_000;

/** Goes through it and tells of each kill. */
export async function runPuts({ kills, bytes }: PutsPlan, tell: (line: string) => void): Promise<PutsRun> {
  await using cluster = await TestCluster.make({ election_ms: null, name: 'soak' });
  await cluster.start();
  await cluster.leader(COORDINATION_GROUP);
  const client = await cluster.client({ clientId: 'writer', timeout_ms: CALL_MS });
  const nodes = [...cluster.nodes.keys()];
  let before = '';
  const times: number[] = [];
  for (let i = 0; i < TRIALS; i++) {
    const data = randomBytes(bytes);
    const began = performance.now();
    await client.files.put(PATH, data);
    times.push(performance.now() - began);
    before = hashOf(data);
  }
  const put_ms = times.sort((a, b) => a - b)[TRIALS >> 1] ?? 0;
  const violations: string[] = [];
  let [done, found] = [0, 0];
  for (let kill = 0; kill < kills; kill++) {
    const data = randomBytes(bytes);
    const after_ms = (put_ms * BEYOND * kill) / kills;
    const node = nodes[kill % nodes.length] ?? '';
    const ended = client.files.put(PATH, data, { node, timeout_ms: CALL_MS }).then(
      () => 'ok',
      (error: unknown) => (error instanceof ConcordError ? error.code : String(error)),
    );
    await sleep(after_ms);
    await cluster.kill(node);
    const outcome = await ended;
    await cluster.start(node);
    const there = new Set<string>();
    for (const id of nodes) there.add(await hashAt(client, PATH, id));
    const [now = '', ...others] = there;
    const isNew = now === hashOf(data);
    const isRight = others.length === 0 && (isNew || (now === before && outcome !== 'ok'));
    tell(`${node} killed after ${after_ms.toFixed(0)} ms: ${outcome}, ${isNew ? 'new version' : 'old version'}`);
    if (!isRight)
      violations.push(`after kill ${kill + 1} (${outcome}), the nodes have the hashes ${[...there].join(' and ')}`);
    if (outcome === 'ok') done++;
    else if (isNew) found++;
    before = now;
  }
  return { kills, done, found, violations };
}

/** The rows for a table. */
export function putsFindings({ kills, done, found, violations }: PutsRun): Finding[] {
  return [
    {
      asked: `${kills} kills at every step of a put: all nodes have the old version, or all have the new version`,
      found:
        violations.length === 0
          ? `${done} puts acknowledged, ${found} failed but took effect, ${kills - done - found} had no effect`
          : violations.join('; '),
      kept: violations.length === 0,
    },
  ];
}

/** The SHA-256 of a file as this node gives it. */
export async function hashAt(client: Cluster, path: string, node: string): Promise<string> {
  const hash = createHash('sha256');
  for await (const piece of client.files.get(path, { node, timeout_ms: CALL_MS })) hash.update(piece);
  return hash.digest('hex');
}

function hashOf(data: Buffer): string {
  return createHash('sha256').update(data).digest('hex');
}

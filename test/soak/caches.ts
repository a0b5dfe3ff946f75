/**
 * Soak test `caches`: kills, or pauses beyond its session's TTL, a key's owner, backup replica, sharer or shard leader,
 * one at a time. Clients read and write through the caches of all nodes, and every key must behave as a linearizable
 * register.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster, NearCache } from '../../protocol/client/index.js';
import { ConcordError } from '../../protocol/errors.js';
import { realEnv } from '../../protocol/platform/real-env.js';
import { COORDINATION_GROUP, routeOperation } from '../../protocol/schema/routing.js';
import { checkLinearizable } from '../simulation/checkers/history/check.js';
import { HistoryRecorder } from '../simulation/checkers/history/history.js';
import { type RegisterInput, type RegisterOutput, registerModel } from '../simulation/checkers/history/register.js';
import { TestCluster } from '../support/processes/cluster.js';
import { formatCount, formatSeconds } from './measurements.js';
import { type ConfigOf, type CriterionResult, integer } from './scenario.js';
import { SoakRandom } from './soak-random.js';

export const CACHE_SOAK_OPTIONS = {
  rounds: integer(10, 'number of faults of each of the eight kinds'),
  seed: integer(1, 'seed for the client operations'),
};
type CacheSoakConfig = ConfigOf<typeof CACHE_SOAK_OPTIONS>;

const SHARD_COUNT = 8;
const CLIENT_COUNT = 4;
/** Each round uses new keys, to keep the history of each key short. */
const KEYS_PER_ROUND = 4;
/** The delay between two calls of a client, which keeps the histories small enough to check. */
const CALL_INTERVAL_MS = 4;
/** How long the load runs before each fault, and after recovery. */
const FAULT_FREE_MS = 1500;
/** Duration of a node pause, in ms. It is long enough for the session of the node's cache to expire. */
const NODE_PAUSE_MS = 5000;
/** Maximum wait until a key accepts a write again. */
const RECOVERY_TIMEOUT_MS = 30_000;
const CALL_TIMEOUT_MS = 8000;
/** Timeout of the calls that probe for recovery. It is short because a paused node does not respond. */
const PROBE_TIMEOUT_MS = 1000;
/** The longest that a key can be unavailable: its owner's session TTL, which restarts if a new leader is elected. */
const OUTAGE_MS_MAX = 5000;

const FAULT_TARGET_ROLES = ['owner', 'backup', 'sharer', 'leader'] as const;
const FAULT_ACTIONS = ['kill', 'pause'] as const;
type CacheFault = {
  readonly role: (typeof FAULT_TARGET_ROLES)[number];
  readonly action: (typeof FAULT_ACTIONS)[number];
};

/** Runs the soak test and reports each fault. */
export async function runCacheSoak(
  { rounds, seed }: CacheSoakConfig,
  report: (line: string) => void,
): Promise<CriterionResult[]> {
  await using cluster = await TestCluster.make({ election_ms: null, name: 'soak', shards: SHARD_COUNT });
  await cluster.start();
  const random = new SoakRandom(seed);
  const control = await cluster.client({ clientId: 'control', timeout_ms: PROBE_TIMEOUT_MS });
  await cluster.leader(COORDINATION_GROUP);
  // With home nodes alone, a key's owner would always be the leader of its shard.
  const textbook = { env: { ...realEnv(), usesTextbookCache: true } };
  const clients = await Promise.all(
    Array.from({ length: CLIENT_COUNT }, (_, i) =>
      cluster.client({ clientId: `user-${i}`, timeout_ms: CALL_TIMEOUT_MS, ...(i % 2 === 1 && textbook) }),
    ),
  );
  const kinds = FAULT_ACTIONS.flatMap((action) => FAULT_TARGET_ROLES.map((role): CacheFault => ({ role, action })));
  const faults = kinds.flatMap((kind) => Array.from({ length: rounds }, () => kind));
  const outages: { fault: string; ms: number }[] = [];
  let [calls, unknown, violation] = [0, 0, ''];
  for (const [index, fault] of faults.entries()) {
    const keys = Array.from({ length: KEYS_PER_ROUND }, (_, i) => `k${index}-${i}`);
    const round = new CacheFaultRound(keys, random);
    const clientRuns = clients.map((client, i) => round.runClient(client, `user-${i}`, i === 0));
    await sleep(FAULT_FREE_MS);
    const [key = ''] = keys;
    const exitedNodes = [...cluster.nodes].filter(([, { isActive }]) => !isActive).map(([id]) => id);
    if (exitedNodes.length > 0) throw new Error(`${exitedNodes.join(' ')} exited unexpectedly\n${cluster.tail()}`);
    const { group } = routeOperation('line.find', key, SHARD_COUNT);
    const node =
      fault.role === 'leader' ? await cluster.leader(group) : await findNodeWithRole(control, key, fault.role);
    const faultAt = performance.now();
    if (fault.action === 'kill') await cluster.kill(node);
    else cluster.pause(node);
    const ms = await writeUntilAccepted(control, `gap${index}`, key, faultAt, round);
    outages.push({ fault: `${fault.role} ${fault.action}`, ms });
    report(`${fault.role} of ${key} (${node}) ${fault.action}: writable again after ${formatSeconds(ms)}`);
    if (fault.action === 'kill') await cluster.start(node);
    else {
      await sleep(Math.max(0, NODE_PAUSE_MS - ms));
      cluster.resume(node);
    }
    await sleep(FAULT_FREE_MS);
    round.isOver = true;
    await Promise.all(clientRuns);
    calls += round.recorder.size;
    const history = round.recorder.history();
    unknown += history.filter(({ ending }) => ending === 'unknown').length;
    const { verdict, explanation } = checkLinearizable(registerModel, history);
    if (verdict !== 'ok') {
      violation += `${fault.role} ${fault.action}: ${explanation}\n`;
      report(explanation);
    }
  }
  const longest = outages.reduce((longestSoFar, outage) => (outage.ms > longestSoFar.ms ? outage : longestSoFar), {
    fault: '',
    ms: 0,
  });
  return [
    {
      criterion: `${outages.length} faults: no stale read, and no acknowledged write lost or applied twice`,
      observed:
        violation ||
        `${formatCount(calls)} calls, ${formatCount(unknown)} with an unknown outcome, all keys linearizable`,
      passed: violation === '',
    },
    {
      criterion: `a failed node's key is writable again within ${formatSeconds(OUTAGE_MS_MAX)}`,
      observed: `${formatSeconds(longest.ms)} at most (${longest.fault})`,
      passed: longest.ms <= OUTAGE_MS_MAX,
    },
  ];
}

/** Runs and records the calls of all clients on the keys that are used during one fault. */
class CacheFaultRound {
  readonly recorder = new HistoryRecorder<RegisterInput, RegisterOutput>();
  isOver = false;
  readonly #keys: readonly string[];
  readonly #random: SoakRandom;
  #lastValue = 0;

  constructor(keys: readonly string[], random: SoakRandom) {
    this.#keys = keys;
    this.#random = random;
  }

  async runClient(client: Cluster, name: string, isNear: boolean): Promise<void> {
    const cache = isNear ? client.nearCache<string>() : client.cache<string>();
    while (!this.isOver) {
      await sleep(CALL_INTERVAL_MS);
      const key = this.#keys[this.#random.below(this.#keys.length)] ?? '';
      if (this.#random.below(3) === 0) await this.write(cache, name, key);
      else await this.#recordCall(name, key, { op: 'read' }, async () => (await cache.get(key)) ?? null);
    }
  }

  /** Writes a unique value in memory, so that the key has an owner. Resolves with true if the write was acknowledged. */
  write(cache: NearCache<string> | ReturnType<Cluster['cache']>, name: string, key: string): Promise<boolean> {
    const value = `${++this.#lastValue}`;
    return this.#recordCall(name, key, { op: 'write', value }, async () => {
      await cache.set(key, value, { durability: 'memory' });
      return null;
    });
  }

  async #recordCall(
    name: string,
    key: string,
    input: RegisterInput,
    run: () => Promise<RegisterOutput>,
  ): Promise<boolean> {
    const { recorder } = this;
    const handle = recorder.call(name, key, input, performance.now());
    try {
      const output = await run();
      recorder.ok(handle, output, performance.now());
      return true;
    } catch (error) {
      if (error instanceof ConcordError && error.definite) recorder.rejected(handle, performance.now());
      else recorder.unknown(handle);
      return false;
    }
  }
}

/** Finds a node whose cache has the given role for a key. */
async function findNodeWithRole(control: Cluster, key: string, role: CacheFault['role']): Promise<string> {
  const nodes = control.members.map(({ id }) => id);
  for (const end = performance.now() + RECOVERY_TIMEOUT_MS; performance.now() < end;) {
    const lines = await Promise.all(
      nodes.map(async (node) => {
        // The request can fail if the connection was just re-established.
        const response = await control.admin('lines', { key }, { node }).catch(() => ({ value: [] }));
        const [line] = response.value as (readonly [string, string, number, number])[];
        return { node, state: line?.[1] ?? 'I', backup: line?.[3] ?? 0 };
      }),
    );
    const owner = lines.find(({ state }) => state === 'M' || state === 'E');
    if (role === 'owner' && owner !== undefined) return owner.node;
    const sharer = lines.find(({ state }) => state === 'S');
    if (role === 'sharer' && sharer !== undefined) return sharer.node;
    if (role === 'backup' && owner !== undefined && owner.backup > 0) {
      const { value } = await control.read('session.list', []);
      const session = value.find(([id]) => id === owner.backup);
      if (session?.[1].startsWith('cache:')) return session[1].slice('cache:'.length);
    }
  }
  throw new Error(`no node has the role ${role} for ${key}`);
}

/** Describes a key's state in its shard and on each node, to diagnose why the key is unavailable. */
async function describeKeyState(control: Cluster, key: string): Promise<string> {
  const valueOrError = (run: Promise<{ readonly value: unknown }>) =>
    run.then(
      ({ value }) => value,
      (error: Error) => error.message,
    );
  const { group } = routeOperation('line.find', key, SHARD_COUNT);
  const lines = control.members.map(({ id }) => valueOrError(control.admin('lines', { key }, { node: id })));
  const told = await Promise.all([
    valueOrError(control.read('line.find', [], { queue: key })),
    valueOrError(control.read('session.list', [])),
    ...lines,
  ]);
  return JSON.stringify({ group, leader: control.leaderOf(group), told });
}

/** Retries a write of the key until it succeeds. Returns the time since the fault in ms. */
async function writeUntilAccepted(
  control: Cluster,
  name: string,
  key: string,
  faultAt: number,
  round: CacheFaultRound,
): Promise<number> {
  while (performance.now() - faultAt < RECOVERY_TIMEOUT_MS) {
    if (await round.write(control.cache<string>(), name, key)) return performance.now() - faultAt;
    await sleep(CALL_INTERVAL_MS);
  }
  throw new Error(
    `${key} could not be written for ${formatSeconds(RECOVERY_TIMEOUT_MS)}: ${await describeKeyState(control, key)}`,
  );
}

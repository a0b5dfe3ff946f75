/**
 * `caches`: owners, backups and sharers of a key, and the leader of its shard, are killed or stand still beyond their sessions, one after the
 * other, while clients read and write through the caches of all nodes. Every key has to look like one register.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster, NearCache } from '../../protocol/client/index.js';
import { ConcordError } from '../../protocol/errors.js';
import { COORDINATION_GROUP, routeOperation } from '../../protocol/groups.js';
import { TestCluster } from '../integration/cluster.js';
import { checkLinearizable } from '../simulation/history/check.js';
import { HistoryRecorder } from '../simulation/history/history.js';
import { type RegisterInput, type RegisterOutput, registerModel } from '../simulation/history/register.js';
import { Dice } from './dice.js';
import { counted, seconds } from './figures.js';
import type { Finding } from './finding.js';

export interface CachesPlan {
  /** Faults of each kind. */
  readonly rounds: number;
  readonly seed: number;
}

export const CACHES: CachesPlan = { rounds: 10, seed: 1 };

const SHARDS = 8;
const CLIENTS = 4;
/** Of one round; the next one has others, so that no history gets long. */
const KEYS = 4;
/** Between two calls of a client: the histories have to be checked. */
const PAUSE_MS = 4;
/** Before a fault, and after the key was written again. */
const CALM_MS = 1500;
/** A cache that stands still for so long has lost its session. */
const BEYOND_MS = 5000;
/** Until a write of the key succeeds again. */
const PATIENCE_MS = 30_000;
const CALL_MS = 8000;
/** Of those that look for the end of a gap: a node that stands still does not answer. */
const GAP_CALL_MS = 1000;

const ROLES = ['owner', 'backup', 'sharer', 'leader'] as const;
const HOW = ['kill', 'pause'] as const;
type Fault = { readonly role: (typeof ROLES)[number]; readonly how: (typeof HOW)[number] };

/** What a run came to. */
export interface CachesRun {
  readonly calls: number;
  readonly unknown: number;
  /** What no order explains, one key after the other; '' when all is well. */
  readonly violation: string;
  /** From each fault to the next write of the key that it concerned, ms. */
  readonly gaps: readonly { readonly fault: string; readonly ms: number }[];
}

/** Goes through it and tells of each fault. */
export async function runCaches({ rounds, seed }: CachesPlan, tell: (line: string) => void): Promise<CachesRun> {
  await using cluster = await TestCluster.make({ election_ms: null, name: 'soak', shards: SHARDS });
  await cluster.start();
  const dice = new Dice(seed);
  const control = await cluster.client({ clientId: 'control', timeout_ms: GAP_CALL_MS });
  await cluster.leader(COORDINATION_GROUP);
  const users = await Promise.all(
    Array.from({ length: CLIENTS }, (_, i) => cluster.client({ clientId: `user-${i}`, timeout_ms: CALL_MS })),
  );
  const kinds = HOW.flatMap((how) => ROLES.map((role): Fault => ({ role, how })));
  const faults = kinds.flatMap((kind) => Array.from({ length: rounds }, () => kind));
  const gaps: { fault: string; ms: number }[] = [];
  let [calls, unknown, violation] = [0, 0, ''];
  for (const [nth, fault] of faults.entries()) {
    const keys = Array.from({ length: KEYS }, (_, i) => `k${nth}-${i}`);
    const round = new Round(keys, dice);
    const work = users.map((user, i) => round.work(user, `user-${i}`, i === 0));
    await sleep(CALM_MS);
    const [key = ''] = keys;
    const gone = [...cluster.nodes].filter(([, { isActive }]) => !isActive).map(([id]) => id);
    if (gone.length > 0) throw new Error(`${gone.join(' ')} exited unexpectedly\n${cluster.tail()}`);
    const { group } = routeOperation('line.find', key, SHARDS);
    const node = fault.role === 'leader' ? await cluster.leader(group) : await nodeOf(control, key, fault.role);
    const began = performance.now();
    if (fault.how === 'kill') await cluster.kill(node);
    else cluster.pause(node);
    const ms = await untilWritten(control, `gap${nth}`, key, began, round);
    gaps.push({ fault: `${fault.role} ${fault.how}`, ms });
    tell(`${fault.role} of ${key} (${node}) ${fault.how}: writable again after ${seconds(ms)}`);
    if (fault.how === 'kill') await cluster.start(node);
    else {
      await sleep(Math.max(0, BEYOND_MS - ms));
      cluster.resume(node);
    }
    await sleep(CALM_MS);
    round.over = true;
    await Promise.all(work);
    calls += round.recorder.size;
    const history = round.recorder.history();
    unknown += history.filter(({ ending }) => ending === 'unknown').length;
    const { verdict, explanation } = checkLinearizable(registerModel, history);
    if (verdict !== 'ok') {
      violation += `${fault.role} ${fault.how}: ${explanation}\n`;
      tell(explanation);
    }
  }
  return { calls, unknown, violation, gaps };
}

/** The work of all clients on the keys of one fault. */
class Round {
  readonly recorder = new HistoryRecorder<RegisterInput, RegisterOutput>();
  over = false;
  readonly #keys: readonly string[];
  readonly #dice: Dice;
  #values = 0;

  constructor(keys: readonly string[], dice: Dice) {
    this.#keys = keys;
    this.#dice = dice;
  }

  async work(client: Cluster, name: string, isNear: boolean): Promise<void> {
    const cache = isNear ? client.nearCache<string>() : client.cache<string>();
    while (!this.over) {
      await sleep(PAUSE_MS);
      const key = this.#keys[this.#dice.below(this.#keys.length)] ?? '';
      if (this.#dice.below(3) === 0) await this.write(cache, name, key);
      else await this.#call(name, key, { op: 'read' }, async () => (await cache.get(key)) ?? null);
    }
  }

  /** Writes something that nobody else writes. True when that is certain. */
  write(cache: NearCache<string> | ReturnType<Cluster['cache']>, name: string, key: string): Promise<boolean> {
    const value = `${++this.#values}`;
    return this.#call(name, key, { op: 'write', value }, async () => {
      await cache.set(key, value);
      return null;
    });
  }

  async #call(name: string, key: string, input: RegisterInput, run: () => Promise<RegisterOutput>): Promise<boolean> {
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

/** The node whose cache has this part in a key. */
async function nodeOf(control: Cluster, key: string, role: Fault['role']): Promise<string> {
  const nodes = control.members.map(({ id }) => id);
  for (const end = performance.now() + PATIENCE_MS; performance.now() < end; ) {
    const lines = await Promise.all(
      nodes.map(async (node) => {
        // A link may just have been made anew.
        const told = await control.admin('lines', { key }, { node }).catch(() => ({ value: [] }));
        const [line] = told.value as (readonly [string, string, number, number])[];
        return { node, state: line?.[1] ?? 'I', backup: line?.[3] ?? 0 };
      }),
    );
    const owner = lines.find(({ state }) => state === 'M' || state === 'E');
    if (role === 'owner' && owner !== undefined) return owner.node;
    const sharer = lines.find(({ state }) => state === 'S');
    if (role === 'sharer' && sharer !== undefined) return sharer.node;
    if (role === 'backup' && owner !== undefined && owner.backup > 0) {
      const { value } = await control.read('session.list', []);
      const session = (value as (readonly [number, string])[]).find(([id]) => id === owner.backup);
      if (session?.[1].startsWith('cache:')) return session[1].slice('cache:'.length);
    }
  }
  throw new Error(`no node has the role ${role} for ${key}`);
}

/** How a key stands in its shard and on the nodes, for whoever has to find out why it is closed. */
async function standOf(control: Cluster, key: string): Promise<string> {
  const ask = (run: Promise<{ readonly value: unknown }>) =>
    run.then(
      ({ value }) => value,
      (error: Error) => error.message,
    );
  const { group } = routeOperation('line.find', key, SHARDS);
  const lines = control.members.map(({ id }) => ask(control.admin('lines', { key }, { node: id })));
  const told = await Promise.all([
    ask(control.read('line.find', [], { queue: key })),
    ask(control.read('session.list', [])),
    ...lines,
  ]);
  return JSON.stringify({ group, leader: control.leaderOf(group), told });
}

/** Writes the key until that succeeds: how long after the fault that was, ms. */
async function untilWritten(control: Cluster, name: string, key: string, began: number, round: Round): Promise<number> {
  while (performance.now() - began < PATIENCE_MS) {
    if (await round.write(control.cache<string>(), name, key)) return performance.now() - began;
    await sleep(PAUSE_MS);
  }
  throw new Error(`${key} could not be written for ${seconds(PATIENCE_MS)}: ${await standOf(control, key)}`);
}

/** The longest that a key may be closed: the session of its owner, and a new leader that counts anew. */
const CLOSED_MS_MAX = 5000;

/** The rows for a table. */
export function cachesFindings({ calls, unknown, violation, gaps }: CachesRun): Finding[] {
  const longest = gaps.reduce((most, gap) => (gap.ms > most.ms ? gap : most), { fault: '', ms: 0 });
  return [
    {
      asked: `${gaps.length} faults: no stale read, and no acknowledged write lost or applied twice`,
      found: violation || `${counted(calls)} calls, ${counted(unknown)} with an unknown outcome, all keys linearizable`,
      kept: violation === '',
    },
    {
      asked: `a failed node's key is writable again within ${seconds(CLOSED_MS_MAX)}`,
      found: `${seconds(longest.ms)} at most (${longest.fault})`,
      kept: longest.ms <= CLOSED_MS_MAX,
    },
  ];
}

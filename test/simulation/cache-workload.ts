/**
 * Clients that read and write a few keys, through the caches of nodes, through caches of their own and through the log. Each key has to behave like one
 * register.
 */
import type { Node } from '../../node/node.js';
import { withDecodedValue } from '../../protocol/client/cache/wire.js';
import type { CallOptions, Cluster, Written } from '../../protocol/client/types.js';
import { decode, encode } from '../../protocol/codec.js';
import { ConcordError } from '../../protocol/errors.js';
import { LINE_OWNERSHIP, TAKE_MODE } from '../../protocol/services/cache.js';
import { Calls } from './calls.js';
import type { SimulatedCluster } from './cluster.js';
import { checkLinearizable } from './history/check.js';
import { type Moment, type Operation, Recorder, UNKNOWN } from './history/history.js';
import { type Version, type VersionsInput, versions } from './history/versions.js';
import { LOST_VERSIONS, type Loss, lossesIn } from './losses.js';
import { BrokenPromise } from './promise.js';
import type { Dice, Swarm } from './swarm.js';
import type { Work } from './workload.js';

/** The time-out of a call is between these two, ms. */
const TIMEOUT_MS_MIN = 300;
const TIMEOUT_MS_MAX = 6000;
/** Time-out of a patient call, ms: longer than any fault lasts, so the call has to succeed. */
const PATIENT_MS = 400_000;
/** The share of actions that are orders to a cache: to evict, to write back, or to lose its session. */
const ORDERS = 0.03;
/** The share of writes that go through the log. */
const LOGGED = 0.15;
/** The share of writes in memory that are followed by another one at once. */
const VOLLEYS = 0.3;
/** Once in this many actions, a client also takes a line and ignores its recalls. */
const ACTIONS_PER_SQUAT = 500;
const LOOK_MS = 100;

/**
 * UNKNOWN_NODE: the node joined after this client started, or was removed. UNKNOWN_COMMAND: a leader has not met all members yet, and one of them may be of a
 * release without caches.
 */
const FAIR_OF_CACHES: ReadonlySet<string> = new Set(['UNKNOWN_NODE', 'UNKNOWN_COMMAND']);

const ABSENT: Version = { value: null, version: 0 };

interface How {
  readonly timeout_ms: number;
  readonly patient: boolean;
}

export class CacheWork implements Work {
  readonly calls: Calls;
  readonly atOnce_max = 16;
  readonly #cluster: SimulatedCluster;
  readonly #swarm: Swarm;
  readonly #dice: Dice;
  readonly #recorder = new Recorder<VersionsInput, Version>();
  /** Key -> the last version that a client was told. */
  readonly #known = new Map<string, Version>();
  #writes = 0;
  #actions = 0;
  /** Writes that were acknowledged from memory. */
  readonly #kept: { readonly key: string; readonly version: number; readonly asked: Moment }[] = [];
  /** Sessions of caches that are open, and for the others the moment when their end was known. */
  #open: ReadonlySet<number> = new Set();
  readonly #ends = new Map<number, Moment>();
  #lookedAt = 0;
  /** For each node, the losses that it has counted; and for each new loss, the index that the node had applied in each group. */
  readonly #lost = new WeakMap<Node, number>();
  readonly #losses: { readonly moment: Moment; readonly applied: ReadonlyMap<string, number> }[] = [];

  constructor(cluster: SimulatedCluster, swarm: Swarm, dice: Dice) {
    this.#cluster = cluster;
    this.#swarm = swarm;
    this.#dice = dice;
    this.calls = new Calls(cluster);
  }

  act(client: Cluster): Promise<unknown> {
    const dice = this.#dice;
    const patient = dice.happens(0.05);
    const timeout_ms = patient ? PATIENT_MS : Math.round(dice.between(TIMEOUT_MS_MIN, TIMEOUT_MS_MAX));
    const key = dice.one(this.#swarm.caches.keys);
    if (++this.#actions % ACTIONS_PER_SQUAT === 0) this.#squat(client, key);
    if (dice.happens(ORDERS)) return this.#order(client, key);
    if (dice.happens(this.#swarm.caches.writes)) return this.#write(client, key, { timeout_ms, patient });
    return this.#read(client, key, { timeout_ms, patient });
  }

  // The client has a copy of its own when it goes on, and others may have written meanwhile.
  async actPatiently(client: Cluster): Promise<unknown> {
    const how = { timeout_ms: PATIENT_MS, patient: true };
    return await Promise.all(this.#swarm.caches.keys.map((key) => this.#readNear(client, key, how)));
  }

  serve(client: Cluster, timeout_ms: number): Promise<string> {
    return this.#writeThrough(client, this.#swarm.caches.keys[0], { timeout_ms, patient: false });
  }

  async drain(client: Cluster, timeout_ms: number): Promise<void> {
    // Check this before any client asks a cache for a key: the lines of dead caches have to open by themselves.
    await this.#opened(client, timeout_ms);
    for (const key of this.#swarm.caches.keys)
      for (const node of this.#cluster.ids) {
        if (!this.#cluster.isUp(node) || this.#cluster.map?.member(node)?.state !== 'member') continue;
        const ended = await this.#readAt(client, key, node, { timeout_ms, patient: false });
        if (ended !== 'ok') throw new BrokenPromise(`a call to the healed cluster failed with ${ended}`);
      }
    await this.#opened(client, timeout_ms);
  }

  looked(node: Node): void {
    const { coordination, counts, sessions } = node.groups;
    const now = () => this.#recorder.moment(this.#cluster.time.now());
    if (coordination.applied > this.#lookedAt) {
      this.#lookedAt = coordination.applied;
      const open = new Set([...sessions.all()].filter(({ client }) => client.startsWith('cache:')).map(({ id }) => id));
      for (const id of this.#open) if (!open.has(id)) this.#ends.set(id, now());
      this.#open = open;
    }
    if (counts.lines.losses === (this.#lost.get(node) ?? 0)) return;
    this.#lost.set(node, counts.lines.losses);
    this.#losses.push({
      moment: now(),
      applied: new Map([...node.groups.replicas()].map(({ raft, applied }) => [raft.id, applied])),
    });
  }

  check(): void {
    const history = [...this.#recorder.history()];
    for (const group of this.#cluster.groups.slice(1))
      for (const loss of lossesIn(group, this.#cluster.judge.entries(group))) history.push(this.#setBack(group, loss));
    history.sort((a, b) => a.called - b.called);
    const { verdict, explanation } = checkLinearizable(versions, history);
    if (verdict !== 'ok') throw new BrokenPromise(`Linearizable: ${explanation}`);
  }

  /**
   * Owner and backup were lost together, so the value in the row counts again, as if a client had written it. Only writes may be lost that were sent before the
   * backup was gone. @throws BrokenPromise
   */
  #setBack(group: string, { key, index, value, version, owner, backup }: Loss): Operation<VersionsInput, Version> {
    const end = this.#ends.get(backup)?.place ?? Number.POSITIVE_INFINITY;
    const told = this.#kept.filter(
      (write) => write.key === key && write.version > version && write.version < version + LOST_VERSIONS,
    );
    const [first] = told;
    if (first !== undefined && this.#cluster.survivors.has(`${owner}/${backup}`))
      throw new BrokenPromise(
        `acknowledged version ${first.version} of ${key} was lost although there was time to flush it`,
      );
    const late = told.find(({ asked }) => asked.place > end);
    if (late !== undefined)
      throw new BrokenPromise(
        `version ${late.version} of ${key} was acknowledged without a backup replica, and was lost`,
      );
    const then = this.#losses.find(({ applied }) => (applied.get(group) ?? 0) >= index)?.moment;
    const opened = { value: value && String(decode(value)), version: version + LOST_VERSIONS };
    const input: VersionsInput = { op: 'reset', former: version, ...opened };
    const lost = { client: 'loss', object: key, input };
    if (then === undefined) return { ...lost, call: 0, called: 0, ...UNKNOWN };
    const { time, place } = then;
    return { ...lost, call: time, called: place - 0.5, ending: 'ok', output: opened, return: time, returned: place };
  }

  /** Patient calls and the final reads succeed only if the shard takes the line back. */
  #squat(client: Cluster, key: string): void {
    const mode = this.#actions % (2 * ACTIONS_PER_SQUAT) === 0 ? TAKE_MODE.X : TAKE_MODE.S;
    this.#cluster.note(`${client.clientId} takes cache line ${key} in mode ${mode} and never relinquishes it`);
    client.command('line.take', [mode, 0], { key }).catch(() => {});
  }

  #read(client: Cluster, key: string, how: How): Promise<string> {
    const dice = this.#dice;
    if (dice.happens(0.4)) return this.#readNear(client, key, how);
    return this.#readAt(client, key, how.patient ? '' : dice.one(['', ...this.#cluster.ids]), how);
  }

  #readAt(client: Cluster, key: string, node: string, how: How): Promise<string> {
    const cache = client.cache<string>();
    return this.#call(client, key, { op: 'read' }, how, node, async (options) => {
      return this.#told(key, (await cache.entry(key, options)) ?? ABSENT);
    });
  }

  #readNear(client: Cluster, key: string, how: How): Promise<string> {
    const near = client.nearCache<string>({ lines: this.#swarm.caches.near_lines });
    return this.#call(client, key, { op: 'read' }, how, 'itself', async (options) => {
      const value = near.peek(key);
      if (value !== undefined) return { value, version: 0 };
      return this.#told(key, (await near.entry(key, options)) ?? ABSENT);
    });
  }

  #write(client: Cluster, key: string, how: How): Promise<unknown> {
    const dice = this.#dice;
    // Only the process that was asked knows the outcome of a write in memory. When it is gone, no patience helps.
    if (how.patient || dice.happens(LOGGED)) return this.#writeThrough(client, key, how);
    const node = dice.one(['', ...this.#cluster.ids]);
    // Two writes right after each other can overtake each other on their way to the backup.
    const writes = Array.from({ length: dice.happens(VOLLEYS) ? 2 : 1 }, () =>
      this.#change(client, key, how, node, {}),
    );
    return Promise.all(writes);
  }

  #writeThrough(client: Cluster, key: string, how: How): Promise<string> {
    return this.#change(client, key, how, '', { durability: 'quorum' });
  }

  #change(
    client: Cluster,
    key: string,
    how: How,
    node: string,
    options: { readonly durability?: 'quorum' },
  ): Promise<string> {
    const dice = this.#dice;
    const cache = client.cache<string>();
    const value = dice.happens(0.15) ? null : `v${++this.#writes}`;
    const what = dice.chance();
    const { value: expected, version: at } = this.#known.get(key) ?? ABSENT;
    const write = (asking: CallOptions) => {
      const all = { ...asking, ...options };
      if (what < 0.2 && value !== null) return cache.cas(key, expected ?? undefined, value, all);
      // `cache.update` would merge concurrent calls into one version, so the workload sends its command directly.
      if (what < 0.4 && value !== null && options.durability === 'quorum' && !how.patient)
        return updateInLog(client, key, value, expected === null ? 0 : at, asking);
      const condition = what < 0.4 ? { ifVersion: expected === null ? 0 : at } : {};
      return value === null
        ? cache.delete(key, { ...all, ...condition })
        : cache.set(key, value, { ...all, ...condition });
    };
    let input: VersionsInput = { op: 'write', value };
    if (what < 0.4)
      input = { op: 'cas', expected, value, ...((what >= 0.2 || value === null) && expected !== null && { at }) };
    const asked = this.#recorder.moment(this.#cluster.time.now());
    return this.#call(client, key, input, how, node, async (asking) => {
      try {
        const { version, durability } = await write(asking);
        if (durability === 'memory') this.#kept.push({ key, version, asked });
        return this.#told(key, { value, version });
      } catch (error) {
        if (!(error instanceof ConcordError) || error.code !== 'CONFLICT') throw error;
        const { value: held, version = 0 } = error.details;
        return { value: typeof held === 'string' ? held : null, version: Number(version) };
      }
    });
  }

  #call(
    client: Cluster,
    key: string,
    input: VersionsInput,
    { timeout_ms, patient }: How,
    node: string,
    ask: (options: CallOptions) => Promise<Version>,
  ): Promise<string> {
    const { time } = this.#cluster;
    const recorder = this.#recorder;
    const handle = recorder.call(client.clientId, key, input, time.now());
    const what = `${versions.describe(input, undefined)} ${key}${node === '' ? '' : ` @${node}`}`;
    const options = { timeout_ms, ...(this.#cluster.ids.includes(node) && { node }) };
    const run = async () => ({ output: await ask(options) });
    return this.calls.call(client, { what, time_ms: timeout_ms, patient, fair: FAIR_OF_CACHES }, run, {
      ok: (output) => recorder.ok(handle, output, time.now()),
      refused: () => recorder.refused(handle, time.now()),
      unknown: () => recorder.unknown(handle),
    });
  }

  /** Remembers what a client was told of a key, as a condition for later writes. */
  #told(key: string, { value, version }: Version): Version {
    const known = { value, version };
    this.#known.set(key, known);
    return known;
  }

  /** Gives an order to a cache. Clients must not notice any difference. */
  async #order(client: Cluster, key: string): Promise<void> {
    const dice = this.#dice;
    const cluster = this.#cluster;
    const node = dice.one(cluster.ids as [string, ...string[]]);
    const options = { node, timeout_ms: TIMEOUT_MS_MIN };
    const orders: [() => Promise<unknown>, ...(() => Promise<unknown>)[]] = [
      () => client.admin('evict', { key }, options),
      () => client.admin('cache', { flush: true }, options),
    ];
    if (this.#swarm.caches.killed) orders.push(() => this.#end(client, node));
    // Whether the order had an effect shows in what clients read.
    await dice
      .one(orders)()
      .catch((error: unknown) => {
        if (!(error instanceof ConcordError)) throw error;
      });
  }

  /** Ends the session of a cache, of a node or of a client, as that node knows them. */
  async #end(client: Cluster, node: string): Promise<void> {
    if (!this.#cluster.isUp(node)) return;
    const sessions = this.#cluster.machine(node).node?.groups.sessions.all() ?? [];
    const caches = [...sessions].filter(({ client: name }) => /^(cache|near):/.test(name));
    const one = caches[this.#dice.below(Math.max(1, caches.length))];
    if (one === undefined) return;
    this.#cluster.count('session of a cache ended by somebody');
    this.#cluster.note(`${client.clientId} closes session ${one.id} of ${one.client}`);
    await client.command('session.close', [one.id], { timeout_ms: TIMEOUT_MS_MAX });
  }

  /** Waits until no request waits for a key. @throws BrokenPromise */
  async #opened(client: Cluster, timeout_ms: number): Promise<void> {
    const { time } = this.#cluster;
    for (const end = time.now() + timeout_ms; ; ) {
      const stuck = await this.#stuck(client, timeout_ms);
      if (stuck.length === 0) return;
      if (time.now() > end)
        throw new BrokenPromise(`keys ${stuck.join()} are still blocked although all faults have ended`);
      await new Promise<void>((resolve) => time.add(LOOK_MS, resolve, this.#cluster.tester));
    }
  }

  /** Keys for which requests wait, or whose owners are gone. */
  async #stuck(client: Cluster, timeout_ms: number): Promise<string[]> {
    const stuck: string[] = [];
    for (const key of this.#swarm.caches.keys) {
      const { value } = await client.read('line.find', [], { key, timeout_ms });
      if (value === null) continue;
      const [, held, , , , waiting] = value as number[];
      if (held === LINE_OWNERSHIP.orphan || waiting !== 0) stuck.push(key);
    }
    return stuck;
  }
}

async function updateInLog(
  client: Cluster,
  key: string,
  value: string,
  ifVersion: number,
  options: CallOptions,
): Promise<Written> {
  try {
    const receipt = await client.command('line.update', [encode(value), ifVersion], { ...options, queue: key });
    const [version] = receipt.value as [number];
    return { version, state: 'I', durability: 'quorum' };
  } catch (error) {
    throw withDecodedValue(error);
  }
}

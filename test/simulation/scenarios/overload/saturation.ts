/** Saturates a cluster that has small buffers with one kind of call, while light callers make all the other kinds. */
import { expect } from 'chai';
import { DEFAULT_CACHE_SETTINGS } from '../../../../node/cache/node-cache.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { type BufferLimits, fitBufferLimits } from '../../../../protocol/config/buffer-limits.js';
import { fitMemorySettings } from '../../../../protocol/config/memory-settings.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { Dice } from '../../seeds/seed-config.js';
import { makeLeader, startCluster } from '../scenario-helpers.js';

const MEMORY = fitMemorySettings({ memory_budget: null, cache_bytes: null }, 300 << 20);
/** The buffers and the cache are this fraction of those under 300 MiB, which keeps a seed cheap. */
const SCALE = 1 / 8;
const WINDOW_BYTES = 128 << 10;
/** The heavy callers offer this much at once: far more than the buffers hold, or than the run can complete. */
const BACKLOG_BYTES = 32_000_000;
const HEAVY = { timeout_ms: 600_000 };
/** A light call has the library's default timeout, which also applies here to calls that would wait longer. */
const LIGHT_TIMEOUT_MS = 5000;
const LIGHT_CALLS = 4;

const range = (count: number) => Array.from({ length: count }, (_, i) => i);

interface Caller {
  readonly client: Cluster;
  /** The caller's own queue, and the prefix of its keys and files. */
  readonly name: string;
  readonly count: number;
  readonly options: { readonly timeout_ms: number };
  bodyOf(call: number): Buffer;
}

/** Prepares `count` calls while the cluster is still idle, and returns the function that makes one. */
type Kind = (caller: Caller) => Promise<(call: number) => Promise<unknown>>;

async function fillQueue({ client, name, count }: Caller) {
  const queue = client.queue(name);
  await queue.settings({ keep_ms: 60_000, visibility_ms: HEAVY.timeout_ms });
  await Promise.all(range(count).map((call) => queue.produce(call)));
  return queue;
}

const HEAVY_KINDS = {
  async adds({ client, name, options, bodyOf }) {
    return (call) => client.queue(name).produce(bodyOf(call), options);
  },
  async acks(caller) {
    const queue = await fillQueue(caller);
    const jobs = (await Promise.all(range(caller.count).map(() => queue.consume()))).flat();
    expect(jobs).to.have.length(caller.count);
    return async (call) => jobs[call]?.ack({ ...caller.options, result: caller.bodyOf(call) });
  },
  async 'cache writes'({ client, name, options, bodyOf }) {
    return (call) => client.cache({ durability: 'memory' }).set(`${name}/${call}`, bodyOf(call), options);
  },
  async 'durable cache writes'({ client, name, options, bodyOf }) {
    return (call) => client.cache().set(`${name}/${call}`, bodyOf(call), { ...options, durability: 'quorum' });
  },
  async uploads({ client, name, options, bodyOf }) {
    return (call) => client.files.put(`${name}/${call}`, bodyOf(call), options);
  },
  async 'large reads'({ client, name, options, bodyOf }) {
    await client.queue(name).produce(bodyOf(0));
    return () => client.queue(name).peek(options);
  },
} satisfies Record<string, Kind>;

const KINDS: Record<string, Kind> = {
  ...HEAVY_KINDS,
  async fetches(caller) {
    const queue = await fillQueue(caller);
    return async () => expect(await queue.consume()).to.have.length(1);
  },
  async 'cache reads'({ client, name, bodyOf }) {
    await client.cache().set(name, bodyOf(0), { durability: 'quorum' });
    return () => client.cache().get(name);
  },
  async 'cache misses'({ client, name }) {
    return (call) => client.cache().get(`${name}/${call}`);
  },
  async 'small reads'({ client, name }) {
    return () => client.queue(name).size();
  },
  async locks({ client, name }) {
    return async () => (await client.lock(name).acquire()).release();
  },
};

type HeavyKind = keyof typeof HEAVY_KINDS;

function scaledBuffers(): BufferLimits {
  const limits = fitBufferLimits(MEMORY, 0);
  const scaled = Object.entries(limits).map(([name, bytes]) => [name, bytes * SCALE]);
  return { ...Object.fromEntries(scaled), cache_backup_bytes_max: limits.cache_backup_bytes_max };
}

/** The first heavy client has a faster link, because its light callers cannot be faster than that link. */
function slowDown(cluster: SimulatedCluster, kind: HeavyKind, heavy: readonly Cluster[]): void {
  for (const id of cluster.ids) {
    cluster.disk(id).faults.slow({ operation: 'sync', ms: 40 });
    for (const [i, { clientId }] of heavy.entries()) {
      const bytes_per_ms = i === 0 ? 1000 : 20;
      if (kind === 'uploads') cluster.network.throttle(clientId, id, bytes_per_ms);
      if (kind === 'large reads') cluster.network.throttle(id, clientId, bytes_per_ms);
    }
  }
}

async function runSeed(heavyKind: HeavyKind, seed: number): Promise<void> {
  const raft = {
    append_bytes_in_flight_max: WINDOW_BYTES,
    append_bytes_max: WINDOW_BYTES,
    run_bytes_max: WINDOW_BYTES / 2,
  };
  const cache = { ...DEFAULT_CACHE_SETTINGS, bytes_max: SCALE * MEMORY.cache_bytes };
  const cluster = await startCluster(
    { shards: 1, cache, buffers: scaledBuffers(), raft, segment_bytes: 8 << 20 },
    seed,
  );
  await makeLeader(cluster, 'n1', ...cluster.groups);
  const dice = new Dice(cluster.streams.get(heavyKind));
  const clientCount = seed % 2 === 0 ? dice.pick([1, 2]) : dice.pick([8, 24]);
  const heavyBytes = dice.pick(heavyKind === 'acks' ? [20_000, 50_000] : [20_000, 50_000, 120_000]);
  const connect = (name: string) => cluster.result(cluster.client(name));
  const prepare = (
    kind: string,
    client: Cluster,
    count: number,
    bytesOf: (call: number) => number,
    options: Caller['options'],
  ) => {
    const name = `${client.clientId}-${kind.replaceAll(' ', '-')}`;
    const bodyOf = (call: number) => Buffer.alloc(bytesOf(call), `${name} ${call} `);
    return cluster.result((KINDS[kind] as Kind)({ client, name, count, options, bodyOf }));
  };

  const heavy: Cluster[] = [];
  const heavyCalls: (() => Promise<unknown>)[] = [];
  for (const i of range(clientCount)) {
    const client = await connect(`heavy${i}`);
    const count = Math.ceil(BACKLOG_BYTES / clientCount / heavyBytes);
    const call = await prepare(heavyKind, client, count, () => heavyBytes, HEAVY);
    heavy.push(client);
    heavyCalls.push(...range(count).map((n) => () => call(n)));
  }
  const lightCallers = new Map<string, (call: number) => Promise<unknown>>();
  for (const client of [heavy[0] as Cluster, await connect('light')])
    for (const kind of Object.keys(KINDS).filter((other) => other !== heavyKind)) {
      const bytes = dice.pick(kind === 'acks' ? [100, 10_000] : [100, 10_000, 70_000]);
      // If all of its calls were that large, a caller would need more than its share.
      const bytesOf = (n: number) => (n === 0 ? bytes : Math.min(bytes, 5000));
      const call = await prepare(kind, client, LIGHT_CALLS, bytesOf, { timeout_ms: LIGHT_TIMEOUT_MS });
      lightCallers.set(`${kind} of ${bytes} bytes in ${client.clientId}`, call);
    }

  slowDown(cluster, heavyKind, heavy);
  const outcomes = { completed: 0, failed: 0 };
  for (const call of heavyCalls)
    call().then(
      () => outcomes.completed++,
      () => outcomes.failed++,
    );
  const failures: string[] = [];
  const calls: Promise<unknown>[] = [];
  for (const n of range(LIGHT_CALLS)) {
    await cluster.advance(1000);
    const startedAt = cluster.time.now();
    for (const [title, call] of lightCallers)
      calls.push(
        call(n).then(
          () => cluster.time.now() - startedAt > LIGHT_TIMEOUT_MS && failures.push(`${title}: late`),
          (error) => failures.push(`${title}: ${error}`),
        ),
      );
  }
  const { completed } = outcomes;
  await cluster.result(Promise.all(calls));
  const load = `${clientCount} heavy clients with calls of ${heavyBytes} bytes`;
  expect(failures, load).to.deep.equal([]);
  expect(outcomes.failed, `failed calls of ${load}`).to.equal(0);
  expect(completed, `completed calls of ${load}`).to.be.within(1, heavyCalls.length - 1);
}

/** Even seeds have one or two heavy clients, and odd seeds have many. */
export function describeSaturation(seeds: readonly number[]): void {
  for (const kind of Object.keys(HEAVY_KINDS) as HeavyKind[])
    describe(`a memory-limited cluster that is saturated with ${kind}`, () => {
      for (const seed of seeds)
        it(`completes all light calls of the other kinds, in the same client and in another (seed ${seed})`, () =>
          runSeed(kind, seed));
    });
}

/** Calls each service on each node, with names in each shard, and records the outcomes. A wrong result throws. */
import { equal } from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { text } from 'node:stream/consumers';
import { type CallOptions, type Cluster, ConcordError } from '../../protocol/client/index.js';
import { COORDINATION_GROUP } from '../../protocol/schema/routing.js';

/** The column for calls that let the client choose the node. */
export const ANY_NODE = 'any';

/** `redirected`: a node other than the named one served the call. */
type Outcome = 'ok' | 'redirected' | 'no replica' | 'failed';

/** The outcomes by call, and then by node. */
export type Outcomes = Record<string, Record<string, Outcome>>;

/** Only the calls with `options` go to the node under test. Can return the node that served them. */
type Probe = (client: Cluster, name: string, value: string, options: CallOptions) => Promise<string | undefined>;

const TIMEOUT_MS = 8000;

const SHARD_PROBES: Readonly<Record<string, Probe>> = {
  async enqueue(client, name, value, options) {
    await client.queue(name).enqueue(value, options);
  },
  async 'queue size'(client, name, value, options) {
    const queue = client.queue(name);
    await queue.enqueue(value);
    equal(await queue.size(options), await queue.size(), `the size of ${name} is stale`);
  },
  async 'key read'(client, name, value, options) {
    await client.cache().set(name, value, { durability: 'quorum' });
    const entry = await client.cache().entry(name, options);
    equal(entry?.value, value, `the value of ${name} is stale`);
    return entry?.node;
  },
  async 'key write'(client, name, value, options) {
    await client.cache().set(name, value, { ...options, durability: 'memory' });
    equal(await client.cache().get(name), value, `the write of ${name} is lost`);
  },
};

const OTHER_PROBES: Readonly<Record<string, Probe>> = {
  async lock(client, name, _value, options) {
    await client.withLock(name, () => {}, options);
  },
  async 'file read'(client, name, value, options) {
    await client.files.put(name, Buffer.from(value));
    equal(await text(client.files.get(name, options)), value, `the content of ${name} is stale`);
  },
  async 'file write'(client, name, value, options) {
    await client.files.put(name, Buffer.from(value), options);
    equal(await text(client.files.get(name)), value, `the write of ${name} is lost`);
  },
};

/** Uses the same names in every round, so that the nodes have copies that can become stale. */
export async function probeServices(client: Cluster): Promise<Outcomes> {
  const outcomes: Outcomes = {};
  async function record(call: string, probe: Probe, shard?: string): Promise<void> {
    const nodes = [ANY_NODE, ...client.members.map(({ id }) => id)];
    const row = nodes.map(async (node) => {
      const name = findName(client, `${call.replaceAll(' ', '-')}-${node}`, shard);
      return [node, await runProbe(node, (options) => probe(client, name, randomUUID(), options))];
    });
    outcomes[call] = Object.fromEntries(await Promise.all(row));
  }
  const shards = client.groups.filter((group) => group !== COORDINATION_GROUP);
  await Promise.all([
    ...Object.entries(OTHER_PROBES).map(([call, probe]) => record(call, probe)),
    ...Object.entries(SHARD_PROBES).flatMap(([call, probe]) =>
      shards.map((shard) => record(`${call} ${shard}`, probe, shard)),
    ),
  ]);
  return outcomes;
}

async function runProbe(node: string, run: (options: CallOptions) => ReturnType<Probe>): Promise<Outcome> {
  try {
    const server = await run({ timeout_ms: TIMEOUT_MS, ...(node !== ANY_NODE && { node }) });
    return node === ANY_NODE || server === undefined || server === node ? 'ok' : 'redirected';
  } catch (error) {
    if (error instanceof ConcordError) return error.code === 'MOVED' ? 'no replica' : 'failed';
    throw error;
  }
}

function findName(client: Cluster, prefix: string, shard: string | undefined): string {
  for (let suffix = 0; ; suffix++)
    if (shard === undefined || client.groupOf(`${prefix}-${suffix}`) === shard) return `${prefix}-${suffix}`;
}

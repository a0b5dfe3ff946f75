/**
 * Tests exactly-once execution, ordering and truthful definite errors while leaders, nodes and connections fail at
 * random.
 */
import { expect } from 'chai';
import { describe, it } from 'mocha';
import { type Cluster, type ConcordError, connect } from '../../../../../protocol/client/index.js';
import { FakeCluster, type FakePlacement } from '../../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';
import type { FakeNode } from '../../../../support/client/fake-node.js';
import type { StateMachineGroup } from '../../../../support/client/machine-group.js';
import { acceptedValues, messagesOf, queuedValues } from '../../../../support/client/queue-state.js';

const COMMANDS_PER_CLIENT = 150;

/** The cluster layout of a run: either every node has every shard, or each shard is on only some nodes. */
interface ClusterLayout {
  readonly nodeCount: number;
  readonly placement: FakePlacement;
  readonly queueNames: readonly string[];
}

const ONE_SHARD_LAYOUT: ClusterLayout = {
  nodeCount: 3,
  placement: { shards: 1, replicas: 3 },
  queueNames: ['default'],
};
const MULTI_SHARD_LAYOUT: ClusterLayout = {
  nodeCount: 5,
  placement: { shards: 4, replicas: 3 },
  queueNames: ['default', 'a', 'b', 'c', 'd'],
};

interface EnqueueOutcome {
  readonly queue: string;
  readonly value: string;
  readonly id: number | undefined;
  readonly error: ConcordError | undefined;
}

/** Injects one random fault, or reverts one. */
function injectRandomFault(env: FakeEnv, fake: FakeCluster): void {
  const node = fake.nodes[env.randomBelow(fake.nodes.length)] as FakeNode;
  const shard = `s${env.randomBelow(fake.shards.length)}`;
  const holders = fake.nodes.filter(({ replicaGroups }) => replicaGroups.has(shard));
  const holder = holders[env.randomBelow(holders.length)] as FakeNode;
  switch (env.randomBelow(9)) {
    case 0:
      if (!node.replicaGroups.has(shard)) fake.moveReplica(shard, holder.id, node.id);
      fake.knowsAllLeaders = !fake.knowsAllLeaders;
      break;
    case 1:
      fake.elect(shard, env.randomBelow(4) === 0 ? '' : holder.id);
      break;
    case 2:
      fake.elect('c', node.id);
      break;
    case 3:
      node.resetConnections();
      break;
    case 4:
      if (node.stopped) node.resume();
      else node.stop();
      break;
    case 5:
      node.dropsResponses = !node.dropsResponses;
      if (!node.dropsResponses) node.resetConnections();
      break;
    case 6:
      node.intercept = createRandomRejecter(env, node);
      break;
    case 7:
      node.intercept = () => false;
      break;
    default:
      fake.commitsBlocked = !fake.commitsBlocked;
      fake.commit();
  }
}

/**
 * Returns an interceptor that rejects about a third of the commands with an error that a leader can return at any time.
 */
function createRandomRejecter(env: FakeEnv, node: FakeNode): FakeNode['intercept'] {
  const codes = ['RETRY', 'OVERLOADED', 'STOPPING', 'DEADLINE', 'NO_SPACE', 'NO_LEADER'] as const;
  return (message, connection) => {
    if (message.kind !== 'command' || env.randomBelow(3) > 0) return false;
    node.fail(connection, message.correlation, codes[env.randomBelow(codes.length)] ?? 'RETRY');
    return true;
  };
}

function clearFaults(fake: FakeCluster): void {
  fake.commitsBlocked = false;
  for (const node of fake.nodes) {
    node.intercept = () => false;
    node.dropsResponses = false;
    if (node.stopped) node.resume();
    node.resetConnections();
  }
  for (const { name } of Object.values(fake.groups))
    fake.elect(name, fake.nodes.findLast(({ replicaGroups }) => replicaGroups.has(name))?.id ?? '');
}

/** Enqueues into the queues round-robin, and records each outcome. */
async function enqueueAll(
  env: FakeEnv,
  cluster: Cluster,
  name: string,
  queues: readonly string[],
  results: EnqueueOutcome[],
): Promise<void> {
  const calls: Promise<void>[] = [];
  for (let i = 0; i < COMMANDS_PER_CLIENT; i++) {
    const value = `${name}-${i}`;
    const queue = queues[i % queues.length] ?? '';
    const call = cluster.queue(queue).enqueue(value, { timeout_ms: 200 + env.randomBelow(6000) });
    calls.push(
      call.then(
        (id) => void results.push({ queue, value, id, error: undefined }),
        (error: ConcordError) => void results.push({ queue, value, id: undefined, error }),
      ),
    );
    if (env.randomBelow(3) === 0) await sleep(env, env.randomBelow(60));
  }
  await Promise.all(calls);
}

async function runProducerScenario(seed: number, { nodeCount, placement, queueNames }: ClusterLayout): Promise<void> {
  const env = new FakeEnv(seed);
  const fake = new FakeCluster(env, nodeCount, placement);
  const clusters = await env.result(
    Promise.all(['a', 'b'].map((clientId) => connect({ nodes: fake.addresses, env, clientId }))),
  );
  const results: EnqueueOutcome[] = [];
  let done = false;
  const work = Promise.all(
    clusters.map((cluster) => enqueueAll(env, cluster, cluster.clientId, queueNames, results)),
  ).then(() => {
    done = true;
  });
  while (!done) {
    await env.pass(env.randomBelow(300));
    if (env.scheduler.now() < 30_000) injectRandomFault(env, fake);
    else clearFaults(fake);
  }
  await work;
  clearFaults(fake);
  const enqueued = () => fake.shards.flatMap(queuedValues);
  const values = enqueued();
  const messagesByQueue = new Map(
    queueNames.map((name) => [name, messagesOf(fake.group(clusters[0]?.groupOf(name) ?? ''), name)]),
  );
  expect(results.length).to.equal(2 * COMMANDS_PER_CLIENT);
  expect(new Set(values).size, 'nothing runs twice').to.equal(values.length);
  for (const { queue, value, id, error } of results) {
    const message = messagesByQueue.get(queue)?.find((candidate) => candidate.id === id);
    if (id !== undefined) expect(message?.value, 'the returned ID belongs to this command').to.equal(value);
    if (error?.definite) expect(values, `${value} ran despite the definite error ${error.code}`).not.to.include(value);
  }
  for (const { clientId } of clusters) for (const shard of fake.shards) expectCallOrder(shard, clientId);
  // Each client must still be able to run commands on every shard, even after earlier calls timed out.
  const finalCalls = clusters.flatMap((cluster) =>
    queueNames.map((name) => cluster.queue(name).enqueue(`${cluster.clientId}-end ${name}`, { timeout_ms: 20_000 })),
  );
  await env.result(Promise.all(finalCalls));
  await env.pass(10_000);
  const finalValues = enqueued();
  for (const { value, error } of results) {
    if (error?.definite)
      expect(finalValues, `${value} ran later despite the definite error ${error.code}`).not.to.include(value);
  }
  await env.result(Promise.all(clusters.map((cluster) => cluster.close())));
  expect(enqueued().length).to.equal(finalValues.length);
}

function expectCallOrder(shard: StateMachineGroup, clientId: string): void {
  const ownValues = acceptedValues(shard)
    .map(String)
    .filter((value) => value.startsWith(clientId));
  const order = ownValues.map((value) => Number(value.slice(2)));
  expect(order, 'commands run in call order').to.deep.equal([...order].sort((a, b) => a - b));
}

interface Delivery {
  readonly body: unknown;
  readonly session: number;
}

/** Runs four dequeue loops until `stop` returns true. Returns the received messages. */
async function consumeUntilStopped(env: FakeEnv, cluster: Cluster, stop: () => boolean): Promise<Delivery[]> {
  const deliveries: Delivery[] = [];
  const consumeLoop = async () => {
    while (!stop()) {
      try {
        const wait_ms = env.randomBelow(3) * 1000;
        const message = await cluster.queue().dequeue({ wait_ms, timeout_ms: 300 + env.randomBelow(6000) });
        if (message !== undefined) deliveries.push({ body: message.body, session: cluster.session.id });
        else await sleep(env, 20);
      } catch {
        await sleep(env, 20);
      }
    }
  };
  await Promise.all([consumeLoop(), consumeLoop(), consumeLoop(), consumeLoop()]);
  return deliveries;
}

async function runConsumerScenario(seed: number): Promise<void> {
  const env = new FakeEnv(seed);
  const fake = new FakeCluster(env);
  const clusters = await env.result(
    Promise.all(['a', 'b', 'c'].map((clientId) => connect({ nodes: fake.addresses, env, clientId }))),
  );
  const [producer, ...consumers] = clusters as [Cluster, ...Cluster[]];
  const results: EnqueueOutcome[] = [];
  let produced = false;
  let stop = false;
  let done = false;
  const production = enqueueAll(env, producer, 'a', ONE_SHARD_LAYOUT.queueNames, results).then(() => {
    produced = true;
  });
  const consumption = Promise.all(consumers.map((cluster) => consumeUntilStopped(env, cluster, () => stop)));
  void consumption.then(() => {
    done = true;
  });
  // If a session expires before it has confirmed a message, the shard requeues the message, even if it was received.
  const unconfirmedByExpiredSession = new Map<number, unknown[]>();
  const expireSession = (session: number) => {
    if (!fake.isSessionOpen(session)) return;
    const unconfirmed = messagesOf(fake.groups.s0).filter(({ state }) => state === 'taken');
    unconfirmedByExpiredSession.set(
      session,
      unconfirmed.map(({ value }) => value),
    );
    fake.expireSession(session);
  };
  while (!produced || env.scheduler.now() < 8000) {
    await env.pass(env.randomBelow(300));
    if (env.scheduler.now() >= 30_000) clearFaults(fake);
    else if (env.randomBelow(12) === 0) expireSession(consumers[env.randomBelow(consumers.length)]?.session.id ?? 0);
    else injectRandomFault(env, fake);
  }
  clearFaults(fake);
  await production;
  await env.pass(5000);
  stop = true;
  await env.until(() => done);
  const deliveries = (await consumption).flat();
  const bodies = [...new Set(deliveries.map(({ body }) => body))];
  const confirmed = deliveries
    .filter(({ body, session }) => !unconfirmedByExpiredSession.get(session)?.includes(body))
    .map(({ body }) => body);
  const { s0 } = fake.groups;
  const enqueued = acceptedValues(s0);
  const distinct = new Set(deliveries.map(({ body, session }) => `${session} ${body}`));
  expect(distinct.size, 'nothing is delivered twice in one session').to.equal(deliveries.length);
  expect(new Set(confirmed).size, 'no confirmed message is delivered again').to.equal(confirmed.length);
  expect(enqueued).to.include.members(bodies);
  expect([...bodies, ...queuedValues(s0)], 'no message is lost').to.include.members(enqueued);
  for (const { value, error } of results) if (error?.definite) expect(enqueued).not.to.include(value);
  await env.pass(5000);
  expect(s0.pendingCount, 'every outcome is confirmed').to.equal(0);
  const inFlight = messagesOf(s0).filter(({ state }) => state !== 'ready');
  expect(inFlight, 'every delivery is confirmed or cancelled').to.deep.equal([]);
  await env.result(Promise.all(clusters.map((cluster) => cluster.close())));
}

function sleep(env: FakeEnv, ms: number): Promise<void> {
  return new Promise((resolve) => {
    env.scheduler.after(ms, resolve);
  });
}

describe('the client under random faults', () => {
  for (let seed = 1; seed <= 12; seed++) {
    it(`runs commands exactly once and in order, and never after a definite error (seed ${seed})`, () =>
      runProducerScenario(seed, ONE_SHARD_LAYOUT));
    it(`runs commands exactly once and in order while shards move between nodes (seed ${seed})`, () =>
      runProducerScenario(seed, MULTI_SHARD_LAYOUT));
    it(`loses no message to waiting consumers while their sessions expire (seed ${seed})`, () =>
      runConsumerScenario(seed));
  }
  for (const seed of [75, 84])
    it(`does not reuse the sequence number of a command that was resent while its response was arriving (seed ${seed})`, () =>
      runProducerScenario(seed, MULTI_SHARD_LAYOUT));
});

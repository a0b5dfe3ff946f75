/** Tests how the client's window and the leader's admission queue share a slow shard among producers and workers. */
import { expect } from 'chai';
import { DEFAULT_RAFT_SETTINGS } from '../../../../node/raft/types.js';
import type { Cluster, ConnectOptions } from '../../../../protocol/client/types.js';
import { decode, encode } from '../../../../protocol/encoding/codec.js';
import type { ConcordError } from '../../../../protocol/errors.js';
import { OPERATIONS } from '../../../../protocol/schema/operations.js';
import { encodeEnvelope } from '../../../../protocol/wire/envelope.js';
import type { MessageOf } from '../../../../protocol/wire/messages.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { makeLeader, RawClient, startCluster } from '../scenario-helpers.js';

/** The nodes' replication window is this fraction of the real one, so that an overload needs fewer bytes. */
const SCALE = 1 / 8;
const RAFT = {
  append_bytes_in_flight_max: SCALE * DEFAULT_RAFT_SETTINGS.append_bytes_in_flight_max,
  append_bytes_max: SCALE * DEFAULT_RAFT_SETTINGS.append_bytes_max,
  run_bytes_max: SCALE * DEFAULT_RAFT_SETTINGS.run_bytes_max,
  uncommitted_bytes_max: SCALE * DEFAULT_RAFT_SETTINGS.uncommitted_bytes_max,
};
const JOB = Buffer.alloc(16_000);
const LONG_MS = 600_000;

describe('flow control on a shard with slow disks', () => {
  let cluster: SimulatedCluster;

  async function start(shards = 1, seed = 1): Promise<void> {
    cluster = await startCluster({ shards, raft: RAFT, segment_bytes: 32 << 20 }, seed);
    await makeLeader(cluster, 'n1', ...cluster.groups);
  }

  function slowDisks(ms: number): void {
    for (const id of cluster.ids) cluster.disk(id).faults.slow({ operation: 'sync', ms });
  }

  async function connect(name: string, options: Partial<ConnectOptions> = {}): Promise<Cluster> {
    const client = await cluster.result(cluster.client(name, options));
    await cluster.result(client.queue('first').produce(0));
    return client;
  }

  /** Adds `count` jobs at once, and counts how the calls end. */
  function produce(client: Cluster, count: number, counts: Record<string, number> = {}, queue = 'images') {
    const add = (outcome: string) => {
      counts[outcome] = (counts[outcome] ?? 0) + 1;
    };
    for (let i = 0; i < count; i++)
      client
        .queue(queue)
        .produce(JOB)
        .then(
          () => add('added'),
          ({ code, definite }: ConcordError) => add(definite ? code : 'unknown'),
        );
    return counts;
  }

  /** A client without flow control, as those of earlier releases are. */
  async function connectRaw(ttl_ms: number) {
    const raw = await new RawClient(cluster, 'n1').waitUntilConnected();
    const header = { confirmed: 0, fence: '', principal: '' };
    const open = { ...header, group: 'c', session: 0, lane: 0, deadline_ms: 5000, name: '' };
    const envelope = encodeEnvelope({
      ...open,
      operation: OPERATIONS['session.open'].number,
      body: encode(['raw', ttl_ms]),
    });
    const reply = (await raw.request({ kind: 'command', correlation: 1, envelope })) as MessageOf<'reply'>;
    const session = decode(reply.result) as number;
    let lane = 0;
    return {
      raw,
      session,
      enqueue(bytes: number, deadline_ms = LONG_MS): void {
        const body = encode([Buffer.alloc(bytes)]);
        const command = { ...header, group: 's0', session, lane: ++lane, deadline_ms, name: 'images', body };
        const envelope = encodeEnvelope({ ...command, operation: OPERATIONS['queue.enqueue'].number });
        raw.send({ kind: 'command', correlation: 1000 + lane, envelope });
      },
      /** The outcomes of the enqueues so far: 'added' or an error code. */
      outcomes: () =>
        raw.received.flatMap((message) => {
          if (!('correlation' in message) || message.correlation <= 1000 || message.kind === 'pong') return [];
          if (message.kind !== 'reply') return [message.kind === 'failure' ? message.code : message.kind];
          return [message.ok ? 'added' : (decode(message.result) as [string])[0]];
        }),
    };
  }

  it('answers most of the stored jobs in time, and fails the excess definitely, under a lasting overload', async () => {
    const total = { added: 0, unknown: 0 };
    // The share of unknown outcomes in a single run varies from 2 to 15 %.
    for (let seed = 1; seed <= 10; seed++) {
      await start(1, seed);
      const client = await connect('producer', { timeout_ms: 3000 });
      slowDisks(250);
      const counts: Record<string, number> = {};
      for (let step = 0; step < 150; step++) {
        produce(client, 8, counts);
        await cluster.advance(100);
      }
      await cluster.advance(3500);
      // A leader rejects a command with a definite DEADLINE if its time ends while it waits for its turn.
      const { added = 0, unknown = 0, OVERLOADED = 0, DEADLINE = 0 } = counts;
      expect(added + unknown + OVERLOADED + DEADLINE).to.equal(1200);
      expect(added).to.be.above(150);
      total.added += added;
      total.unknown += unknown;
    }
    expect(total.unknown).to.be.below(total.added / 10);
  });

  it('keeps acknowledging cache writes under a lasting overload, and serves another client right after it', async () => {
    await start();
    const client = await connect('writer');
    const bystander = await connect('bystander');
    await cluster.result(client.cache({ durability: 'memory' }).set('first', 0));
    slowDisks(400);
    const codes: string[] = [];
    for (let step = 0; step < 250; step++) {
      if (step === 150) codes.length = 0;
      for (let i = 0; i < 14; i++)
        client
          .cache({ durability: 'memory' })
          .set(`key-${step}-${i}`, JOB)
          .then(
            () => codes.push('ok'),
            ({ code }: ConcordError) => codes.push(code),
          );
      await cluster.advance(100);
    }
    const countOf = (code: string) => codes.filter((other) => other === code).length;
    expect(countOf('ok'), 'successes in the last 10 s').to.be.above(60);
    expect(countOf('TIMEOUT')).to.be.below(countOf('ok') / 2);
    expect(countOf('OVERLOADED'), 'immediate refusals').to.be.above(countOf('TIMEOUT'));
    await cluster.advance(5000);
    await cluster.result(bystander.cache({ durability: 'memory' }).set('small', 1));
  });

  it("runs a worker's commands before the backlog of adds in its own client", async () => {
    await start();
    const client = await connect('both', { timeout_ms: LONG_MS });
    const mail = client.queue('mail');
    await cluster.result(mail.produce('hello'));
    slowDisks(250);
    const counts = produce(client, 300);
    await cluster.advance(1000);
    const [job] = await cluster.result(mail.consume());
    await cluster.result(job?.ack() ?? Promise.reject(new Error('no job')));
    expect(counts['added']).to.be.below(100);
  });

  it('keeps the order of an add and an ack during a short burst', async () => {
    await start();
    const client = await connect('both');
    await cluster.result(client.queue('mail').produce('hello'));
    const [job] = await cluster.result(client.queue('mail').consume());
    const counts = produce(client, 30);
    await cluster.result(job?.ack() ?? Promise.reject(new Error('no job')));
    expect(counts).to.deep.equal({ added: 30 });
  });

  it('sends the backlog of an overloaded client before it closes', async () => {
    await start();
    const client = await connect('producer');
    slowDisks(20);
    const counts = produce(client, 200);
    await cluster.advance(700);
    expect(counts['added']).to.be.below(150);
    await cluster.result(client.close());
    expect(counts).to.deep.equal({ added: 200 });
  });

  it('refuses no command of clients without flow control, and serves a bystander before their backlog', async () => {
    await start();
    const bystander = await connect('bystander');
    const producers: Awaited<ReturnType<typeof connectRaw>>[] = [];
    for (let i = 0; i < 6; i++) producers.push(await connectRaw(LONG_MS));
    await cluster.advance(500);
    slowDisks(100);
    for (const producer of producers) for (let i = 0; i < 16; i++) producer.enqueue(60_000);
    await cluster.advance(300);
    const outcomes = () => producers.flatMap((producer) => producer.outcomes());
    await cluster.result(bystander.queue('mail').produce('hello'));
    expect(outcomes().length).to.be.below(12);
    await cluster.until(() => outcomes().length >= 96, LONG_MS);
    expect(outcomes()).to.deep.equal(Array(96).fill('added'));
  });

  it('gives a client its share beside a client without flow control', async () => {
    await start();
    const client = await connect('producer', { timeout_ms: LONG_MS });
    const greedy = await connectRaw(LONG_MS);
    await cluster.advance(500);
    slowDisks(100);
    for (let i = 0; i < 200; i++) greedy.enqueue(JOB.length);
    const counts = produce(client, 200);
    await cluster.until(() => greedy.outcomes().length >= 120, LONG_MS);
    expect(counts['added']).to.be.above(90);
  });

  it('fails no call of a single burst before its timeout', async () => {
    await start();
    const client = await connect('producer', { timeout_ms: 4000 });
    slowDisks(250);
    const counts = produce(client, 100);
    await cluster.advance(300);
    produce(client, 100, counts);
    await cluster.advance(3600);
    expect(Object.keys(counts)).to.deep.equal(['added']);
  });

  it('cancels the adds whose deadline passes while they wait, and runs the later commands of their session', async () => {
    await start();
    const producer = await connectRaw(LONG_MS);
    await cluster.advance(500);
    slowDisks(500);
    for (let i = 0; i < 3; i++) producer.enqueue(50_000);
    for (let i = 0; i < 2; i++) producer.enqueue(50_000, 200);
    producer.enqueue(10);
    await cluster.until(() => producer.outcomes().length >= 6, LONG_MS);
    expect(producer.outcomes()).to.deep.equal(['added', 'added', 'added', 'DEADLINE', 'DEADLINE', 'added']);
  });

  it('keeps a session whose keepalives are behind unread commands, and expires it once they have been read', async () => {
    await start();
    const producer = await connectRaw(2000);
    await cluster.advance(200);
    slowDisks(500);
    for (let i = 0; i < 24; i++) producer.enqueue(900_000);
    const isOpen = () => cluster.node('n1').groups.sessions.isOpen(producer.session);
    for (let correlation = 2; producer.outcomes().length < 24 && isOpen(); correlation++) {
      producer.raw.send({ kind: 'keepalive', correlation, session: producer.session });
      await cluster.advance(600);
    }
    expect(producer.outcomes()).to.deep.equal(Array(24).fill('added'));
    await cluster.advance(5000);
    expect(isOpen()).to.equal(false);
  });

  it('serves locks and every shard while many shards of one leader fill its links', async () => {
    await start(12);
    const client = await connect('producer', { timeout_ms: LONG_MS });
    const bystander = await connect('bystander');
    const queueByShard = new Map(Array.from({ length: 200 }, (_, i) => [client.groupOf(`q${i}`), `q${i}`]));
    slowDisks(100);
    const counts = [...queueByShard.values()].map((queue) => produce(client, 50, {}, queue));
    const added = () => counts.map((count) => count['added'] ?? 0);
    await cluster.until(() => Math.max(...added()) >= 10, LONG_MS);
    const lock = await cluster.result(bystander.lock('deploy').acquire());
    await cluster.result(lock.release());
    expect(Math.max(...added()), 'the most jobs of one shard when the lock is released').to.be.below(35);
    await cluster.until(() => Math.max(...added()) >= 50, LONG_MS);
    expect(Math.min(...added()), 'the fewest jobs of one shard when another has finished').to.be.above(20);
  });
});

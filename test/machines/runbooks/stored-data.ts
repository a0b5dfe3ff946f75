/**
 * Checks that a cluster has the data of all earlier rounds, and stores one more round: messages in every shard, a key,
 * a semaphore, a fencing token and files. Arguments: the number of earlier rounds, the comma-separated rounds that have
 * large files, a node's address, and for TLS the cert, key and CA files.
 */
import { deepStrictEqual, ok } from 'node:assert';
import { connect } from '../../../protocol/client/index.js';
import { realEnv } from '../../../protocol/platform/real-env.js';
import { readCredentials } from '../../../protocol/tls/certificate-files.js';
import { TlsNetwork } from '../../../protocol/tls/network.js';
import { listFiles } from './file-contents.js';

const QUEUE_COUNT = 16;

const [count = '0', largeRounds = '', address = '', cert, key = '', ca = ''] = process.argv.slice(2);
const env = realEnv();
const network =
  cert === undefined ? env.network : new TlsNetwork(readCredentials({ cert, key, ca, tls_name: '', data: '' }));
const cluster = await connect({ nodes: [address], env: { ...env, network }, timeout_ms: 60_000 });
const rounds = Array.from({ length: Number(count) }, (_, round) => round);
const queues = Array.from({ length: QUEUE_COUNT }, (_, index) => cluster.queue<number>(`stored${index}`));
const filesOf = (round: number) => listFiles(round, largeRounds.split(',').includes(`${round}`));
const token = await cluster.withLock('stored', (lock) => lock.token);

await Promise.all([
  ...queues.map(async (queue, index) => {
    const bodies = (await queue.peek({ n: 100 })).map(({ body }) => body);
    deepStrictEqual(bodies, rounds, `the queue stored${index} holds [${bodies}] instead of [${rounds}]`);
  }),
  ...rounds.map(async (round) => {
    const name = `stored${round}`;
    deepStrictEqual(await cluster.cache().get(name), round, `the key ${name} has lost its value`);
    ok(
      token > Number(await cluster.cache().get(`${name}-token`)),
      `the lock's token has not risen since round ${round}`,
    );
    await (await cluster.semaphore(name).acquire(round + 1, { wait_ms: 0 })).release();
    for (const { path, content } of filesOf(round))
      ok(content.equals(Buffer.concat(await cluster.files.get(path).toArray())), `the file ${path} has changed`);
  }),
]);

const next = rounds.length;
await Promise.all([
  ...queues.map((queue) => queue.produce(next)),
  cluster.cache().set(`stored${next}`, next, { durability: 'quorum' }),
  cluster.cache().set(`stored${next}-token`, token, { durability: 'quorum' }),
  cluster.semaphore(`stored${next}`).setLimit(next + 1),
  ...filesOf(next).map(({ path, content }) => cluster.files.put(path, content)),
]);
await cluster.close();

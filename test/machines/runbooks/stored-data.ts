/**
 * Checks that a cluster has the data of all earlier rounds, and stores one more round: messages in every shard, a key
 * and a file. Arguments: the number of earlier rounds, a node's address, and for TLS the cert, key and CA files.
 */
import { deepStrictEqual } from 'node:assert';
import { connect } from '../../../protocol/client/index.js';
import { realEnv } from '../../../protocol/platform/real-env.js';
import { readCredentials } from '../../../protocol/tls/certificate-files.js';
import { TlsNetwork } from '../../../protocol/tls/network.js';

const QUEUE_COUNT = 16;
const FILE_BYTES = 100_000;

const [count = '0', address = '', cert, key = '', ca = ''] = process.argv.slice(2);
const env = realEnv();
const network = cert === undefined ? env.network : new TlsNetwork(readCredentials({ cert, key, ca, tls_name: '' }));
const cluster = await connect({ nodes: [address], env: { ...env, network }, timeout_ms: 60_000 });
const rounds = Array.from({ length: Number(count) }, (_, round) => round);
const queues = Array.from({ length: QUEUE_COUNT }, (_, index) => cluster.queue<number>(`stored${index}`));
const contentOf = (round: number) => Buffer.alloc(FILE_BYTES, `round ${round}`);

await Promise.all([
  ...queues.map(async (queue, index) => {
    const bodies = (await queue.peek({ n: 100 })).map(({ body }) => body);
    deepStrictEqual(bodies, rounds, `the queue stored${index} holds [${bodies}] instead of [${rounds}]`);
  }),
  ...rounds.map(async (round) => {
    const name = `stored${round}`;
    deepStrictEqual(await cluster.cache().get(name), round, `the key ${name} has lost its value`);
    const content = Buffer.concat(await cluster.files.get(name).toArray());
    deepStrictEqual(content, contentOf(round), `the file ${name} has changed`);
  }),
]);

const next = rounds.length;
await Promise.all([
  ...queues.map((queue) => queue.produce(next)),
  cluster.cache().set(`stored${next}`, next, { durability: 'quorum' }),
  cluster.files.put(`stored${next}`, contentOf(next)),
]);
await cluster.close();

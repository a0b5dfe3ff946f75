/**
 * Floods a cluster with enqueues until standard input closes. Arguments: the number of enqueues in flight, the body
 * size in bytes, and the node addresses. Reads its secret from CONCORD_SECRET.
 */
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../protocol/client/index.js';

const CLIENT_COUNT = 4;

const [inFlight = '', bytes = '', ...nodes] = process.argv.slice(2);
const secret = process.env['CONCORD_SECRET'] ?? '';
const body = 'x'.repeat(Number(bytes));
const clients = await Promise.all(Array.from({ length: CLIENT_COUNT }, () => connect({ nodes, secret })));
for (let i = 0; i < Number(inFlight); i++) {
  const queue = clients[i % CLIENT_COUNT]?.queue('rude');
  void (async () => {
    for (;;) await queue?.produce(body, { timeout_ms: 60_000 }).catch(() => sleep(100));
  })();
}
process.stdout.write('flooding\n');
process.stdin.resume();
await once(process.stdin, 'end');
process.exit();

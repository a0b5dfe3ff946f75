/**
 * Connects many clients simultaneously, as happens when their machines restart after a power failure. A rejected client
 * retries after a short delay, like the client library.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../protocol/client/index.js';
import type { Env } from '../../protocol/platform/env.js';
import { realEnv } from '../../protocol/platform/real-env.js';
import { SecretNetwork } from '../../protocol/tls/secret-network.js';
import { dial } from '../../protocol/wire/connection.js';
import { PROTOCOL_VERSION } from '../../protocol/wire/messages.js';

const [count = '0', ...addresses] = process.argv.slice(2);
const secrets = (process.env['SECRETS'] ?? '').split(' ');
const RETRY_DELAY_MS = 1000;

// Connect once beforehand, so that the nodes' certificate authority is discovered only once.
const env: Env = { ...realEnv(), network: new SecretNetwork(secrets[0] ?? '') };
await (await connect({ nodes: addresses, env, timeout_ms: 30_000 })).close();

let attempts = 0;

/** Makes one connection attempt, and resolves with true if the node accepts it. The connection stays open. */
function tryConnect(clientIndex: number): Promise<boolean> {
  attempts++;
  const hello = {
    kind: 'hello',
    protocol: PROTOCOL_VERSION,
    ...{ cluster: '', role: 'client', id: `crowd-${clientIndex}`, incarnation: '', bootstrapped: false, address: '' },
    ...{ features: [], auth: Buffer.from(secrets[clientIndex % secrets.length] ?? ''), recorded: '', as_of: 0, to: '' },
  } as const;
  return new Promise((resolve) => {
    dial(env, addresses[clientIndex % addresses.length] ?? '', hello, {
      onReady: () => resolve(true),
      onMessage() {},
      onClose: () => resolve(false),
    });
  });
}

const startedAt = performance.now();
const connectTimes = await Promise.all(
  Array.from({ length: Number(count) }, async (_, clientIndex) => {
    while (!(await tryConnect(clientIndex))) await sleep(RETRY_DELAY_MS * (0.5 + Math.random()));
    return performance.now() - startedAt;
  }),
);
process.stdout.write(
  `${JSON.stringify({ served: connectTimes.length, attempts, last_ms: Math.round(Math.max(...connectTimes)) })}\n`,
);
process.exit(0);

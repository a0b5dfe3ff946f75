/** Many clients that come at once, as after a power cut in another room. Who is turned away comes again a little later, as the client library does. */
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../protocol/client/index.js';
import { dial } from '../../protocol/connection.js';
import type { Env } from '../../protocol/env.js';
import { PROTOCOL_VERSION } from '../../protocol/messages.js';
import { realEnv } from '../../protocol/tcp.js';
import { SecretNetwork } from '../../protocol/tls/secret-network.js';

const [count = '0', ...addresses] = process.argv.slice(2);
const secrets = (process.env['SECRETS'] ?? '').split(' ');
const PAUSE_MS = 1000;

// What vouches for the nodes is found out once.
const env: Env = { ...realEnv(), network: new SecretNetwork(secrets[0] ?? '') };
await (await connect({ nodes: addresses, env, timeout_ms: 30_000 })).close();

let attempts = 0;

/** Resolves with whether a node has welcomed it. The connection stays. */
function attempt(number: number): Promise<boolean> {
  attempts++;
  const hello = {
    kind: 'hello',
    protocol: PROTOCOL_VERSION,
    ...{ cluster: '', role: 'client', id: `crowd-${number}`, incarnation: '', bootstrapped: false, address: '' },
    ...{ features: [], auth: Buffer.from(secrets[number % secrets.length] ?? ''), recorded: '', as_of: 0, to: '' },
  } as const;
  return new Promise((resolve) => {
    dial(env, addresses[number % addresses.length] ?? '', hello, {
      onReady: () => resolve(true),
      onMessage() {},
      onClose: () => resolve(false),
    });
  });
}

const started = performance.now();
const times = await Promise.all(
  Array.from({ length: Number(count) }, async (_, number) => {
    while (!(await attempt(number))) await sleep(PAUSE_MS * (0.5 + Math.random()));
    return performance.now() - started;
  }),
);
process.stdout.write(
  `${JSON.stringify({ served: times.length, attempts, last_ms: Math.round(Math.max(...times)) })}\n`,
);
process.exit(0);

/** Measures the rate at which clients acquire and release locks. */
import { connect as connectHttp2 } from 'node:http2';
import { setImmediate as nextCallback } from 'node:timers/promises';
import { connect } from '../../../protocol/client/index.js';
import { callEtcd, encodeFieldHeader, findEtcdLeader } from '../compare/etcd.js';
import type { Target } from './clients.js';

export interface LockClient {
  withLock(name: string, run: () => Promise<void>): Promise<unknown>;
  close(): Promise<unknown>;
}

/** The load with the highest rate is first, because it warms up the servers soonest. */
export const LOCK_LOADS = [
  { title: 'Uncontended locks, 16 clients', clientCount: 16, lockCount: 16 },
  { title: 'Contended lock, 16 clients', clientCount: 16, lockCount: 1 },
  { title: 'Uncontended lock, 1 client', clientCount: 1, lockCount: 1 },
] as const;

/** Longer than any measurement, so that a lease needs no renewal. */
const LEASE_SECONDS = 3600;
let leaseCount = 0;

export async function createLockConnector({ system, addresses }: Target): Promise<() => Promise<LockClient>> {
  if (system === 'Concord') return () => connect({ nodes: addresses });
  const leader = await findEtcdLeader(addresses);
  return () => connectEtcdLocks(leader);
}

/** Uses etcd's lock service. The lock of etcd3 cannot wait, and costs a new lease for each acquisition. */
async function connectEtcdLocks(address: string): Promise<LockClient> {
  const session = connectHttp2(`http://${address}`);
  const call = (method: string, ...fields: (string | number)[]) =>
    callEtcd(session, address, method, encodeMessage(fields));
  const lease = ++leaseCount;
  await call('/etcdserverpb.Lease/LeaseGrant', LEASE_SECONDS, lease);
  return {
    async withLock(name, run) {
      await call('/v3lockpb.Lock/Lock', name, lease);
      await run();
      await call('/v3lockpb.Lock/Unlock', `${name}/${lease.toString(16)}`);
    },
    close: async () => session.destroy(),
  };
}

/** Encodes a protobuf message whose fields are numbered from 1. Wire type 0 is an integer, and 2 is a string. */
function encodeMessage(fields: readonly (string | number)[]): Buffer {
  return Buffer.concat(
    fields.flatMap((field, i) =>
      typeof field === 'number'
        ? [encodeFieldHeader((i + 1) << 3, field)]
        : [encodeFieldHeader(((i + 1) << 3) | 2, Buffer.byteLength(field)), Buffer.from(field)],
    ),
  );
}

/** Returns the acquisitions per second. @throws Error if two clients hold a lock at once */
export async function measureLocks(
  connectClient: () => Promise<LockClient>,
  prefix: string,
  { clientCount, lockCount }: { readonly clientCount: number; readonly lockCount: number },
  duration_ms: number,
): Promise<number> {
  const clients = await Promise.all(Array.from({ length: clientCount }, connectClient));
  // The first acquisitions are not measured, because they open the sessions.
  await Promise.all(clients.map((client, i) => client.withLock(`${prefix}-${i}`, async () => {})));
  const held = new Set<string>();
  let count = 0;
  const hold = async (name: string) => {
    if (held.has(name)) throw new Error(`lock ${name} had two holders`);
    held.add(name);
    await nextCallback();
    held.delete(name);
    count++;
  };
  const startedAt = performance.now();
  const repeat = async (client: LockClient, name: string) => {
    do await client.withLock(name, () => hold(name));
    while (performance.now() - startedAt < duration_ms);
  };
  await Promise.all(clients.map((client, i) => repeat(client, `${prefix}-${i % lockCount}`)));
  const perSecond = (count * 1000) / (performance.now() - startedAt);
  await Promise.all(clients.map((client) => client.close()));
  return perSecond;
}

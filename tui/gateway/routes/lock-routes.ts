/** The routes of locks. */
import { randomUUID } from 'node:crypto';
import * as z from 'zod';
import { decodeLock } from '../../../protocol/client/locks/lock-details.js';
import {
  LEASE_TTL,
  LOCK_MODE_WORDS,
  LOCK_MODES,
  lockModeWord,
  MIN_HOLD,
  NOTE,
} from '../../../protocol/schema/services/locks.js';
import { defineRoute, FENCE_HEADER, integer, runWait, schemaOf, WAIT_MS } from '../route.js';
import { parseIdempotencyKey } from '../validation.js';

const PARTY = {
  client: z.string().describe('The name of the client, or `lease` for a lease.'),
  mode: z.enum(LOCK_MODE_WORDS),
  age_ms: integer('The time since the grant, or since the start of the wait.'),
  left_ms: integer('The time until the hold or the wait expires, or null if it has no limit.').nullable(),
};
const LEASE = {
  lease: z.string().describe('Identifies the lease, on any gateway and for the same user.'),
  token: integer('The fencing token.'),
  fence: z.string().describe("The lock's percent-encoded name and token, for the header `Concord-Fence`."),
  ...schemaOf([LEASE_TTL]),
};
const BY_LEASE = { method: 'POST', body: { lease: LEASE.lease }, example: { lease: 'from acquire' } } as const;

export const LOCK_ROUTES = [
  defineRoute({
    id: 'acquireLock',
    method: 'POST',
    path: '/locks/{name}/acquire',
    summary: 'Acquire a lock, or fail with 409',
    headers: [...FENCE_HEADER, 'idempotency-key'],
    body: {
      mode: z.enum(['exclusive', 'shared']).default('exclusive'),
      ttl_ms: LEASE.ttl_ms.default(30_000),
      wait_ms: WAIT_MS.default(0),
      ...schemaOf([NOTE, MIN_HOLD]),
    },
    example: { ttl_ms: 30_000 },
    result: z.object({
      ...LEASE,
      waited_ms: integer('The lease began at least this long after the caller sent the request.'),
    }),
    run(call) {
      const { client, name, body } = call;
      const mode = body.mode === 'shared' ? LOCK_MODES.s : LOCK_MODES.x;
      const key = parseIdempotencyKey(call.request.headers);
      const request = { ...body, name, mode, key: key ?? randomUUID(), isRetryable: key !== undefined };
      return runWait(call, body.wait_ms, (options) => client.leases.acquire(request, options));
    },
  }),
  defineRoute({
    ...BY_LEASE,
    id: 'renewLock',
    path: '/locks/{name}/renew',
    summary: 'Restart the time of a lease',
    result: z.object(LEASE),
    run: ({ client, name, body, options }) => client.leases.renew(name, body.lease, options),
  }),
  defineRoute({
    ...BY_LEASE,
    id: 'releaseLock',
    path: '/locks/{name}/release',
    summary: 'Release a lock',
    result: z.object({ released: z.boolean().describe('Always true.') }),
    run: ({ client, name, body, options }) =>
      client.leases.release(name, body.lease, options).then(() => ({ released: true })),
  }),
  defineRoute({
    id: 'getLock',
    method: 'GET',
    path: '/locks/{name}',
    summary: 'Show the holders and waiters of a lock',
    result: z.object({
      token: integer('The fencing token, or null if the lock is not held.').nullable(),
      holders: z.array(z.object({ ...PARTY, note: z.string().nullable() })).describe('The first holders.'),
      waiters: z.array(z.object(PARTY)).describe('The first waiters, in the order in which they are served.'),
      holder_count: integer('The number of all holders.'),
      waiter_count: integer('The number of all waiters.'),
      delay_ms: integer(
        "How much longer the lock stays unavailable because of a minimum hold, or after a library client's session has ended.",
      ),
    }),
    async run({ cluster, name, options }) {
      const response = await cluster.read('lock.find', [name], options);
      const lock = response.value === null ? undefined : decodeLock(response.value);
      return {
        token: lock?.holderCount ? lock.token : null,
        holders: lock?.holders.map((holder) => ({ ...describeParty(holder), note: holder.note })) ?? [],
        waiters: lock?.queue.map(describeParty) ?? [],
        holder_count: lock?.holderCount ?? 0,
        waiter_count: lock?.waiterCount ?? 0,
        delay_ms: lock?.delay_ms ?? 0,
      };
    },
  }),
];

function describeParty({
  client,
  mode,
  age,
  left,
}: {
  client: string;
  mode: number;
  age: number;
  left: number | null;
}) {
  return { client, mode: lockModeWord(mode) ?? LOCK_MODE_WORDS.x, age_ms: age, left_ms: left };
}

/** The routes of locks. */
import * as z from 'zod';
import { LIMITS } from '../../../protocol/limits.js';
import { LOCK_MODES, NOTE } from '../../../protocol/schema/services/locks.js';
import { GATEWAY_LIMITS } from './limits.js';
import { defineRoute, FENCE_HEADER, integer, runWait, schemaOf, WAIT_MS } from './route.js';

const LEASE = {
  lease: z.string().describe('Identifies the lease, on the gateway that granted it and for the same secret.'),
  token: integer('The fencing token.'),
  fence: z.string().describe("The lock's percent-encoded name and token, for the header `Concord-Fence`."),
  ttl_ms: integer(
    'How long the lease lasts after its grant and after each renewal.',
    GATEWAY_LIMITS.lease_ms_min,
    LIMITS.ttl_ms_max,
  ),
};
const BY_LEASE = { method: 'POST', body: { lease: LEASE.lease }, example: { lease: 'from acquire' } } as const;

export const LOCK_ROUTES = [
  defineRoute({
    id: 'acquireLock',
    method: 'POST',
    path: '/locks/{name}/acquire',
    summary: 'Acquire a lock, or fail with 409',
    headers: FENCE_HEADER,
    body: {
      mode: z.enum(['exclusive', 'shared']).default('exclusive'),
      ttl_ms: LEASE.ttl_ms.default(30_000),
      wait_ms: WAIT_MS.default(0),
      ...schemaOf([NOTE]),
    },
    example: { ttl_ms: 30_000 },
    result: z.object({
      ...LEASE,
      waited_ms: integer('The lease began at least this long after the caller sent the request.'),
    }),
    run(call) {
      const { client, name, body } = call;
      const mode = body.mode === 'shared' ? LOCK_MODES.s : LOCK_MODES.x;
      return runWait(call, body.wait_ms, (options) => client.leases.acquire({ ...body, name, mode }, options));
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
];

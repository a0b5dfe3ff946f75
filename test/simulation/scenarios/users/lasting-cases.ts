/**
 * Test cases for revoking a user's permission during a blocking operation or a hold: how to start each, and how another
 * user can detect its end.
 */
import type { Cluster, JobEvent } from '../../../../protocol/client/types.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../../../protocol/schema/operations.js';
import { HELD_LINE_STATE, TAKE_MODE } from '../../../../protocol/schema/services/cache.js';
import { LOCK_MODES } from '../../../../protocol/schema/services/locks.js';
import { type BullMQKeyKind, bullMQKeyOf } from '../../../../protocol/schema/services/queues/bullmq-format.js';
import { bullMQJob } from '../../../support/services/bullmq-jobs.js';
import { takeNearCopy } from '../cache/near-copy.js';

const LONG_WAIT_MS = 60_000;
const EXPIRING_ID = { dedup: 'id', ttl_ms: 10 * LONG_WAIT_MS };
const { s: S, x: X } = LOCK_MODES;

/** The resource name (queue, lock, semaphore or key) and the clients of one test case. */
export interface PermissionCaseContext {
  readonly resourceName: string;
  /** The client of the user whose permissions change. */
  readonly userClient: Cluster;
  /** The client with which that user sends `line.take`. With a long session TTL, it is logged as `line.peek`. */
  readonly userCacheClient: Cluster;
  readonly otherClient: Cluster;
  /** A client of the other user whose session TTL is short enough to own cache lines. */
  readonly lineOwner: Cluster;
}

export interface WaitCase {
  /** Makes the resource unavailable, so that `wait` blocks. The result is passed to `unblock`. */
  block?(context: PermissionCaseContext): Promise<unknown>;
  wait(context: PermissionCaseContext): Promise<unknown>;
  /** Makes the resource that the user waits for available. */
  unblock(context: PermissionCaseContext, blocked: unknown): Promise<unknown>;
  /**
   * Returns true if the resource that `unblock` provided was not given to the waiting user. Omitted if the operation
   * acquires nothing.
   */
  isStillAvailable?(context: PermissionCaseContext): Promise<boolean>;
  /** True if the operation needs no permission, so that only the removal of the user ends it. */
  readonly isAlwaysPermitted?: true;
  /** The error code with which the wait fails if its user is removed. Default: FORBIDDEN. */
  readonly userRemovalError?: string;
}

export interface HoldCase {
  hold(context: PermissionCaseContext): Promise<unknown>;
  isFree(context: PermissionCaseContext): Promise<boolean>;
  /** How long the hold can outlast the removal of its user, ms. Default: one second. */
  readonly releaseAfterRemoval_ms?: number;
}

const LONG_TIMEOUT_OPTIONS = { timeout_ms: LONG_WAIT_MS };
const queueOptions = (queue: string) => ({ ...LONG_TIMEOUT_OPTIONS, queue });
const keyOptions = (key: string) => ({ ...LONG_TIMEOUT_OPTIONS, key });
const succeeds = (call: Promise<unknown>) =>
  call.then(
    () => true,
    () => false,
  );

const acquire = (client: Cluster, name: string, mode: number, wait_ms = 0, owner = 1) =>
  client.command('lock.acquire', [owner, [[name, mode]], wait_ms, 0, 0, 0, ''], LONG_TIMEOUT_OPTIONS);
const unlock = ({ otherClient, resourceName }: PermissionCaseContext) =>
  otherClient.command('lock.release', [1, resourceName, 0, 0]);
const isLockFree = ({ otherClient, resourceName }: PermissionCaseContext) =>
  succeeds(acquire(otherClient, resourceName, X, 0, 2));

const acquirePermit = (client: Cluster, name: string, wait_ms = 0) =>
  client.command('sem.acquire', [1, name, 1, wait_ms], LONG_TIMEOUT_OPTIONS);
const isPermitFree = ({ otherClient, resourceName }: PermissionCaseContext) =>
  succeeds(acquirePermit(otherClient, resourceName));

const enqueue = ({ otherClient, resourceName }: PermissionCaseContext) =>
  otherClient.queue(resourceName).enqueue('job');
const hasOneMessage = async ({ otherClient, resourceName }: PermissionCaseContext) =>
  (await otherClient.queue(resourceName).size()) === 1;
const createMessageCase = (wait: WaitCase['wait']): WaitCase => ({
  wait,
  unblock: enqueue,
  isStillAvailable: hasOneMessage,
});

const createEventCase = (wait: WaitCase['wait']): WaitCase => ({
  block: ({ otherClient, resourceName }) => otherClient.queue(resourceName).settings({ keep_ms: LONG_WAIT_MS }),
  wait,
  async unblock(context) {
    await enqueue(context);
    await (await context.otherClient.queue(context.resourceName).consume())[0]?.ack();
  },
});

const requestLoadLease = async (client: Cluster, key: string) =>
  (await client.command('line.load', [LONG_WAIT_MS, true], keyOptions(key))).value as ResultOf<'line.load'>;
const isLoadLeaseFree = ({ otherClient, resourceName }: PermissionCaseContext) =>
  succeeds(otherClient.command('line.load', [1, true], { key: resourceName, timeout_ms: 100 }));

/** Builds a case in which the other user holds the cache line and ignores the recall until `unblock`. */
const createCacheLineCase = (wait: WaitCase['wait'], mode: number = TAKE_MODE.X): WaitCase => ({
  block: async ({ lineOwner, resourceName }) =>
    ((await lineOwner.command('line.take', [mode, 0], keyOptions(resourceName))).value as readonly number[])[0],
  wait,
  unblock: ({ lineOwner, resourceName }, grant) =>
    lineOwner.command(
      'line.give',
      [[resourceName, grant as number, HELD_LINE_STATE.I, 0, null]],
      keyOptions(resourceName),
    ),
  isStillAvailable: async ({ otherClient, resourceName }) =>
    (await otherClient.read('line.find', [], keyOptions(resourceName))).value === null,
});

/** Builds a case in which a BullMQ queue has the job `held`, and the other user owns the queue's cache key for `id`. */
function createBullMQCase<N extends OperationName>(
  kind: BullMQKeyKind,
  operation: N,
  argument: ArgumentOf<N>,
): WaitCase {
  const queueOf = ({ resourceName }: PermissionCaseContext) => `${resourceName}{bull}`;
  const onKey = (context: PermissionCaseContext) => ({
    ...context,
    resourceName: bullMQKeyOf(queueOf(context), kind, 'id'),
  });
  const lineCase = createCacheLineCase((context) =>
    context.userClient.command(operation, argument, queueOptions(queueOf(context))),
  );
  return {
    async block(context) {
      await context.otherClient.command(
        'bullmq.add',
        [0, [bullMQJob('held', EXPIRING_ID)], []],
        queueOptions(queueOf(context)),
      );
      return lineCase.block?.(onKey(context));
    },
    wait: lineCase.wait,
    unblock: (context, grant) => lineCase.unblock(onKey(context), grant),
    isStillAvailable: (context) => hasOneMessage({ ...context, resourceName: queueOf(context) }),
  };
}

/** Each lease request needs an owner of its own. The other cases use owner 1. */
let lastLeaseOwner = 1;
const awaitLease = ({ userClient, resourceName }: { userClient: Cluster; resourceName: string }) =>
  userClient.command(
    'lease.acquire',
    [resourceName, resourceName, ++lastLeaseOwner, X, 3_600_000, LONG_WAIT_MS, ''],
    LONG_TIMEOUT_OPTIONS,
  );

export const WAIT_CASES: Partial<Record<OperationName, WaitCase>> = {
  'queue.dequeue': createMessageCase(({ userClient, resourceName }) =>
    userClient.command('queue.dequeue', [LONG_WAIT_MS], queueOptions(resourceName)),
  ),
  'queue.take': createMessageCase(({ userClient, resourceName }) =>
    userClient.command('queue.take', [LONG_WAIT_MS], queueOptions(resourceName)),
  ),
  'queue.consume': createMessageCase(({ userClient, resourceName }) =>
    userClient.command('queue.consume', [1, LONG_WAIT_MS, 0, false], queueOptions(resourceName)),
  ),
  'queue.work': createMessageCase(({ userClient, resourceName }) =>
    userClient.command('queue.work', [[], 1, LONG_WAIT_MS, 0, false], queueOptions(resourceName)),
  ),
  'lock.acquire': {
    block: ({ otherClient, resourceName }) => acquire(otherClient, resourceName, X),
    wait: ({ userClient, resourceName }) => acquire(userClient, resourceName, X, LONG_WAIT_MS),
    unblock: unlock,
    isStillAvailable: isLockFree,
  },
  'lease.acquire': {
    block: ({ otherClient, resourceName }) => acquire(otherClient, resourceName, X),
    wait: awaitLease,
    unblock: unlock,
    isStillAvailable: isLockFree,
  },
  'lock.convert': {
    block: ({ userClient, otherClient, resourceName }) =>
      Promise.all([acquire(otherClient, resourceName, S), acquire(userClient, resourceName, S)]),
    wait: ({ userClient, resourceName }) =>
      userClient.command('lock.convert', [1, resourceName, X, LONG_WAIT_MS, 0], LONG_TIMEOUT_OPTIONS),
    unblock: unlock,
    isStillAvailable: isLockFree,
  },
  'lock.news': {
    wait: ({ userClient }) => userClient.command('lock.news', [0, LONG_WAIT_MS], LONG_TIMEOUT_OPTIONS),
    unblock: ({ userClient }) => succeeds(userClient.command('lock.news', [0, 0])),
    isAlwaysPermitted: true,
  },
  'sem.acquire': {
    block: ({ otherClient, resourceName }) =>
      otherClient.command('sem.set', [resourceName, 1]).then(() => acquirePermit(otherClient, resourceName)),
    wait: ({ userClient, resourceName }) => acquirePermit(userClient, resourceName, LONG_WAIT_MS),
    unblock: ({ otherClient, resourceName }) => otherClient.command('sem.release', [1, resourceName, 1]),
    isStillAvailable: isPermitFree,
  },
  'line.take': createCacheLineCase(({ userCacheClient, resourceName }) =>
    userCacheClient.command('line.take', [TAKE_MODE.S, 0], keyOptions(resourceName)),
  ),
  'line.peek': createCacheLineCase(({ userClient, resourceName }) =>
    userClient.command('line.peek', [], keyOptions(resourceName)),
  ),
  'line.read': createCacheLineCase(({ userClient, resourceName }) =>
    userClient.command('line.read', [], keyOptions(resourceName)),
  ),
  'line.write': createCacheLineCase(({ userClient, resourceName }) =>
    userClient.command('line.write', [encode(1), 0, null], keyOptions(resourceName)),
  ),
  'line.batch': createCacheLineCase(async ({ userClient, resourceName }) => {
    const write = () => userClient.cache().set(resourceName, 1, LONG_TIMEOUT_OPTIONS);
    // A client's first concurrent writes are sent alone, and the next write follows its empty batch.
    const expireOther = () => userClient.cache().delete(`${resourceName}:other`);
    await Promise.all([expireOther(), expireOther()]);
    await expireOther();
    return Promise.all([write(), write()]);
  }),
  'line.update': createCacheLineCase(({ userClient, resourceName }) =>
    userClient.command('line.update', [encode(1), 0], keyOptions(resourceName)),
  ),
  'line.increment': createCacheLineCase(({ userClient, resourceName }) =>
    userClient.command('line.increment', [1, 0], keyOptions(resourceName)),
  ),
  'line.expire': createCacheLineCase(({ userClient, resourceName }) =>
    userClient.command('line.expire', [1000], keyOptions(resourceName)),
  ),
  'line.ttl': createCacheLineCase(({ userClient, resourceName }) =>
    userClient.command('line.ttl', [], keyOptions(resourceName)),
  ),
  'line.bind': createCacheLineCase(({ userClient, resourceName }) =>
    userClient.command('line.bind', [encode(1), 0, null], keyOptions(resourceName)),
  ),
  'line.load': {
    block: ({ otherClient, resourceName }) => requestLoadLease(otherClient, resourceName),
    wait: ({ userClient, resourceName }) => requestLoadLease(userClient, resourceName),
    unblock: ({ otherClient, resourceName }) => otherClient.cache().delete(resourceName),
    isStillAvailable: isLoadLeaseFree,
  },
  'line.fill': createCacheLineCase(async ({ userClient, resourceName }) => {
    const [_verdict, lease] = await requestLoadLease(userClient, resourceName);
    return userClient.command('line.fill', [lease, encode(1), 0], keyOptions(resourceName));
  }, TAKE_MODE.S),
  'transaction.commit': createCacheLineCase(({ userClient, resourceName }) =>
    userClient.transaction({ set: [{ key: resourceName, value: 1 }] }, LONG_TIMEOUT_OPTIONS),
  ),
  'bullmq.work': createMessageCase(({ userClient, resourceName }) =>
    userClient.command(
      'bullmq.work',
      [
        0,
        [],
        [
          ['most', 1],
          ['wait_ms', LONG_WAIT_MS],
        ],
      ],
      queueOptions(resourceName),
    ),
  ),
  'bullmq.add': createBullMQCase('deduplication', 'bullmq.add', [0, [bullMQJob('', EXPIRING_ID), bullMQJob('')], []]),
  'bullmq.change': createBullMQCase('deduplication', 'bullmq.change', ['held', 'remove', []]),
  'bullmq.manage': createBullMQCase('deduplication', 'bullmq.manage', ['drain', [['state', 'waiting']]]),
  'bullmq.schedule': createBullMQCase('scheduler', 'bullmq.schedule', ['id', 'upsert', [['every', 1000]]]),
};

export const HOLD_CASES: Partial<Record<OperationName, HoldCase>> = {
  'queue.consume': {
    hold: (context) => enqueue(context).then(() => context.userClient.queue(context.resourceName).consume()),
    isFree: async ({ otherClient, resourceName }) =>
      (await otherClient.queue(resourceName).consume())[0]?.failures === 0,
  },
  'queue.work': {
    hold: (context) =>
      enqueue(context).then(() =>
        context.userClient.command('queue.work', [[], 1, 0, 0, true], queueOptions(context.resourceName)),
      ),
    isFree: async ({ otherClient, resourceName }) =>
      (await otherClient.queue(resourceName).consume())[0]?.failures === 0,
  },
  'bullmq.work': {
    hold: (context) =>
      enqueue(context).then(() =>
        context.userClient.command('bullmq.work', [0, [], [['most', 1]]], queueOptions(context.resourceName)),
      ),
    isFree: async ({ otherClient, resourceName }) => (await otherClient.queue(resourceName).consume()).length === 1,
  },
  'lock.acquire': { hold: ({ userClient, resourceName }) => acquire(userClient, resourceName, X), isFree: isLockFree },
  // Only the hold that ends a wait belongs to the session. A lease lasts until its end, because its holder may be running.
  'lease.acquire': {
    hold: ({ otherClient, ...context }) =>
      otherClient
        .command('lock.acquire', [1, [[context.resourceName, X]], 0, 200, 0, 0, ''])
        .then(() => awaitLease(context)),
    isFree: isLockFree,
  },
  'lock.convert': {
    hold: ({ userClient, resourceName }) =>
      acquire(userClient, resourceName, S).then(() => userClient.command('lock.convert', [1, resourceName, X, 0, 0])),
    isFree: isLockFree,
  },
  'sem.acquire': {
    hold: ({ userClient, resourceName }) =>
      userClient.command('sem.set', [resourceName, 1]).then(() => acquirePermit(userClient, resourceName)),
    isFree: isPermitFree,
  },
  'line.take': {
    hold: ({ userClient, resourceName }) => takeNearCopy(userClient, resourceName),
    isFree: async ({ otherClient, resourceName }) =>
      (await otherClient.read('line.find', [], keyOptions(resourceName))).value === null,
    // A near cache serves hits until its lease of 3 seconds ends.
    releaseAfterRemoval_ms: 4000,
  },
  'line.bind': {
    hold: ({ userClient, resourceName }) => userClient.cache().set(resourceName, 1, { ephemeral: true }),
    isFree: async ({ otherClient, resourceName }) => (await otherClient.cache().ttl(resourceName)) === undefined,
  },
  'line.load': {
    hold: ({ userClient, resourceName }) => requestLoadLease(userClient, resourceName),
    isFree: isLoadLeaseFree,
  },
  'watch.open': {
    hold: ({ userClient, resourceName }) =>
      userClient.command('watch.open', [1, resourceName, false], keyOptions(resourceName)),
    isFree: async ({ otherClient, resourceName }) =>
      (await otherClient.read('watch.changes', [resourceName, false, null], keyOptions(resourceName))).value === null,
  },
};

/** Blocking calls that are more than a single command: a fenced dequeue, subscriptions and a cache read. */
export const COMPOUND_WAIT_CASES: Readonly<Record<string, WaitCase>> = {
  'a fenced command': {
    wait: ({ userClient, resourceName }) =>
      userClient.command('queue.dequeue', [LONG_WAIT_MS], {
        ...queueOptions(`kept:for-${resourceName}`),
        fence: `${resourceName}:1000000`,
      }),
    unblock: (context) => enqueue({ ...context, resourceName: `kept:for-${context.resourceName}` }),
    isStillAvailable: (context) => hasOneMessage({ ...context, resourceName: `kept:for-${context.resourceName}` }),
  },
  "a wait for a job's result": {
    ...createEventCase(({ userClient, resourceName }) =>
      userClient.queue(resourceName).result(1, { wait_ms: LONG_WAIT_MS }),
    ),
    userRemovalError: 'LOGIN_FAILED',
  },
  'a job event listener': {
    ...createEventCase(
      ({ userClient, resourceName }) =>
        new Promise((resolve, reject) => {
          const listener = (event: JobEvent) => (event.kind === 'over' ? reject(event.error) : resolve(event));
          userClient.queue(resourceName).listen(listener).catch(reject);
        }),
    ),
    userRemovalError: 'LOGIN_FAILED',
  },
  'a watch of a key': {
    wait: ({ userClient, resourceName }) => userClient.cache().watch(resourceName).next(),
    unblock: ({ otherClient, resourceName }) => otherClient.cache().set(resourceName, 1),
    userRemovalError: 'LOGIN_FAILED',
  },
  "a read of a node's cache": {
    ...createCacheLineCase(({ userClient, resourceName }) =>
      userClient.cache().get(resourceName, { timeout_ms: LONG_WAIT_MS }),
    ),
    isStillAvailable: async () => true,
    userRemovalError: 'LOGIN_FAILED',
  },
};

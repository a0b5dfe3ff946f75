/**
 * Test cases for revoking a user's permission during a blocking operation or a hold: how to start each, and how another
 * user can detect its end.
 */
import type { Cluster } from '../../protocol/client/types.js';
import { encode } from '../../protocol/encoding/codec.js';
import type { OperationName } from '../../protocol/schema/operations.js';
import { HELD_LINE_STATE, TAKE_MODE } from '../../protocol/schema/services/cache.js';
import { LOCK_MODES } from '../../protocol/schema/services/locks.js';

const LONG_WAIT_MS = 60_000;
const { s: S, x: X } = LOCK_MODES;

/** The resource name (queue, lock, semaphore or key) and the two clients of one test case. */
export interface PermissionCaseContext {
  readonly name: string;
  /** The client of the user whose permissions change. */
  readonly user: Cluster;
  readonly other: Cluster;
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
  readonly onRemoval?: string;
}

export interface HoldCase {
  hold(context: PermissionCaseContext): Promise<unknown>;
  isFree(context: PermissionCaseContext): Promise<boolean>;
  /** How long the hold can outlast the removal of its user, ms. Default: one second. */
  readonly removal_ms?: number;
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
const unlock = ({ other, name }: PermissionCaseContext) => other.command('lock.release', [1, name, 0, 0]);
const isLockFree = ({ other, name }: PermissionCaseContext) => succeeds(acquire(other, name, X, 0, 2));

const acquirePermit = (client: Cluster, name: string, wait_ms = 0) =>
  client.command('sem.acquire', [1, name, 1, wait_ms], LONG_TIMEOUT_OPTIONS);
const isPermitFree = ({ other, name }: PermissionCaseContext) => succeeds(acquirePermit(other, name));

const enqueue = ({ other, name }: PermissionCaseContext) => other.queue(name).enqueue('job');
const isQueued = async ({ other, name }: PermissionCaseContext) => (await other.queue(name).size()) === 1;
const createMessageCase = (wait: WaitCase['wait']): WaitCase => ({
  wait,
  unblock: enqueue,
  isStillAvailable: isQueued,
});

const createEventCase = (operation: 'queue.listen' | 'queue.events'): WaitCase => ({
  block: ({ other, name }) => other.command('queue.keep', [LONG_WAIT_MS], queueOptions(name)),
  wait: ({ user, name }) => user.command(operation, [0, 10, LONG_WAIT_MS], queueOptions(name)),
  async unblock(context) {
    await enqueue(context);
    await (await context.other.queue(context.name).consume())[0]?.ack();
  },
});

/** Builds a case in which the other user owns the cache line and ignores the recall until `unblock`. */
const createCacheLineCase = (wait: WaitCase['wait']): WaitCase => ({
  block: async ({ other, name }) =>
    ((await other.command('line.take', [TAKE_MODE.X, 0], keyOptions(name))).value as readonly number[])[0],
  wait,
  unblock: ({ other, name }, grant) =>
    other.command('line.give', [[name, grant as number, HELD_LINE_STATE.I, 0, null]], keyOptions(name)),
  isStillAvailable: async ({ other, name }) => (await other.read('line.find', [], keyOptions(name))).value === null,
});

export const WAIT_CASES: Partial<Record<OperationName, WaitCase>> = {
  'queue.dequeue': createMessageCase(({ user, name }) =>
    user.command('queue.dequeue', [LONG_WAIT_MS], queueOptions(name)),
  ),
  'queue.take': createMessageCase(({ user, name }) => user.command('queue.take', [LONG_WAIT_MS], queueOptions(name))),
  'queue.consume': createMessageCase(({ user, name }) =>
    user.command('queue.consume', [1, LONG_WAIT_MS, 0, false], queueOptions(name)),
  ),
  'queue.listen': createEventCase('queue.listen'),
  'queue.events': createEventCase('queue.events'),
  'lock.acquire': {
    block: ({ other, name }) => acquire(other, name, X),
    wait: ({ user, name }) => acquire(user, name, X, LONG_WAIT_MS),
    unblock: unlock,
    isStillAvailable: isLockFree,
  },
  'lock.convert': {
    block: ({ user, other, name }) => Promise.all([acquire(other, name, S), acquire(user, name, S)]),
    wait: ({ user, name }) => user.command('lock.convert', [1, name, X, LONG_WAIT_MS, 0], LONG_TIMEOUT_OPTIONS),
    unblock: unlock,
    isStillAvailable: isLockFree,
  },
  'lock.news': {
    wait: ({ user }) => user.command('lock.news', [0, LONG_WAIT_MS], LONG_TIMEOUT_OPTIONS),
    unblock: ({ user }) => succeeds(user.command('lock.news', [0, 0])),
    isAlwaysPermitted: true,
  },
  'sem.acquire': {
    block: ({ other, name }) => other.command('sem.set', [name, 1]).then(() => acquirePermit(other, name)),
    wait: ({ user, name }) => acquirePermit(user, name, LONG_WAIT_MS),
    unblock: ({ other, name }) => other.command('sem.release', [1, name, 1]),
    isStillAvailable: isPermitFree,
  },
  'line.take': createCacheLineCase(({ user, name }) => user.command('line.take', [TAKE_MODE.S, 0], keyOptions(name))),
  'line.read': createCacheLineCase(({ user, name }) => user.command('line.read', [], keyOptions(name))),
  'line.write': createCacheLineCase(({ user, name }) =>
    user.command('line.write', [encode(1), 0, null], keyOptions(name)),
  ),
  'line.update': createCacheLineCase(({ user, name }) => user.command('line.update', [encode(1), 0], keyOptions(name))),
};

export const HOLD_CASES: Partial<Record<OperationName, HoldCase>> = {
  'queue.consume': {
    hold: (context) => enqueue(context).then(() => context.user.queue(context.name).consume()),
    isFree: async ({ other, name }) => (await other.queue(name).consume())[0]?.failures === 0,
  },
  'lock.acquire': { hold: ({ user, name }) => acquire(user, name, X), isFree: isLockFree },
  'lock.convert': {
    hold: ({ user, name }) => acquire(user, name, S).then(() => user.command('lock.convert', [1, name, X, 0, 0])),
    isFree: isLockFree,
  },
  'sem.acquire': {
    hold: ({ user, name }) => user.command('sem.set', [name, 1]).then(() => acquirePermit(user, name)),
    isFree: isPermitFree,
  },
  'line.take': {
    hold: ({ user, name }) => user.nearCache().get(name),
    isFree: async ({ other, name }) => (await other.read('line.find', [], keyOptions(name))).value === null,
    // A near cache serves hits until its lease of 3 seconds ends.
    removal_ms: 4000,
  },
};

/** Blocking calls that are more than a single command: a fenced dequeue, and a read through a node's cache. */
export const COMPOUND_WAIT_CASES: Readonly<Record<string, WaitCase>> = {
  'a fenced command': {
    wait: ({ user, name }) =>
      user.command('queue.dequeue', [LONG_WAIT_MS], { ...queueOptions(`kept:for-${name}`), fence: `${name}:1000000` }),
    unblock: (context) => enqueue({ ...context, name: `kept:for-${context.name}` }),
    isStillAvailable: (context) => isQueued({ ...context, name: `kept:for-${context.name}` }),
  },
  "a read of a node's cache": {
    ...createCacheLineCase(({ user, name }) => user.cache().get(name, { timeout_ms: LONG_WAIT_MS })),
    isStillAvailable: async () => true,
    onRemoval: 'LOGIN_FAILED',
  },
};

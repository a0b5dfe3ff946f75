/** How to begin each declared wait and hold, and how another user can tell that it has ended. */
import type { Cluster } from '../../protocol/client/types.js';
import { encode } from '../../protocol/codec.js';
import type { OperationName } from '../../protocol/operations.js';
import { HOLD_STATE, TAKE_MODE } from '../../protocol/services/cache.js';
import { LOCK_MODES } from '../../protocol/services/locks.js';

const LONG_MS = 60_000;
const { s: S, x: X } = LOCK_MODES;

/** The queue, lock, semaphore or key of one case. */
export interface Scene {
  readonly name: string;
  /** The user whose permissions change. */
  readonly user: Cluster;
  readonly other: Cluster;
}

export interface WaitCase {
  /** Makes `wait` wait. The result is passed to `unblock`. */
  block?(scene: Scene): Promise<unknown>;
  wait(scene: Scene): Promise<unknown>;
  /** Provides what the user waits for. */
  unblock(scene: Scene, blocked: unknown): Promise<unknown>;
  /** True if the user has not taken what `unblock` provided. Omitted if the wait takes nothing. */
  isLeft?(scene: Scene): Promise<boolean>;
  /** True if the operation needs no permission, so that only the removal of the user ends it. */
  readonly isAlwaysPermitted?: true;
  /** The error code if the user is removed. Default: FORBIDDEN. */
  readonly onRemoval?: string;
}

export interface HoldCase {
  hold(scene: Scene): Promise<unknown>;
  isFree(scene: Scene): Promise<boolean>;
  /** How long the hold can outlast the removal of its user, ms. Default: one second. */
  readonly removal_ms?: number;
}

const PATIENT = { timeout_ms: LONG_MS };
const inQueue = (queue: string) => ({ ...PATIENT, queue });
const onKey = (key: string) => ({ ...PATIENT, key });
const succeeds = (call: Promise<unknown>) =>
  call.then(
    () => true,
    () => false,
  );

const acquire = (client: Cluster, name: string, mode: number, wait_ms = 0, owner = 1) =>
  client.command('lock.acquire', [owner, [[name, mode]], wait_ms, 0, 0, 0, ''], PATIENT);
const unlock = ({ other, name }: Scene) => other.command('lock.release', [1, name, 0, 0]);
const isLockFree = ({ other, name }: Scene) => succeeds(acquire(other, name, X, 0, 2));

const permit = (client: Cluster, name: string, wait_ms = 0) =>
  client.command('sem.acquire', [1, name, 1, wait_ms], PATIENT);
const isPermitFree = ({ other, name }: Scene) => succeeds(permit(other, name));

const enqueue = ({ other, name }: Scene) => other.queue(name).enqueue('job');
const isQueued = async ({ other, name }: Scene) => (await other.queue(name).size()) === 1;
const forMessage = (wait: WaitCase['wait']): WaitCase => ({ wait, unblock: enqueue, isLeft: isQueued });

const forEvent = (operation: 'queue.listen' | 'queue.events'): WaitCase => ({
  block: ({ other, name }) => other.command('queue.keep', [LONG_MS], inQueue(name)),
  wait: ({ user, name }) => user.command(operation, [0, 10, LONG_MS], inQueue(name)),
  async unblock(scene) {
    await enqueue(scene);
    await (await scene.other.queue(scene.name).consume())[0]?.ack();
  },
});

/** The other user owns the line, and ignores the recall until `unblock`. */
const forLine = (wait: WaitCase['wait']): WaitCase => ({
  block: async ({ other, name }) =>
    ((await other.command('line.take', [TAKE_MODE.X, 0], onKey(name))).value as readonly number[])[0],
  wait,
  unblock: ({ other, name }, grant) =>
    other.command('line.give', [[name, grant as number, HOLD_STATE.I, 0, null]], onKey(name)),
  isLeft: async ({ other, name }) => (await other.read('line.find', [], onKey(name))).value === null,
});

export const WAITS: Partial<Record<OperationName, WaitCase>> = {
  'queue.dequeue': forMessage(({ user, name }) => user.command('queue.dequeue', [LONG_MS], inQueue(name))),
  'queue.take': forMessage(({ user, name }) => user.command('queue.take', [LONG_MS], inQueue(name))),
  'queue.consume': forMessage(({ user, name }) => user.command('queue.consume', [1, LONG_MS, 0, false], inQueue(name))),
  'queue.listen': forEvent('queue.listen'),
  'queue.events': forEvent('queue.events'),
  'lock.acquire': {
    block: ({ other, name }) => acquire(other, name, X),
    wait: ({ user, name }) => acquire(user, name, X, LONG_MS),
    unblock: unlock,
    isLeft: isLockFree,
  },
  'lock.convert': {
    block: ({ user, other, name }) => Promise.all([acquire(other, name, S), acquire(user, name, S)]),
    wait: ({ user, name }) => user.command('lock.convert', [1, name, X, LONG_MS, 0], PATIENT),
    unblock: unlock,
    isLeft: isLockFree,
  },
  'lock.news': {
    wait: ({ user }) => user.command('lock.news', [0, LONG_MS], PATIENT),
    unblock: ({ user }) => succeeds(user.command('lock.news', [0, 0])),
    isAlwaysPermitted: true,
  },
  'sem.acquire': {
    block: ({ other, name }) => other.command('sem.set', [name, 1]).then(() => permit(other, name)),
    wait: ({ user, name }) => permit(user, name, LONG_MS),
    unblock: ({ other, name }) => other.command('sem.release', [1, name, 1]),
    isLeft: isPermitFree,
  },
  'line.take': forLine(({ user, name }) => user.command('line.take', [TAKE_MODE.S, 0], onKey(name))),
  'line.read': forLine(({ user, name }) => user.command('line.read', [], onKey(name))),
  'line.write': forLine(({ user, name }) => user.command('line.write', [encode(1), 0, null], onKey(name))),
  'line.update': forLine(({ user, name }) => user.command('line.update', [encode(1), 0], onKey(name))),
};

export const HOLDS: Partial<Record<OperationName, HoldCase>> = {
  'queue.consume': {
    hold: (scene) => enqueue(scene).then(() => scene.user.queue(scene.name).consume()),
    isFree: async ({ other, name }) => (await other.queue(name).consume())[0]?.failures === 0,
  },
  'lock.acquire': { hold: ({ user, name }) => acquire(user, name, X), isFree: isLockFree },
  'lock.convert': {
    hold: ({ user, name }) => acquire(user, name, S).then(() => user.command('lock.convert', [1, name, X, 0, 0])),
    isFree: isLockFree,
  },
  'sem.acquire': {
    hold: ({ user, name }) => user.command('sem.set', [name, 1]).then(() => permit(user, name)),
    isFree: isPermitFree,
  },
  'line.take': {
    hold: ({ user, name }) => user.nearCache().get(name),
    isFree: async ({ other, name }) => (await other.read('line.find', [], onKey(name))).value === null,
    // A near cache serves hits until its lease of 3 seconds ends.
    removal_ms: 4000,
  },
};

/** Waits that are not just one pending command. */
export const OTHER_WAITS: Readonly<Record<string, WaitCase>> = {
  'a fenced command': {
    wait: ({ user, name }) =>
      user.command('queue.dequeue', [LONG_MS], { ...inQueue(`kept:for-${name}`), fence: `${name}:1000000` }),
    unblock: (scene) => enqueue({ ...scene, name: `kept:for-${scene.name}` }),
    isLeft: (scene) => isQueued({ ...scene, name: `kept:for-${scene.name}` }),
  },
  "a read of a node's cache": {
    ...forLine(({ user, name }) => user.cache().get(name, { timeout_ms: LONG_MS })),
    isLeft: async () => true,
    onRemoval: 'LOGIN_FAILED',
  },
};

/** Crowds of waiting commands or holds, and the ways in which they end. A benchmark and a test share them. */

import { encodeBootstrapEntry, encodeTokenFloorEntry } from '../../../node/engine/log-entries.js';
import type { ResourceName } from '../../../node/engine/service.js';
import { FILE_LIMITS } from '../../../node/services/files/file-service.js';
import { EXCLUSIVE, SHARED } from '../../../node/services/locks/modes.js';
import { ShardQueueService } from '../../../node/services/queues/queues.js';
import type { ArgumentOf, ResultOf } from '../../../protocol/schema/operations.js';
import { type Permission, parsePermissions } from '../../../protocol/schema/primitives/permissions.js';
import { TAKE_MODE } from '../../../protocol/schema/services/cache.js';
import { testMember } from './cluster-map-fixture.js';
import type { CrowdedGroup } from './crowded-group.js';

/** Sessions with many waits or holds. */
interface Crowd {
  readonly sessions: readonly number[];
  release(): void;
  /** Counts the holds that must still end. Undefined for a crowd of waiting commands. */
  countHolds?(): number;
}

export interface Scenario {
  readonly group: 'c' | 's0';
  readonly size: number;
  /** The keys of each waiting command (default: 1), and the size of the value that it waits for (default: 0). */
  readonly keyCount?: number;
  readonly valueBytes?: number;
  readonly endings: readonly (keyof typeof ENDINGS)[];
  gather(group: CrowdedGroup, size: number): Crowd;
}

const WAIT_MS = 1000;
const VALUE = Buffer.of(1);
export const KEPT_RIGHTS = parsePermissions(['write', 'lock=kept*']) as Permission[];
export const ENDINGS = {
  release: (_: CrowdedGroup, crowd: Crowd) => crowd.release(),
  cancel: (group: CrowdedGroup, { sessions }: Crowd) => group.cancelAll(sessions),
  timeout: (group: CrowdedGroup) => group.pass(WAIT_MS),
  'session end': (group: CrowdedGroup, { sessions }: Crowd) => group.endSessionsInBatches(sessions),
  revocation: (group: CrowdedGroup, { sessions }: Crowd) => group.revokePermissions(sessions, KEPT_RIGHTS),
};
const KEY = '{k}';

type Send = (group: CrowdedGroup, session: number, i: number) => unknown;

/** Commands that wait for a key which a cache owns. */
function keyScenario(bytes: number, send: Send, options: Partial<Scenario> & { perSession?: number } = {}): Scenario {
  const gather = (group: CrowdedGroup, size: number) => {
    const owner = group.openSession();
    group.run(owner, 'line.write', [Buffer.alloc(bytes, 1), 0, null], KEY);
    group.run(owner, 'line.take', [TAKE_MODE.X, 0], KEY);
    const sessions = group.addWaiters(size, (session, i) => send(group, session, i), options.perSession);
    return { sessions, release: () => group.endSessions([owner]) };
  };
  return { group: 's0', size: 10_000, valueBytes: bytes, endings: ['release'], gather, ...options };
}

/** Requests that wait for locks, of which another session holds `held`. */
function lockScenario(locks: ArgumentOf<'lock.acquire'>[1], ownerOf = (i: number) => i + 1): Scenario {
  const gather = (group: CrowdedGroup, size: number) => {
    const holder = group.openSession();
    group.run(holder, 'lock.acquire', [1, [['held', EXCLUSIVE]], 0, 0, 0, 0, '']);
    const sessions = group.addWaiters(size, (session, i) =>
      group.run(session, 'lock.acquire', [ownerOf(i), locks, WAIT_MS, 0, 0, 0, '']),
    );
    return { sessions, release: () => group.endSessions([holder]) };
  };
  return { group: 'c', size: 20_000, endings: ['release', 'cancel', 'timeout', 'session end', 'revocation'], gather };
}

type Count = (group: CrowdedGroup, session: number) => number;

const usageOf =
  (resource: ResourceName): Count =>
  ({ machine }) =>
    machine.resourceUsage()[resource]?.held ?? 0;

/** One session with many holds. */
function holdScenario(
  name: Scenario['group'],
  add: Send,
  count: Count,
  options: Partial<Scenario> & { release?: (group: CrowdedGroup, session: number) => void } = {},
): Scenario {
  const gather = (group: CrowdedGroup, size: number) => {
    const session = group.openSession();
    for (let i = 1; i <= size; i++) add(group, session, i);
    return {
      sessions: [session],
      release: () => options.release?.(group, session),
      countHolds: () => count(group, session),
    };
  };
  return { group: name, size: 100_000, endings: ['session end', 'revocation'], gather, ...options };
}

/** A session that is never opened, and so has the ID of no other session. */
const BACKUP = 2 ** 30;
const ownLine: Send = (group, session, i) => group.run(session, 'line.take', [TAKE_MODE.X, BACKUP], `k${i}`);
const lifecycleOf = ({ machine }: CrowdedGroup) => (machine.service(ShardQueueService) as ShardQueueService).lifecycle;
const expire: Send = (group, session) => group.run(session, 'line.expire', [60_000], KEY);
const take: Send = (group, session) => group.run(session, 'line.take', [TAKE_MODE.S, 0], KEY);
const transactionOf = (keys: readonly string[]): ArgumentOf<'transaction.commit'> => [
  [],
  [...keys, KEY].map((key) => [key, Buffer.from([1]), 0]),
  [],
  [],
];
const namesOf = (count: number, prefix: string) => Array.from({ length: count }, (_, i) => `${KEY}${prefix}/${i}`);

export const SCENARIOS: Record<string, Scenario> = {
  'expire of 900 kB': keyScenario(900_000, expire),
  'expire of 16 kB': keyScenario(16_000, expire),
  'read of 900 kB': keyScenario(900_000, (group, session) => group.run(session, 'line.read', [], KEY)),
  'take of 900 kB': keyScenario(900_000, take, { size: 1000, perSession: 1 }),
  'cas of 900 kB': keyScenario(900_000, (group, session) =>
    group.run(session, 'line.update', [Buffer.from([1]), 99], KEY),
  ),
  increment: keyScenario(1, (group, session) => group.run(session, 'line.increment', [1, 0], KEY), {
    endings: ['release', 'cancel', 'session end', 'revocation'],
  }),
  'take, one per session': keyScenario(1, take, { perSession: 1, endings: ['release', 'session end'] }),
  'transaction of 128 common keys': keyScenario(
    1,
    (group, session) => group.run(session, 'transaction.commit', transactionOf(namesOf(127, '')), KEY),
    { size: 1600, keyCount: 128, endings: ['release', 'cancel', 'session end', 'revocation'] },
  ),
  'transaction of 20 own keys': keyScenario(
    1,
    (group, session, i) => group.run(session, 'transaction.commit', transactionOf(namesOf(19, `${i}`)), KEY),
    { keyCount: 20, endings: ['release', 'cancel', 'session end'] },
  ),
  'shared lock': lockScenario([['held', SHARED]]),
  'shared lock, one owner per session': { ...lockScenario([['held', SHARED]], () => 1), size: 4000 },
  'two locks': lockScenario([
    ['table', SHARED],
    ['held', EXCLUSIVE],
  ]),
  'shared holds': holdScenario(
    'c',
    (group, session, i) => group.run(session, 'lock.acquire', [i, [['k', SHARED]], 0, WAIT_MS, 0, 0, '']),
    usageOf('lock_holds'),
    {
      endings: ['release', 'timeout', 'session end', 'revocation'],
      release: (group, session) => group.run(session, 'lock.revoke', ['k', 0]),
    },
  ),
  'locks of one owner': holdScenario(
    'c',
    (group, session, i) => group.run(session, 'lock.acquire', [1, [[`k${i}`, EXCLUSIVE]], 0, 0, 0, 0, '']),
    usageOf('lock_holds'),
  ),
  permits: holdScenario(
    'c',
    (group, session, i) => {
      if (i === 1) group.run(session, 'sem.set', ['s', 100_000]);
      group.run(session, 'sem.acquire', [i, 's', 1, 0]);
    },
    usageOf('semaphore_holders'),
  ),
  'cached lines': holdScenario(
    's0',
    (group, session, i) => group.run(session, 'line.take', [TAKE_MODE.S, 0], `k${i}`),
    (group, session) => usageOf('cache_holds')(group, session) - group.machine.noticesOf(session).recalls.length,
  ),
  'recovered lines': holdScenario('s0', ownLine, usageOf('cache_holds'), {
    endings: ['release'],
    release(group, session) {
      group.endSessions([session]);
      group.run(BACKUP, 'line.recover', [session, true, []]);
    },
  }),
  'lost lines': holdScenario('s0', ownLine, usageOf('cache_holds'), {
    endings: ['release'],
    release(group, session) {
      group.endSessions([session]);
      group.pass(0);
      group.endSessions([BACKUP]);
    },
  }),
  'expiring keys': holdScenario(
    's0',
    (group, session, i) => group.run(session, 'line.write', [VALUE, WAIT_MS, null], `k${i}`),
    usageOf('cache_keys'),
    { endings: ['timeout'] },
  ),
  'ephemeral keys': holdScenario(
    's0',
    (group, session, i) => group.run(session, 'line.bind', [VALUE, 0, null], `k${i}`),
    usageOf('cache_ephemeral_keys'),
    { size: 20_000 },
  ),
  'load leases': holdScenario(
    's0',
    (group, session, i) => group.run(session, 'line.lease', [WAIT_MS], `k${i}`),
    usageOf('cache_loads'),
    { endings: ['timeout', 'session end', 'revocation'] },
  ),
  'waiters for a load': {
    group: 's0',
    size: 10_000,
    endings: ['release', 'cancel', 'session end', 'revocation'],
    gather(group, size) {
      const request = (session: number) =>
        session % 2 === 0
          ? group.run(session, 'line.lease', [WAIT_MS], KEY)
          : group.run(session, 'line.load', [WAIT_MS, true], KEY);
      const loader = group.openSession();
      const [_verdict, lease] = request(loader) as ResultOf<'line.lease'>;
      return {
        sessions: group.addWaiters(size, request),
        release: () => group.run(loader, 'line.fill', [lease, VALUE, 0], KEY),
        countHolds: () => Math.max(0, usageOf('cache_loads')(group, loader) - 1),
      };
    },
  },
  watches: holdScenario(
    's0',
    (group, session, i) => group.run(session, 'watch.open', [i, `k${i}`, false]),
    usageOf('cache_watches'),
    { size: 20_000 },
  ),
  'removed files': holdScenario(
    'c',
    (group, session, i) => {
      if (i === 1) group.apply(encodeBootstrapEntry('test#1', 1, 1, [testMember('n1')]));
      group.run(session, 'file.put', [`f${i}`, Buffer.alloc(32), 1, null, null, 0, ['n1'], null]);
      group.run(session, 'file.remove', [`f${i}`, null]);
    },
    usageOf('file_paths'),
    { size: 20_000, endings: ['release'], release: (group) => group.pass(FILE_LIMITS.deletedRetention_ms) },
  ),
  'expiring users': holdScenario(
    'c',
    (group, session, i) => group.run(session, 'user.set', [`u${i}`, [], 0, Buffer.alloc(32), WAIT_MS]),
    usageOf('users'),
    { size: 10_000, endings: ['timeout'] },
  ),
  'fencing tokens': holdScenario(
    's0',
    (group, session, i) => group.run(session, 'line.read', [], KEY, `k${i}:1`),
    usageOf('fence_marks'),
    {
      size: 20_000,
      endings: ['release'],
      release(group) {
        while (group.machine.fences.size > 0) group.apply(encodeTokenFloorEntry(2));
      },
    },
  ),
  'jobs in flight': holdScenario(
    's0',
    (group, session, i) => {
      group.run(session, 'queue.add', [[[VALUE, i % 20 === 0 ? [['group', `g${i}`]] : []]]], 'q');
      group.run(session, 'queue.consume', [1, 0, 60_000, false], 'q');
      // The session keeps the message group of a removed job.
      if (i % 20 === 0) group.run(session, 'queue.discard', [i], 'q');
    },
    (group, session) => {
      const { messages, groupHolds } = lifecycleOf(group);
      return messages.inFlight.countOf(session) + (groupHolds.countBySession.get(session) ?? 0);
    },
  ),
  'lowered semaphore': {
    group: 'c',
    size: 100_000,
    endings: ['release'],
    gather(group, size) {
      const holder = group.openSession();
      group.run(holder, 'sem.set', ['s', 2]);
      group.run(holder, 'sem.acquire', [1, 's', 1, 0]);
      const sessions = group.addWaiters(size, (session, i) => group.run(session, 'sem.acquire', [i, 's', 2, WAIT_MS]));
      return { sessions, release: () => group.run(holder, 'sem.set', ['s', 1]) };
    },
  },
  semaphore: {
    group: 'c',
    size: 100_000,
    endings: ['release', 'timeout', 'session end', 'revocation'],
    gather(group, size) {
      const holder = group.openSession();
      group.run(holder, 'sem.set', ['s', size]);
      group.run(holder, 'sem.acquire', [1, 's', size, 0]);
      const sessions = group.addWaiters(size, (session, i) => group.run(session, 'sem.acquire', [i, 's', 1, WAIT_MS]));
      return { sessions, release: () => group.endSessions([holder]) };
    },
  },
  'fenced consumer': {
    group: 's0',
    size: 100_000,
    endings: ['release', 'timeout', 'session end', 'revocation'],
    gather(group, size) {
      const sessions = group.addWaiters(size, (session) => group.run(session, 'queue.dequeue', [WAIT_MS], 'q', 'k:1'));
      return { sessions, release: () => group.run(group.openSession(), 'queue.dequeue', [0], 'q', 'k:2') };
    },
  },
};

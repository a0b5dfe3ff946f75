/**
 * Measures the log entries whose work depends on the number of waiting commands, in real state machines. Each scenario
 * runs with its maximum size and with a quarter of it, so linear work grows 4 times and quadratic work 16 times.
 * An argument selects the scenarios whose names contain it.
 */
import { performance } from 'node:perf_hooks';
import { batchSessions } from '../../node/leader/session-batches.js';
import { EXCLUSIVE, SHARED } from '../../node/services/locks/modes.js';
import type { ArgumentOf } from '../../protocol/schema/operations.js';
import { TAKE_MODE } from '../../protocol/schema/services/cache.js';
import { CrowdedGroup } from '../support/services/crowded-group.js';

/** Commands that wait, and the ways in which their waits end. */
interface Crowd {
  readonly sessions: readonly number[];
  release(): void;
}

interface Scenario {
  readonly group: 'c' | 's0';
  readonly size: number;
  readonly endings: readonly (keyof typeof ENDINGS)[];
  gather(group: CrowdedGroup, size: number): Crowd;
}

const WAIT_MS = 1000;
const ENDINGS = {
  release: (_: CrowdedGroup, crowd: Crowd) => crowd.release(),
  cancel: (group: CrowdedGroup, { sessions }: Crowd) => group.cancelAll(sessions),
  timeout: (group: CrowdedGroup) => group.pass(WAIT_MS),
  'session end': (group: CrowdedGroup, { sessions }: Crowd) => {
    for (const batch of batchSessions(sessions, group.machine)) group.endSessions(batch);
  },
  revocation: (group: CrowdedGroup, { sessions }: Crowd) => group.revokePermissions(sessions),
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
    const release = () => {
      group.endSessions([owner]);
      group.pass(0);
    };
    return { sessions, release };
  };
  return { group: 's0', size: 10_000, endings: ['release'], gather, ...options };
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
  return { group: 'c', size: 20_000, endings: ['release', 'cancel', 'timeout', 'session end'], gather };
}

const expire: Send = (group, session) => group.run(session, 'line.expire', [60_000], KEY);
const take: Send = (group, session) => group.run(session, 'line.take', [TAKE_MODE.S, 0], KEY);
const transactionOf = (keys: readonly string[]): ArgumentOf<'transaction.commit'> => [
  [],
  [...keys, KEY].map((key) => [key, Buffer.from([1]), 0]),
  [],
  [],
];
const namesOf = (count: number, prefix: string) => Array.from({ length: count }, (_, i) => `${KEY}${prefix}/${i}`);

const SCENARIOS: Record<string, Scenario> = {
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
    { size: 1600, endings: ['release', 'cancel', 'session end', 'revocation'] },
  ),
  'transaction of 20 own keys': keyScenario(
    1,
    (group, session, i) => group.run(session, 'transaction.commit', transactionOf(namesOf(19, `${i}`)), KEY),
    { endings: ['release', 'cancel', 'session end'] },
  ),
  'shared lock': lockScenario([['held', SHARED]]),
  'shared lock, one owner per session': { ...lockScenario([['held', SHARED]], () => 1), size: 4000 },
  'two locks': lockScenario([
    ['table', SHARED],
    ['held', EXCLUSIVE],
  ]),
  'shared holds': {
    group: 'c',
    size: 100_000,
    endings: ['session end'],
    gather(group, size) {
      const session = group.openSession();
      for (let i = 1; i <= size; i++) group.run(session, 'lock.acquire', [i, [['k', SHARED]], 0, 0, 0, 0, '']);
      return { sessions: [session], release() {} };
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
    endings: ['release', 'timeout', 'session end'],
    gather(group, size) {
      const sessions = group.addWaiters(size, (session) => group.run(session, 'queue.dequeue', [WAIT_MS], 'q', 'k:1'));
      return { sessions, release: () => group.run(group.openSession(), 'queue.dequeue', [0], 'q', 'k:2') };
    },
  },
};

/** Returns the duration of the slowest entry and of all entries, in ms. */
function measure(scenario: Scenario, ending: keyof typeof ENDINGS, size: number): { worst: number; total: number } {
  const group = new CrowdedGroup(scenario.group);
  const crowd = scenario.gather(group, size);
  const times = { worst: 0, total: 0 };
  group.aroundEntry = (apply) => {
    const start = performance.now();
    const applied = apply();
    const ms = performance.now() - start;
    times.worst = Math.max(times.worst, ms);
    times.total += ms;
    return applied;
  };
  ENDINGS[ending](group, crowd);
  return times;
}

console.log('| Scenario | Size | Slowest entry, ms | All entries, ms | Growth |\n|---|---|---|---|---|');
for (const [name, scenario] of Object.entries(SCENARIOS))
  for (const ending of scenario.endings) {
    const title = `${name}: ${ending}`;
    if (!title.includes(process.argv[2] ?? '')) continue;
    const quarter = measure(scenario, ending, scenario.size / 4);
    const { worst, total } = measure(scenario, ending, scenario.size);
    const growth = (total / quarter.total).toFixed(1);
    console.log(`| ${title} | ${scenario.size} | ${worst.toFixed(1)} | ${total.toFixed(0)} | ${growth} |`);
  }

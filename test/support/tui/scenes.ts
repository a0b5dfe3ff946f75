/** Scenarios for TUI tests, such as an ordinary session, a failover, corruption and a larger cluster. */
import type { NodeEvent } from '../../../protocol/client/types.js';
import type {
  CacheLine,
  CacheState,
  LockState,
  QueueState,
  RecentFile,
  SlowCommand,
} from '../../../protocol/schema/node-state.js';
import {
  addressOf,
  downEvent,
  errorReply,
  groupState,
  healthyEvents,
  leaderState,
  localNode,
  okReply,
  statusEvent,
  upEvent,
} from './fake-cluster.js';
import type { RenderedScreen } from './rendered-screen.js';
import { SAMPLE_TRACE } from './sample-trace.js';

export const SCREEN_SIZES = [
  { columns: 200, rows: 60 },
  { columns: 120, rows: 40 },
  { columns: 80, rows: 24 },
  { columns: 60, rows: 20 },
  { columns: 50, rows: 12 },
] as const;

export const ESC = '\u001b';

const NODE_ROWS = [
  { id: 'n1', address: '127.0.0.1:7101', state: 'up', role: 'leader', term: 7, commit: 1042, lag: 0 },
  { id: 'n2', address: '127.0.0.1:7102', state: 'up', role: 'follower', term: 7, commit: 1042, lag: 0 },
];

/** Simulates a few seconds of an ordinary session. */
export function sessionScene(screen: RenderedScreen): RenderedScreen {
  screen.observe(...healthyEvents(1000)).advance(1000);
  for (const commit of [1010, 1042, 1050, 1100]) screen.observe(...healthyEvents(commit)).advance(1000);
  return screen
    .addCommand('enqueue(41)', okReply('enqueue(41)', { queue: 'default', id: 12 }))
    .addCommand('dequeue', okReply('dequeue', 41, { index: 1044, ms: 0.84 }))
    .addCommand('dequeue', okReply('dequeue', null, { index: 1045, found: false }))
    .addCommand('nodes', okReply('nodes', NODE_ROWS, { group: null, term: null, index: null }))
    .addCommand('enqueue', errorReply('enqueue', 'USAGE', 'enqueue takes one value'))
    .setSession({ id: 12, state: 'open' });
}

/** Simulates a failover: the leader was just killed, n2 has taken over, and n3 is lagging. */
export function failoverScene(screen: RenderedScreen): RenderedScreen {
  sessionScene(screen).setProcesses(localNode('n1'), localNode('n2'), localNode('n3')).advance(1000);
  screen
    .setProcesses(localNode('n1', 'killed'), localNode('n2'), localNode('n3'))
    .observe(downEvent('n1', 'connection closed'))
    .advance(700);
  const s0 = { term: 8, commit: 1180, applied: 1180, since_ms: 300 };
  const match = { n1: 1100, n2: 1180, n3: 1171 };
  screen.observe(
    statusEvent('n2', {
      c: leaderState('n2', { term: 4, commit: 18, since_ms: 310 }),
      s0: leaderState('n2', { ...s0, match }),
    }),
    statusEvent('n3', {
      c: groupState({ term: 4, leader: 'n2', commit: 18 }),
      s0: groupState({ ...s0, leader: 'n2', commit: 1171, applied: 1171 }),
    }),
  );
  return screen
    .addCommand('enqueue(42)', errorReply('enqueue(42)', 'TIMEOUT'))
    .addCommand('dequeue --wait 10s')
    .advance(1300)
    .edit({ do: 'type', text: 'enq' });
}

/** Simulates cache activity: n1 has just written `city` and invalidated n2's copy, and n2 and n3 share another key. */
export function cacheScene(screen: RenderedScreen): RenderedScreen {
  const line = (key: string, state: CacheLine['state'], cause: CacheLine['cause'], since_ms: number, version = 2) => ({
    ...{ key, state, version, cause, since_ms },
  });
  const caches: Record<string, CacheState> = {
    n1: { ...EMPTY_CACHE, modified: 1, hits: 97, misses: 3, changes: [line('city', 'M', 'write', 100)] },
    n2: {
      ...{ ...EMPTY_CACHE, shared: 1, invalid: 1, hits: 1, misses: 2 },
      changes: [line('city', 'I', 'invalidate', 120, 1), line('user:7', 'S', 'share', 9000)],
    },
    n3: { ...EMPTY_CACHE, shared: 1, misses: 1, changes: [line('user:7', 'S', 'read', 8900)] },
  };
  const events = Object.entries(caches).map(
    ([node, cache]) => ({ kind: 'status', node, whole: false, state: { cache } }) as const,
  );
  return sessionScene(screen)
    .observe(...events)
    .advance(200);
}

/** Simulates workers on the queue `jobs`, and new dead letters in the queue `mail`. */
export function queueScene(screen: RenderedScreen): RenderedScreen {
  const emptyQueue = { ready: 0, delayed: 0, taken: 0, dead: 0, came: 0, left: 0, workers: 0, clients: [] };
  const pushQueues = (jobs: Partial<QueueState>, dead: number) => {
    const queues = [
      { ...emptyQueue, name: 'jobs', ...jobs },
      { ...emptyQueue, name: 'mail', ready: 1, dead },
    ];
    return screen.observe({ kind: 'status', node: 'n1', whole: false, state: { queues } });
  };
  const workers = { workers: 5, clients: ['w1', 'w2', 'w3'] };
  pushQueues({ ready: 180, taken: 3, came: 1000, left: 817, ...workers }, 0).advance(1000);
  return pushQueues({ ready: 212, taken: 3, came: 1066, left: 851, ...workers }, 2).advance(1000);
}

/** Simulates locks: this client holds `deploy`, which has waiters, and w1 holds an uncontended lock. */
export function lockScene(screen: RenderedScreen): RenderedScreen {
  const base = { mode: 'x', held: 1, waiting: 0, queue: [] } as const;
  const locks: LockState[] = [
    { ...base, name: 'file:f0', token: 1096, since_ms: 100, holders: [{ session: 20, client: 'w1' }] },
    {
      ...{
        ...base,
        name: 'deploy',
        token: 118,
        since_ms: 32_000,
        holders: [{ session: 12, client: 'cli' }],
        waiting: 2,
      },
      queue: ['ci-7', 'ci-8'].map((client, nth) => ({ session: 30 + nth, client })),
    },
  ];
  return screen.observe({ kind: 'status', node: 'n1', whole: false, state: { locks } });
}

/** Simulates a slow disk on n2, with slow requests in the node status and a traced command. */
export function traceScene(screen: RenderedScreen): RenderedScreen {
  const disk = { what: 'disk', where: 'n2', who: '', ms: 201.4 } as const;
  const way = { what: 'way', where: 'n1', who: 'n2', ms: 0.6 } as const;
  const slow: SlowCommand[] = [
    {
      command: 'jobs: produce({resize: "b.png"})',
      client: 'web-1',
      group: 's0',
      index: 812,
      ms: 203,
      since_ms: 0,
      waits: [disk, way],
    },
    {
      command: 'acquire deploy',
      client: '',
      group: 'c',
      index: 40,
      ms: 12,
      since_ms: 90_000,
      waits: [{ ...disk, ms: 9 }],
    },
  ];
  return screen
    .observe({ kind: 'status', node: 'n1', whole: false, state: { slowest: slow } })
    .addCommand(
      'trace enqueue 5',
      okReply('trace enqueue 5', { queue: 'default', id: 13 }, { trace: SAMPLE_TRACE, ms: 11 }),
    );
}

/** Simulates two files, the newer of which is not on n3 yet. */
export function fileScene(screen: RenderedScreen): RenderedScreen {
  const files: RecentFile[] = [
    { path: 'models/night.bin', version: 9, size: 1.2e9, on: ['n1', 'n2'], missing: ['n3'] },
    { path: 'img/logo.png', version: 8, size: 12_300, on: ['n2', 'n1', 'n3'], missing: [] },
  ];
  return screen.observe({ kind: 'status', node: 'n1', whole: false, state: { files } });
}

const EMPTY_CACHE = { modified: 0, exclusive: 0, shared: 0, invalid: 0, hits: 0, misses: 0 };

/** Simulates n3 restarting with a corrupt log. */
export function repairScene(screen: RenderedScreen, unheard: readonly string[], leader: string): RenderedScreen {
  const repairingState = { leader, repairing: true, commit: 0, applied: 0, last: 0 };
  const repair = { unheard, damaged: [{ part: 'log', aside: 'log.damaged-1' }] } as const;
  const groups = { c: groupState({ ...repairingState, term: 3 }), s0: groupState(repairingState) };
  return screen.observe(statusEvent('n3', groups, { repair, bytes: { log: 4096, base: 16_384 } })).advance(500);
}

const FIVE_NODES = ['n1', 'n2', 'n3', 'n4', 'n5'];

/**
 * Simulates five nodes, with the coordination group on all and 32 shards on three each. Each group's first voter leads
 * it.
 */
export function fiveNodeScene(
  screen: RenderedScreen,
  { leaving, moving }: { leaving: string; moving: string },
): RenderedScreen {
  const placements = Array.from({ length: 32 }, (_, shard) => ({
    id: `s${shard}`,
    voters: [0, 1, 2].map((nth) => FIVE_NODES[(shard + nth * (1 + (shard % 2))) % FIVE_NODES.length] ?? ''),
  }));
  for (const id of FIVE_NODES) {
    const replicas = [{ id: 'c', voters: FIVE_NODES }, ...placements].filter(({ voters }) => voters.includes(id));
    const groups = replicas.map(({ id: name, voters }) => {
      const aim = name === moving ? ['n1', 'n2', 'n3'] : null;
      const replicaState =
        voters[0] === id ? leaderState(id, { voters, aim }) : groupState({ voters, leader: voters[0] ?? '' });
      return [name, replicaState] as const;
    });
    const members = FIVE_NODES.map((memberId) => ({
      id: memberId,
      address: addressOf(memberId),
      connected: true,
      leaving: memberId === leaving,
    }));
    screen.observe(upEvent(id), statusEvent(id, Object.fromEntries(groups), { shards: 32, members }));
  }
  return screen.advance(1000);
}

/** Builds a status event in which `node` reports that it is disconnected from the member `lost`. */
export function memberLostEvent(node: string, lost: string): NodeEvent {
  const members = FIVE_NODES.map((id) => ({ id, address: addressOf(id), connected: id !== lost, leaving: false }));
  return { kind: 'status', node, whole: false, state: { members } };
}

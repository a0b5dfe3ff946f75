// The allowed directions of imports. `npm run lint` enforces them (check-layers.mjs), and a test compares the tables in
// node/README.md and node/docs/design/queues.md with them.

/**
 * The children of each layered directory, one layer per string, from the top. A child imports only from itself and from
 * lower layers. `*` stands for the files that are directly in the directory.
 */
export const LAYERS = {
  '.': ['node tui', 'protocol'],
  node: [
    '*',
    'process',
    'requests',
    'cache files faults',
    'replication',
    'network',
    'storage state-machine',
    'services',
    'engine',
    'environment',
    'stats',
    'raft',
  ],
  'node/process': ['setup', 'recover runtime', 'startup', 'server', 'monitoring', 'config'],
  'node/replication': ['placement integrity', 'checkpoints', 'groups', 'leader snapshots', 'replicas', 'shards'],
  'node/engine': ['*', 'tables'],
  'node/services': [
    'transactions',
    'queues cache files semaphores backups',
    'messages cluster locks users',
    'sessions',
  ],
  'node/services/queues': [
    'bullmq',
    'restore',
    'extensions diagnosis',
    '*',
    'superseded',
    'commands',
    'flows history successors',
    'consumers schedules state',
    'lifecycle',
    'deduplication partitions',
    'events throttling',
    'delivery order retention',
    'chunks',
    'core',
  ],
  protocol: ['client', 'coherence tls config backup cron', 'wire', 'schema secrets', 'encoding platform', 'util', '*'],
  'protocol/client': [
    'adapters',
    'admin',
    '*',
    'transactions',
    'locks queues cache files trace',
    'session',
    'links keepalive',
  ],
  'protocol/schema': ['*', 'services', 'primitives'],
  tui: [
    '*',
    'cli',
    'tools gateway bullmq-move',
    'screen line-mode',
    'commands',
    'health',
    'connection',
    'config',
    'supervisor format',
    'syntax terminal',
    'platform',
  ],
  'tui/commands': ['runtime', 'parser', 'definitions'],
  'tui/screen': ['*', 'view recording', 'state', 'browser editor'],
  'tui/tools': ['drill dashboard doctor bench', 'batch', 'with-lock'],
  'tui/tools/bench': ['*', 'load', 'measurement'],
};

/**
 * Rules that take precedence over the layers. `from` matches the importing file, and `to` the imported file or package.
 * A rule without a `problem` allows the import.
 */
export const EXCEPTIONS = [
  { from: /^node\/raft\//, to: /^(?!node\/raft\/)/, problem: 'the Raft core imports nothing outside its directory' },
  {
    from: /^node\/(state-machine|services|engine|replication\/shards)\//,
    to: /^node:(fs|net)\b/,
    problem: 'deterministic code must not use files or sockets',
  },
  { from: /^node\/services\/queues\/bullmq\//, to: /^node\/services\/transactions\// },
  {
    from: /^node\/services\/transactions\//,
    to: /^node\/services\/(?!transactions\/|cache\/|queues\/(?!bullmq\/))/,
    problem: 'transactions use no services other than the cache and the queues without bullmq/',
  },
];

import type { ResourceName } from '../../engine/service.js';

/**
 * What each limit counts, and what to do when it is nearly reached. A limit that only drops history has no entry, and
 * causes no warning. The alert `ConcordNearLimit` must exclude such a limit too.
 */
export const LIMIT_REMEDIES: { readonly [N in ResourceName]?: readonly [subject: string, remedy: string] } = {
  queue_fullest_messages: [
    'unfinished jobs',
    'add workers or `purge` jobs, or raise the limit with `queue <name> set max-messages=<n>`',
  ],
  queue_fullest_bytes: [
    'job bodies',
    'add workers or `purge` jobs, or raise the limit with `queue <name> set max-bytes=<n>`',
  ],
  queue_fullest_stored_messages: [
    'jobs including dead letters',
    '`purge` dead letters or let workers complete them after a `redrive`, or raise the limit with `queue <name> set max-messages=<n>`',
  ],
  queue_fullest_stored_bytes: [
    'job bodies including dead letters',
    '`purge` dead letters or let workers complete them after a `redrive`, or raise the limit with `queue <name> set max-bytes=<n>`',
  ],
  queue_fullest_dedup_bytes: [
    'deduplication IDs',
    'shorten the window with `queue <name> set dedup-window=<duration>`',
  ],
  queue_messages: ['unfinished jobs', 'find the largest queues with `queues`, and add workers or `purge` jobs'],
  queue_bytes: ['job bodies', 'find the largest queues with `queues`, and add workers or `purge` jobs'],
  queue_stored_messages: [
    'jobs including dead letters',
    'find the largest queues with `queues`, and `purge` dead letters or let workers complete them after a `redrive`',
  ],
  queue_stored_bytes: [
    'job bodies including dead letters',
    'find the largest queues with `queues`, and `purge` dead letters or let workers complete them after a `redrive`',
  ],
  queue_job_data_bytes: ['per-job data', 'process or `purge` jobs and dead letters'],
  queue_chunk_bytes: ['large job bodies and results', 'process or `purge` jobs and dead letters'],
  queue_dedup_ids: ['deduplication IDs', 'shorten the window with `queue <name> set dedup-window=<duration>`'],
  queue_recurring_dedup_ids: ['deduplication IDs of recurring jobs', 'cancel unused recurring jobs'],
  queues: ['queues', 'delete unused queues'],
  queues_configured: ['queues with settings', 'delete unused queues, which keep their settings while they are empty'],
  queue_waiters: ['waiting consumers', 'stop idle workers'],
  queue_schedules: ['schedules', 'remove unused schedules with `unschedule`'],
  queue_group_holds: ['removed jobs that are still running', 'stop the handlers of cancelled jobs'],
  queue_flow_children: ['children of flows', 'process or `purge` parent jobs'],
  queue_flow_result_bytes: ['results in flows', 'process or `purge` parent jobs, or return smaller results'],
  queue_throttled_groups: [
    'paused or rate-limited message groups',
    'resume message groups, or shorten their rate period',
  ],
  queue_throttled_partitions: ['rate-limited partitions', 'use fewer partitions, or shorten their rate period'],
  cache_keys: ['keys', 'delete keys, or let them expire'],
  cache_holds: ['cached copies of keys', 'use fewer or smaller caches'],
  cache_orphans: ['keys whose cache has failed', 'start the nodes that are down'],
  cache_waiting_bytes: ['commands that wait for keys', 'write contended keys less often'],
  cache_loads: ['loads of missing keys', 'call getOrSet() for fewer keys at a time'],
  cache_ephemeral_keys: ['ephemeral keys', 'delete ephemeral keys, or close their clients'],
  cache_watches: ['watches', 'close watches, or watch a prefix instead of many keys'],
  cache_watch_prefix_lengths: ['lengths of watched prefixes', 'close watches, or use prefixes of equal length'],
  transaction_waiting_bytes: ['waiting transactions', 'run fewer transactions on contended keys'],
  locks: ['locks', 'release locks'],
  lock_holds: ['lock holds', 'release locks'],
  lock_user_leases: ['leases of one user', 'release leases, or acquire them with a shorter `ttl_ms`'],
  lock_session_holds: ['lock holds of one session', 'find the clients with `sessions`, and release their locks'],
  lock_waiters: ['commands that wait for locks', 'find the contended locks with `locks`, and shorten their holds'],
  lock_news: ['unconfirmed lock events', 'find the clients with `sessions`, and restart those that hang'],
  fence_marks: ['tracked fencing tokens', 'finish a pending upgrade, or release the locks that have been held longest'],
  semaphores: ['semaphores', 'remove unused semaphores, and acquire with the option `limit` instead'],
  semaphore_holders: ['semaphore holders', 'release permits'],
  semaphore_waiters: ['commands that wait for permits', 'release or add permits'],
  sessions: ['sessions', 'find the clients with `sessions`, and share one connection per process'],
  lanes: ['sessions that have run a command', 'find the clients with `sessions`, and share one connection per process'],
  lane_bytes: ['unconfirmed responses', 'find the clients with `sessions`, and restart those that hang'],
  files: ['files', 'remove files, and store temporary files with an expiry'],
  file_paths: ['existing and removed files', 'delete removed files with `rm PATH --purge` or `compact --purge`'],
  file_descriptions: ['file versions with a content type or metadata', 'upgrade all nodes, which lifts this limit'],
  file_description_bytes: ['content types and metadata of files', 'delete files with `rm PATH --purge`'],
  users: ['users', 'remove unused users'],
  member_names: ['node IDs', 'give new nodes the IDs of removed nodes'],
};

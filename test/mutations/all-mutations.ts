/**
 * All mutations, in the order of the result table. The following bugs are deliberately omitted.
 *
 * Raft: counting an acknowledgement from an older term, and letting a node that follows another leader confirm a
 * heartbeat round. While frames stay in order on a connection, a second rule masks both; tests of the consensus core
 * cover them.
 *
 * Locks: mistaking an event of an old hold for one of the new hold. The event would have to be delayed past a second
 * grant to the same owner, which does not happen in 400 seeds.
 *
 * Checkpoints, snapshots and repair:
 * - Comparing a snapshot with the current state only when it is offered, or only when it has arrived. Either check is
 *   sufficient.
 * - Applying entries while a snapshot is installed. A replica that needs a snapshot receives no entries during that
 *   time.
 * - Requesting a repair's target before its first append was accepted. This is harmful only if the leader commits an
 *   entry between the query and the rejection, which are sent together. A test of the consensus core covers it.
 *
 * Caches: an owner acknowledges a write that its backup replica has stored, although the owner's session may have ended
 * since. The write was requested before the session ended, so this is indistinguishable from a delayed response.
 */

import { CACHE_MUTATIONS } from './definitions/cache/cache.js';
import { CACHE_HOME_MUTATIONS } from './definitions/cache/cache-homes.js';
import { CACHE_LOOKUP_MUTATIONS } from './definitions/cache/cache-lookups.js';
import { CACHE_SHARED_ENTRY_MUTATIONS } from './definitions/cache/cache-shared-entries.js';
import { DEFAULT_DURABILITY_MUTATIONS } from './definitions/cache/default-durability.js';
import { EVICTION_MUTATIONS } from './definitions/cache/evictions.js';
import { LOAD_MUTATIONS } from './definitions/cache/loads.js';
import { TRANSACTION_MUTATIONS } from './definitions/cache/transactions.js';
import { WATCH_MUTATIONS } from './definitions/cache/watches.js';
import { WEB_CACHE_MUTATIONS } from './definitions/cache/web-cache.js';
import { CALL_MUTATIONS } from './definitions/calls.js';
import { CHECKPOINT_MUTATIONS } from './definitions/checkpoints.js';
import { CLIENT_MUTATIONS } from './definitions/client.js';
import { DETERMINISM_MUTATIONS } from './definitions/determinism.js';
import { DIALLING_MUTATIONS } from './definitions/dialling.js';
import { ELECTION_MUTATIONS } from './definitions/election.js';
import { FILE_SAFETY_MUTATIONS } from './definitions/file-safety.js';
import { FILE_MUTATIONS } from './definitions/files.js';
import { LEADER_ELECTION_MUTATIONS } from './definitions/leader-elections.js';
import { LOCK_LIFETIME_MUTATIONS } from './definitions/lock-lifetimes.js';
import { LOCK_MUTATIONS } from './definitions/locks.js';
import { OVERLOAD_MUTATIONS } from './definitions/overload.js';
import { BULLMQ_MUTATIONS } from './definitions/queues/bullmq.js';
import { FLOW_MUTATIONS } from './definitions/queues/flows.js';
import { JOB_INTERACTION_MUTATIONS } from './definitions/queues/job-interactions.js';
import { JOB_QUEUE_MUTATIONS } from './definitions/queues/job-queues.js';
import { KEYED_JOB_MUTATIONS } from './definitions/queues/keyed-jobs.js';
import { PARTITION_MUTATIONS } from './definitions/queues/partitions.js';
import { QUEUE_MUTATIONS } from './definitions/queues/queue.js';
import { RETRY_MUTATIONS } from './definitions/queues/retries.js';
import { STEP_MUTATIONS } from './definitions/queues/steps.js';
import { THROTTLE_MUTATIONS } from './definitions/queues/throttles.js';
import { UNIQUE_JOB_MUTATIONS } from './definitions/queues/unique-jobs.js';
import { READ_MUTATIONS } from './definitions/reads.js';
import { REPLICATION_MUTATIONS } from './definitions/replication.js';
import { SESSION_MUTATIONS } from './definitions/sessions.js';
import { SNAPSHOT_MUTATIONS } from './definitions/snapshots.js';
import { STORAGE_MUTATIONS } from './definitions/storage.js';
import type { Mutation } from './mutation.js';

export const MUTATIONS: readonly Mutation[] = [
  ...ELECTION_MUTATIONS,
  ...REPLICATION_MUTATIONS,
  ...STORAGE_MUTATIONS,
  ...CHECKPOINT_MUTATIONS,
  ...SNAPSHOT_MUTATIONS,
  ...READ_MUTATIONS,
  ...SESSION_MUTATIONS,
  ...QUEUE_MUTATIONS,
  ...FLOW_MUTATIONS,
  ...JOB_INTERACTION_MUTATIONS,
  ...TRANSACTION_MUTATIONS,
  ...LOCK_MUTATIONS,
  ...LEADER_ELECTION_MUTATIONS,
  ...LOCK_LIFETIME_MUTATIONS,
  ...CLIENT_MUTATIONS,
  ...CALL_MUTATIONS,
  ...WATCH_MUTATIONS,
  ...LOAD_MUTATIONS,
  ...DETERMINISM_MUTATIONS,
  ...CACHE_MUTATIONS,
  ...EVICTION_MUTATIONS,
  ...CACHE_HOME_MUTATIONS,
  ...DIALLING_MUTATIONS,
  ...CACHE_LOOKUP_MUTATIONS,
  ...CACHE_SHARED_ENTRY_MUTATIONS,
  ...JOB_QUEUE_MUTATIONS,
  ...THROTTLE_MUTATIONS,
  ...PARTITION_MUTATIONS,
  ...RETRY_MUTATIONS,
  ...UNIQUE_JOB_MUTATIONS,
  ...KEYED_JOB_MUTATIONS,
  ...STEP_MUTATIONS,
  ...BULLMQ_MUTATIONS,
  ...FILE_MUTATIONS,
  ...FILE_SAFETY_MUTATIONS,
  ...OVERLOAD_MUTATIONS,
  ...WEB_CACHE_MUTATIONS,
  ...DEFAULT_DURABILITY_MUTATIONS,
];

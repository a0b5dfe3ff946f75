/**
 * All mutations, in the order of the table. Not among them is what a second rule makes up for where frames keep their order on a connection,
 * and tests of the core alone hold: an acknowledgement of an older term counted, a round confirmed by one that follows another leader. Nor that
 * word of an old hold is taken for the new one: for that it has to be delayed past a second grant to the same owner, which 400 seeds do not do.
 *
 * Of checkpoints, snapshots and repair these are not among them:
 * - a snapshot that is compared with the state only when it is offered, or only when it has come: either alone is enough.
 * - entries applied while a snapshot comes into force: who needs one gets no entries meanwhile.
 * - a repair that asks for its target before its first append was accepted: harm comes of it only when the leader commits something between
 *   the question and the rejection that travel together. A test of the core holds it.
 *
 * Of caches, that an owner acknowledges a write which its backup has kept, though its own session may have ended meanwhile: the write was asked for
 * before that end, so nobody can tell it from an answer that was long on its way.
 *
 * Of files, that a member leaves with the last copies: the others nearly always have them by then. A test of simulated nodes holds it.
 */
import { CACHE_MUTATIONS } from './mistakes/cache.js';
import { CHECKPOINT_MUTATIONS } from './mistakes/checkpoints.js';
import { CLIENT_MUTATIONS } from './mistakes/client.js';
import { WALL_CLOCK_MUTATIONS } from './mistakes/dates.js';
import { DETERMINISM_MUTATIONS } from './mistakes/determinism.js';
import { ELECTION_MUTATIONS } from './mistakes/election.js';
import { FILE_MUTATIONS } from './mistakes/files.js';
import { LOCK_MUTATIONS } from './mistakes/locks.js';
import { QUEUE_MUTATIONS } from './mistakes/queue.js';
import { READ_MUTATIONS } from './mistakes/reads.js';
import { REPLICATION_MUTATIONS } from './mistakes/replication.js';
import { SESSION_MUTATIONS } from './mistakes/sessions.js';
import { SNAPSHOT_MUTATIONS } from './mistakes/snapshots.js';
import { STORAGE_MUTATIONS } from './mistakes/storage.js';
import { JOB_QUEUE_MUTATIONS } from './mistakes/work.js';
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
  ...LOCK_MUTATIONS,
  ...CLIENT_MUTATIONS,
  ...WALL_CLOCK_MUTATIONS,
  ...DETERMINISM_MUTATIONS,
  ...CACHE_MUTATIONS.map((mutation) => ({ ...mutation, work: 'caches' as const })),
  ...JOB_QUEUE_MUTATIONS.map((mutation) => ({ ...mutation, work: 'workers' as const })),
  ...FILE_MUTATIONS.map((mutation) => ({ ...mutation, work: 'files' as const })),
];

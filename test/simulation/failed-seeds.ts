/** The regression seeds of the simulator. */
import type { WorkloadName } from './seed-config.js';

/**
 * Seeds that once violated an invariant, with the bug that each found. `work` is the workload, if it was forced. Any
 * change to the simulator changes what a seed does, so every bug also has its own regression test.
 */
export const FAILED_SEEDS: readonly { readonly seed: number; readonly work?: WorkloadName; readonly bug: string }[] = [
  { seed: 1, bug: 'a flipped bit in identity.json went undetected, so members rejected each other permanently' },
  { seed: 26, bug: 'a stopping node closed a log file while an entry batch was being read from it' },
  {
    seed: 51,
    bug: 'checker bug: a node with the newest version of each file was assumed to have the older versions too',
  },
  {
    seed: 82,
    bug: 'a client whose session took five seconds to open failed its calls with NOT_LEADER, regardless of their timeouts',
  },
  {
    seed: 245,
    work: 'queue',
    bug: 'a read whose request to the leader was lost was not resent, and hung until its deadline',
  },
  { seed: 100_782, bug: 'truncating cluster time to milliseconds let a session expire up to 1 ms early' },
  {
    seed: 400_444,
    bug: 'checker bug: a reentrant acquire on a revoked hold counted as an unrevoked hold, so its failed release was reported',
  },
  { seed: 400_583, bug: 'same as seed 400444' },
  {
    seed: 401_153,
    bug: 'same as seed 400444: another client held the lock before this one was notified that it had lost both holds',
  },
  { seed: 401_307, bug: 'same as seed 400444' },
  { seed: 401_854, bug: 'same as seed 400444' },
  { seed: 404_398, bug: 'same as seed 401153' },
  { seed: 404_540, bug: 'same as seed 401153' },
  { seed: 404_752, bug: 'same as seed 400444' },
  {
    seed: 401_202,
    work: 'caches',
    bug: 'checker bug: a reentrant acquire on an expiring hold counted as a separate hold if its response arrived with the expiry event',
  },
  { seed: 403_509, bug: 'same as seed 401202' },
  { seed: 404_119, bug: 'same as seed 401202' },
  {
    seed: 401_050,
    bug: 'a new leader resumed from a cluster time that the previous leader had not seen, so waits and holds expired early',
  },
  { seed: 402_543, bug: 'same as seed 401050' },
  { seed: 403_096, bug: 'same as seed 401050' },
  { seed: 403_116, bug: 'same as seed 401050' },
  { seed: 403_199, bug: 'same as seed 401050' },
  { seed: 404_430, work: 'locks', bug: 'same as seed 401050' },
  {
    seed: 10,
    bug: 'three starts in a row that kills and power failures interrupted were blamed on the state store, which was quarantined',
  },
  {
    seed: 286,
    work: 'queue',
    bug: 'the simulated state store dropped the rows of a transaction that was abandoned in flight, but kept its metadata',
  },
  {
    seed: 1045,
    bug: 'a restarted leader numbered its snapshots from 1 again, so a new one was mistaken for one from an older term',
  },
  { seed: 1101, bug: 'lost snapshot rows, or their lost acknowledgement, were never resent' },
  {
    seed: 1306,
    work: 'queue',
    bug: 'applying an entry read a corrupt row from the state store, and the error was not caught',
  },
  {
    seed: 702_072,
    bug: 'checker bug: with one append in flight and one entry batch per append, the cluster was permanently overloaded',
  },
  {
    seed: 70,
    bug: 'a returning member rejected the link from a new member that led c, and so could never learn of that member',
  },
  {
    seed: 92,
    bug: 'a Raft group whose checkpoint was overdue stopped applying entries, and so was never checked again',
  },
  { seed: 135, bug: 'a long uncommitted log tail was rewritten endlessly and filled the log' },
  {
    seed: 1523,
    bug: 'restarted members without a cluster map mistook a removed node for a new one, so it never learned of its removal',
  },
  { seed: 1661, bug: 'same as seed 1523' },
  {
    seed: 1381,
    bug: 'checker bug: a member was permanently lost just as it became a voter, when another of the four voters was already lost',
  },
  {
    seed: 1635,
    work: 'queue',
    bug: 'checker bug: all members except those that were leaving were permanently lost',
  },
  {
    seed: 1152,
    bug: 'checker bug: a replica that caught up in tiny steps was expected to keep up with the ongoing client load',
  },
  {
    seed: 2100,
    bug: 'checker bug: the acknowledgements of a lost member stopped counting once another node reused its name',
  },
  {
    seed: 3258,
    bug: "checker bug: a leadership transfer was requested with a timestamp ahead of the leader's clock",
  },
  {
    seed: 3785,
    bug: 'checker bug: a client that was paused until all members it knew had left was still expected to get a response',
  },
  {
    seed: 2880,
    bug: 'checker bug: while no node responded, all members but a lost one were asked to leave, one by one',
  },
  {
    seed: 359,
    bug: 'checker bug: a client that knew only removed members and a lost one was expected to get a response',
  },
  { seed: 3121, bug: 'checker bug: a learner was expected to catch up although another learner had replaced it' },
  {
    seed: 4122,
    work: 'workers',
    bug: 'checker bug: the identity of a new node was read before the node had written it',
  },
  {
    seed: 4579,
    bug: 'a waiting command was not resent to the new leader if a rejected read had discovered that leader first',
  },
  {
    seed: 4217,
    bug: 'a node that was admitted a second time treated an old member list as current, and rejected members that had joined since',
  },
  {
    seed: 4299,
    work: 'locks',
    bug: 'a flipped bit in the version field of identity.json was treated as a different version',
  },
  {
    seed: 7987,
    bug: 'checker bug: a retry that arrived just as the original request was granted counted as overtaking the waiters',
  },
  {
    seed: 8950,
    bug: 'checker bug: an entry that was first seen after a power failure was timestamped with the time at which it was read',
  },
  {
    seed: 11_611,
    bug: 'checker bug: the run waited for a paused client that knew only one node, although that node was not healed',
  },
  {
    seed: 14_770,
    bug: 'requests still in flight on an old connection took over the waiting commands of its successor, and their outcomes were lost',
  },
  {
    seed: 17_562,
    bug: 'a node that had left a shard with a long uncommitted log tail never rewrote that tail, and so never compacted its log',
  },
  {
    seed: 20_714,
    bug: 'when a member left and the number of voters shrank, a healthy member lost its vote instead of one that was down',
  },
  {
    seed: 20_829,
    bug: 'checker bug: the linearizability search wasted its time on orders that put slow dequeues before a size that counted their messages',
  },
  {
    seed: 47_446,
    bug: 'a backup replica waited for TCP to retry its connection to a new leader, and died before it had flushed a record',
  },
  {
    seed: 60_018,
    bug: 'checker bug: a member that was replaying its log rejected a removed node with a different error code',
  },
  {
    seed: 910_040,
    work: 'caches',
    bug: 'a stopping node exited before the last cache line that it relinquished had been sent',
  },
  { seed: 930_026, work: 'caches', bug: 'a backup replica took a second to flush the writes of a lost node' },
  {
    seed: 910_069,
    bug: 'a node that had missed its removal from a shard waited endlessly to catch up with it, and served no files',
  },
  { seed: 16, work: 'users', bug: 'a restarted node enforced the permissions in its checkpoint until it caught up' },
  { seed: 25, work: 'users', bug: 'same as seed 16' },
  {
    seed: 1_000_012,
    work: 'batches',
    bug: "a client took a node that did not know a new member's release for an old node, and consumed jobs without headers",
  },
  {
    seed: 133,
    bug: 'checker bug: a candidacy that no peer saw still counted as a vote after a repair in the same term',
  },
  { seed: 150, bug: 'checker bug: an entry from the shutdown of a paused node was dated to the end of the pause' },
  {
    seed: 3000084,
    work: 'users',
    bug: "checker bug: a client can learn of its user's removal before the log expires its session",
  },
  {
    seed: 4000149,
    work: 'throttles',
    bug: 'simulator bug: syncs of identity.json counted as log writes that reveal a misdirected write',
  },
  {
    seed: 7,
    work: 'leases',
    bug: 'checker bug: a wait had to time out in the timestamp entry before a revocation, which defers timed work',
  },
  { seed: 46470174, work: 'keys', bug: 'checker bug: a quarantined job had to be ready before its delivery' },
  { seed: 46470176, work: 'keys', bug: 'checker bug: a quarantined job had to be ready before its delivery' },
];

/** All soak scenarios. */
import { BACKLOG_OPTIONS, runBacklog } from './backlog.js';
import { BACKUP_OPTIONS, runBackup } from './backup.js';
import { CACHE_SOAK_OPTIONS, runCacheSoak } from './caches.js';
import { DISK_SOAK_OPTIONS, runDiskSoak } from './disk.js';
import { FILES_EXPIRY_OPTIONS, runFilesExpiry } from './files-expiry.js';
import { FILES_JOIN_OPTIONS, runFilesJoin } from './files-join.js';
import { CATCH_UP_OPTIONS, evaluateCatchUp, runCatchUp } from './follower-catch-up.js';
import { FULL_DISK_OPTIONS, runFullDisk } from './full-disk.js';
import { INTERRUPTED_PUTS_OPTIONS, runInterruptedPuts } from './interrupted-puts.js';
import { JOB_SOAK_OPTIONS, runJobSoak } from './jobs/jobs.js';
import { runScheduleSoak, SCHEDULE_SOAK_OPTIONS } from './jobs/schedules.js';
import { LARGE_JOB_OPTIONS, runLargeJobs } from './large-jobs/large-jobs.js';
import { LARGE_QUEUE_OPTIONS, runLargeQueueSoak } from './large-queue.js';
import { LOCK_SOAK_OPTIONS, runRandomLockFaults } from './locks/locks.js';
import { evaluateStuckHolders, runStuckHolders, STUCK_HOLDERS_OPTIONS } from './locks/stuck-holders.js';
import { MEMBERSHIP_SOAK_OPTIONS, runMembershipSoak } from './members.js';
import { evaluatePowerFailures, POWER_FAILURE_OPTIONS, runPowerFailures } from './power-failures.js';
import { RAISED_LIMIT_OPTIONS, runRaisedLimitSoak } from './raised-limit.js';
import { ROLLING_RESTART_OPTIONS, runRollingRestart } from './rolling-restart.js';
import { defineScenario } from './scenario.js';
import { CLIENT_CHURN_OPTIONS, runClientChurn } from './short-lived-clients.js';
import { measureSizing, SIZING_OPTIONS } from './sizing.js';

export const SOAK_SCENARIOS = {
  locks: defineScenario(
    'use locks while nodes and clients are killed, paused and partitioned, and check the history',
    LOCK_SOAK_OPTIONS,
    runRandomLockFaults,
  ),
  stuck: defineScenario(
    'check that waiters get the locks of holders that never release, once the holds expire',
    STUCK_HOLDERS_OPTIONS,
    async ({ holders, hold_ms }) => evaluateStuckHolders(await runStuckHolders(holders, hold_ms)),
  ),
  million: defineScenario(
    'measure memory, restart time, throughput and event loop stalls with a very long queue',
    LARGE_QUEUE_OPTIONS,
    runLargeQueueSoak,
  ),
  capacity: defineScenario(
    'fill a queue with a raised limit on one node, restart the node, and drain the queue',
    RAISED_LIMIT_OPTIONS,
    runRaisedLimitSoak,
  ),
  backlog: defineScenario(
    'measure memory and throughput with a large backlog of ready and delayed messages',
    BACKLOG_OPTIONS,
    runBacklog,
  ),
  sizing: defineScenario(
    'measure the memory and disk that a backlog needs on each node',
    SIZING_OPTIONS,
    measureSizing,
  ),
  disk: defineScenario('measure disk use during millions of small commands', DISK_SOAK_OPTIONS, runDiskSoak),
  guests: defineScenario(
    'run short-lived clients, and check that memory use, disk use and latency do not grow',
    CLIENT_CHURN_OPTIONS,
    runClientChurn,
  ),
  away: defineScenario(
    'restart a follower under load after it has missed more entries than any log retains',
    CATCH_UP_OPTIONS,
    async (config, report) => evaluateCatchUp(config, await runCatchUp(config, report)),
  ),
  power: defineScenario(
    'simulate power failures at random times; unsynced file writes are lost, except those of LMDB',
    POWER_FAILURE_OPTIONS,
    async (config, report) => evaluatePowerFailures(await runPowerFailures(config, report)),
  ),
  'full-disk': defineScenario(
    'fill small disks with BullMQ jobs, and drain them with workers that log, report progress and fail',
    FULL_DISK_OPTIONS,
    runFullDisk,
  ),
  caches: defineScenario(
    'kill and pause the owners, backup replicas and sharers of keys while clients read and write',
    CACHE_SOAK_OPTIONS,
    runCacheSoak,
  ),
  files: defineScenario(
    'kill nodes at every step of a put, and check that all have the old version or all have the new one',
    INTERRUPTED_PUTS_OPTIONS,
    runInterruptedPuts,
  ),
  workers: defineScenario(
    'produce and process jobs under each kind of fault in turn, while worker processes are killed at random',
    JOB_SOAK_OPTIONS,
    runJobSoak,
  ),
  'large-jobs': defineScenario(
    'move large jobs beside small ones, and again while a leader, a producer and a worker are killed',
    LARGE_JOB_OPTIONS,
    runLargeJobs,
  ),
  schedules: defineScenario(
    'run many cron schedules on an idle cluster, kill the leader, and check that each job is produced once',
    SCHEDULE_SOAK_OPTIONS,
    runScheduleSoak,
  ),
  restarts: defineScenario(
    'perform a rolling restart of a large cluster under load',
    ROLLING_RESTART_OPTIONS,
    runRollingRestart,
  ),
  members: defineScenario(
    'grow from 3 nodes to 5 and shrink back to 3 under load',
    MEMBERSHIP_SOAK_OPTIONS,
    runMembershipSoak,
  ),
  'files-join': defineScenario(
    'add a fourth node to a cluster that has many files, while clients put, get and enqueue',
    FILES_JOIN_OPTIONS,
    runFilesJoin,
  ),
  'files-expiry': defineScenario(
    'fill nodes that have 1 GiB of memory with files and versions, and let all files expire together beside a lock',
    FILES_EXPIRY_OPTIONS,
    runFilesExpiry,
  ),
  backup: defineScenario(
    'back up a large cluster while clients write, and check a cluster that is restored from the backup',
    BACKUP_OPTIONS,
    runBackup,
  ),
};

/**
 * Entry point of `npm run soak:state -- <test>`: runs real processes for minutes with state that exceeds memory or
 * moves between nodes. Prints a table of pass criteria and results at the end, and exits with 1 if a criterion is not
 * met.
 */
import { Command, Option } from 'commander';
import { parseMebibytes, parsePositiveInteger } from './arguments.js';
import { BACKLOG_DEFAULTS, type BacklogConfig, runBacklog } from './backlog.js';
import { BACKUP_DEFAULTS, type BackupSoakConfig, runBackup } from './backup.js';
import { CACHE_SOAK_DEFAULTS, type CacheSoakConfig, evaluateCacheSoak, runCacheSoak } from './caches.js';
import { COSTS_DEFAULTS, type CostsConfig, RESOURCE_KINDS, runCosts } from './costs.js';
import { DISK_SOAK_DEFAULTS, type DiskSoakConfig, runDiskSoak } from './disk.js';
import { evaluateFilesJoin, FILES_JOIN_DEFAULTS, type FilesJoinConfig, runFilesJoin } from './files-join.js';
import { CATCH_UP_DEFAULTS, type CatchUpConfig, evaluateCatchUp, runCatchUp } from './follower-catch-up.js';
import { FULL_DISK_DEFAULTS, type FullDiskConfig, runFullDisk } from './full-disk.js';
import {
  evaluateInterruptedPuts,
  INTERRUPTED_PUTS_DEFAULTS,
  type InterruptedPutsConfig,
  runInterruptedPuts,
} from './interrupted-puts.js';
import { evaluateJobSoak, JOB_FAULTS, type JobFault, runJobSoak } from './jobs.js';
import { LARGE_QUEUE_DEFAULTS, type LargeQueueConfig, runLargeQueueSoak } from './large-queue.js';
import { MIB } from './measurements.js';
import {
  evaluateMembershipSoak,
  MEMBERSHIP_SOAK_DEFAULTS,
  type MembershipSoakConfig,
  runMembershipSoak,
} from './members.js';
import {
  evaluatePowerFailures,
  POWER_FAILURE_DEFAULTS,
  type PowerFailureConfig,
  runPowerFailures,
} from './power-failures.js';
import { type RaisedLimitConfig, runRaisedLimitSoak } from './raised-limit.js';
import { ROLLING_RESTART_DEFAULTS, type RollingRestartConfig, runRollingRestart } from './rolling-restart.js';
import { runScheduleSoak, SCHEDULE_SOAK_DEFAULTS, type ScheduleSoakConfig } from './schedules.js';
import {
  CLIENT_CHURN_DEFAULTS,
  type ClientChurnConfig,
  evaluateClientChurn,
  runClientChurn,
} from './short-lived-clients.js';
import { measureSizing, SIZING_DEFAULTS, type SizingConfig } from './sizing.js';
import { type CriterionResult, createProgressReporter, formatResultTable } from './soak-report.js';

const program = new Command('soak').description(
  'Run long tests of a real cluster whose state exceeds its memory and log budgets.',
);

program
  .command('away')
  .description('restart a follower under load after it has missed more entries than any log retains')
  .addOption(mebibyteOption('--live <MiB>', 'size of the messages that stay in the queue', CATCH_UP_DEFAULTS.live))
  .addOption(
    mebibyteOption(
      '--log <MiB>',
      'size of the messages that pass through the queue while the follower is down',
      CATCH_UP_DEFAULTS.log,
    ),
  )
  .addOption(mebibyteOption('--memory-budget <MiB>', 'memory budget of each node', CATCH_UP_DEFAULTS.memory_budget))
  .addOption(mebibyteOption('--log-budget <MiB>', 'log budget of each node', CATCH_UP_DEFAULTS.log_budget))
  .option('--segment-bytes <n>', 'log segment size of each node', parsePositiveInteger, CATCH_UP_DEFAULTS.segment_bytes)
  .option(
    '--rate <n>',
    'commands per second of the steady load',
    parsePositiveInteger,
    CATCH_UP_DEFAULTS.commands_per_s,
  )
  .option(
    '--seconds <n>',
    'duration of the latency measurements before and after the outage',
    parsePositiveInteger,
    CATCH_UP_DEFAULTS.seconds,
  )
  .option('--kill', 'stop the follower with SIGKILL instead of SIGTERM', false)
  .action(({ memoryBudget, logBudget, segmentBytes, rate, ...rest }: CatchUpFlags) => {
    const budgets = { memory_budget: memoryBudget, log_budget: logBudget, segment_bytes: segmentBytes };
    const config = { ...CATCH_UP_DEFAULTS, ...rest, ...budgets, commands_per_s: rate };
    return runAndReport(async (report) => evaluateCatchUp(config, await runCatchUp(config, report)));
  });

program
  .command('capacity')
  .description('fill a queue with a raised limit on one node, restart the node, and drain the queue')
  .option('--messages <n>', 'number of queued jobs', parsePositiveInteger, 5_000_000)
  .option('--named', 'give each job a name and times, as BullMQ does', false)
  .action((config: RaisedLimitConfig) => runAndReport((report) => runRaisedLimitSoak(config, report)));

program
  .command('million')
  .description('measure memory, restart time, throughput and event loop stalls with a very long queue')
  .option('--messages <n>', 'number of queued messages', parsePositiveInteger, LARGE_QUEUE_DEFAULTS.messages)
  .option('--bytes <n>', 'size of a message', parsePositiveInteger, LARGE_QUEUE_DEFAULTS.bytes)
  .addOption(mebibyteOption('--memory-budget <MiB>', 'memory budget of each node', LARGE_QUEUE_DEFAULTS.memory_budget))
  .option(
    '--commands <n>',
    'number of commands per throughput measurement',
    parsePositiveInteger,
    LARGE_QUEUE_DEFAULTS.commands,
  )
  .option('--rounds <n>', 'number of throughput measurements', parsePositiveInteger, LARGE_QUEUE_DEFAULTS.rounds)
  .option('--seconds <n>', 'duration of the event loop measurement', parsePositiveInteger, LARGE_QUEUE_DEFAULTS.seconds)
  .option(
    '--rate <n>',
    'commands per second during the event loop measurement',
    parsePositiveInteger,
    LARGE_QUEUE_DEFAULTS.commands_per_s,
  )
  .action(({ memoryBudget, rate, ...rest }: LargeQueueFlags) =>
    runAndReport((report) => runLargeQueueSoak({ ...rest, memory_budget: memoryBudget, commands_per_s: rate }, report)),
  );

program
  .command('backlog')
  .description('measure memory and throughput with a large backlog of ready and delayed messages')
  .option('--messages <n>', 'number of messages in the backlog', parsePositiveInteger, BACKLOG_DEFAULTS.messages)
  .option('--bytes <n>', 'size of a message', parsePositiveInteger, BACKLOG_DEFAULTS.bytes)
  .option('--count <n>', 'number of messages per throughput measurement', parsePositiveInteger, BACKLOG_DEFAULTS.count)
  .option('--rounds <n>', 'number of throughput measurements', parsePositiveInteger, BACKLOG_DEFAULTS.rounds)
  .action((config: Omit<BacklogConfig, 'memory_budget'>) =>
    runAndReport((report) => runBacklog({ ...BACKLOG_DEFAULTS, ...config }, report)),
  );

program
  .command('sizing')
  .description('measure the memory and disk that a backlog needs on each node')
  .option('--nodes <n>', 'number of nodes', parsePositiveInteger, SIZING_DEFAULTS.nodes)
  .option('--jobs <n>', 'number of jobs in the backlog', parsePositiveInteger, SIZING_DEFAULTS.jobs)
  .option('--bytes <n>', 'size of a job', parsePositiveInteger, SIZING_DEFAULTS.bytes)
  .option('--bullmq', 'add the jobs through BullMQ')
  .option('--memory-budget <MiB>', "memory budget of each node (default: the node's default)", parseMebibytes)
  .action((config: SizingConfig) => measureSizing(config, console.log));

program
  .command('disk')
  .description('measure disk use during millions of small commands')
  .option('--commands <n>', 'number of commands', parsePositiveInteger, DISK_SOAK_DEFAULTS.commands)
  .addOption(mebibyteOption('--log-budget <MiB>', 'log budget of each node', DISK_SOAK_DEFAULTS.log_budget))
  .option(
    '--segment-bytes <n>',
    'log segment size of each node',
    parsePositiveInteger,
    DISK_SOAK_DEFAULTS.segment_bytes,
  )
  .option('--bytes <n>', 'size of a message', parsePositiveInteger, DISK_SOAK_DEFAULTS.bytes)
  .action(({ logBudget, segmentBytes, ...rest }: DiskFlags) =>
    runAndReport((report) =>
      runDiskSoak({ ...DISK_SOAK_DEFAULTS, ...rest, log_budget: logBudget, segment_bytes: segmentBytes }, report),
    ),
  );

program
  .command('full-disk')
  .description('fill small disks with BullMQ jobs, and drain them with workers that log, report progress and fail')
  .option('--nodes <n>', 'number of nodes', parsePositiveInteger, FULL_DISK_DEFAULTS.nodes)
  .addOption(mebibyteOption('--disk <MiB>', 'size of the disk of each node', FULL_DISK_DEFAULTS.disk))
  .option('--bytes <n>', 'size of the data of a job', parsePositiveInteger, FULL_DISK_DEFAULTS.bytes)
  .option('--result <n>', 'size of the result of a job', parsePositiveInteger, FULL_DISK_DEFAULTS.result)
  .action((config: FullDiskConfig) => runAndReport((report) => runFullDisk(config, report)));

program
  .command('power')
  .description('simulate power failures at random times; unsynced file writes are lost, except those of LMDB')
  .option('--cuts <n>', 'number of power failures', parsePositiveInteger, POWER_FAILURE_DEFAULTS.cuts)
  .option('--seed <n>', 'seed for the timing of the failures', parsePositiveInteger, POWER_FAILURE_DEFAULTS.seed)
  .action((config: Pick<PowerFailureConfig, 'cuts' | 'seed'>) =>
    runAndReport(async (report) =>
      evaluatePowerFailures(await runPowerFailures({ ...POWER_FAILURE_DEFAULTS, ...config }, report)),
    ),
  );

program
  .command('members')
  .description('grow from 3 nodes to 5 and shrink back to 3 under load')
  .option(
    '--rate <n>',
    'commands per second, over all queues',
    parsePositiveInteger,
    MEMBERSHIP_SOAK_DEFAULTS.commands_per_s,
  )
  .option('--queues <n>', 'number of queues', parsePositiveInteger, MEMBERSHIP_SOAK_DEFAULTS.queues)
  .option(
    '--seconds <n>',
    'delay between two membership changes',
    parsePositiveInteger,
    MEMBERSHIP_SOAK_DEFAULTS.seconds,
  )
  .action(({ rate, ...rest }: Omit<MembershipSoakConfig, 'commands_per_s'> & { readonly rate: number }) =>
    runAndReport(async (report) =>
      evaluateMembershipSoak(await runMembershipSoak({ ...rest, commands_per_s: rate }, report)),
    ),
  );

program
  .command('caches')
  .description('kill and pause the owners, backup replicas and sharers of keys while clients read and write')
  .option(
    '--rounds <n>',
    'number of faults of each of the eight kinds',
    parsePositiveInteger,
    CACHE_SOAK_DEFAULTS.rounds,
  )
  .option('--seed <n>', 'seed for the client operations', parsePositiveInteger, CACHE_SOAK_DEFAULTS.seed)
  .action((config: CacheSoakConfig) =>
    runAndReport(async (report) => evaluateCacheSoak(await runCacheSoak(config, report))),
  );

program
  .command('files')
  .description('kill nodes at every step of a put, and check that all have the old version or all have the new one')
  .option('--kills <n>', 'number of kills', parsePositiveInteger, INTERRUPTED_PUTS_DEFAULTS.kills)
  .option('--bytes <n>', 'size of the file', parsePositiveInteger, INTERRUPTED_PUTS_DEFAULTS.bytes)
  .action((config: InterruptedPutsConfig) =>
    runAndReport(async (report) => evaluateInterruptedPuts(await runInterruptedPuts(config, report))),
  );

program
  .command('guests')
  .description('run short-lived clients, and check that memory use, disk use and latency do not grow')
  .option('--minutes <n>', 'duration of the run; at least 2', parsePositiveInteger, CLIENT_CHURN_DEFAULTS.minutes)
  .option('--rate <n>', 'commands per second', parsePositiveInteger, CLIENT_CHURN_DEFAULTS.commands_per_s)
  .action(({ minutes, rate }: { readonly minutes: number; readonly rate: number }) => {
    if (minutes < 2) program.error(`--minutes must be at least 2, to compare two periods, got ${minutes}`);
    const config: ClientChurnConfig = { ...CLIENT_CHURN_DEFAULTS, minutes, commands_per_s: rate };
    return runAndReport(async (report) => evaluateClientChurn(config, await runClientChurn(config, report)));
  });

program
  .command('files-join')
  .description('add a fourth node to a cluster that has many files, while clients put, get and enqueue')
  .addOption(mebibyteOption('--bytes <MiB>', 'total size of the files', FILES_JOIN_DEFAULTS.bytes))
  .option(
    '--files-per-s <n>',
    'puts and gets of small files per second',
    parsePositiveInteger,
    FILES_JOIN_DEFAULTS.files_per_s,
  )
  .option('--rate <n>', 'enqueues and dequeues per second', parsePositiveInteger, FILES_JOIN_DEFAULTS.commands_per_s)
  .option(
    '--seconds <n>',
    'duration of the latency measurement before the join',
    parsePositiveInteger,
    FILES_JOIN_DEFAULTS.seconds,
  )
  .action(({ filesPerS, rate, ...rest }: FilesJoinFlags) => {
    const config = { ...rest, files_per_s: filesPerS, commands_per_s: rate };
    return runAndReport(async (report) => evaluateFilesJoin(config, await runFilesJoin(config, report)));
  });

program
  .command('backup')
  .description('back up a large cluster while clients write, and check a cluster that is restored from the backup')
  .addOption(
    mebibyteOption('--bytes <MiB>', 'total size of the files, and also of the messages', BACKUP_DEFAULTS.bytes),
  )
  .action((config: BackupSoakConfig) => runAndReport((report) => runBackup(config, report)));

program
  .command('restarts')
  .description('perform a rolling restart of a large cluster under load')
  .option('--files <n>', 'number of files', parsePositiveInteger, ROLLING_RESTART_DEFAULTS.files)
  .option('--keys <n>', 'number of keys', parsePositiveInteger, ROLLING_RESTART_DEFAULTS.keys)
  .addOption(mebibyteOption('--log <MiB>', 'log size on each node', ROLLING_RESTART_DEFAULTS.log))
  .option('--rounds <n>', 'number of restarts of each node', parsePositiveInteger, ROLLING_RESTART_DEFAULTS.rounds)
  .action((config: RollingRestartConfig) => runAndReport((report) => runRollingRestart(config, report)));

program
  .command('schedules')
  .description('run many cron schedules on an idle cluster, kill the leader, and check that each job is produced once')
  .option(
    '--schedules <n>',
    'number of schedules, all in one shard',
    parsePositiveInteger,
    SCHEDULE_SOAK_DEFAULTS.schedules,
  )
  .option('--seconds <n>', 'duration of the measurement', parsePositiveInteger, SCHEDULE_SOAK_DEFAULTS.seconds)
  .option(
    '--period <n>',
    'seconds between two runs of a schedule; must divide 60',
    parsePositiveInteger,
    SCHEDULE_SOAK_DEFAULTS.period,
  )
  .action((config: ScheduleSoakConfig) => runAndReport((report) => runScheduleSoak(config, report)));

program
  .command('costs')
  .description(
    'measure the cost of one more file, key, queue, message, lock and client at 10, 1,000 and 100,000 of each',
  )
  .addOption(
    new Option('--kinds <kind...>', 'measure only these kinds of resource')
      .choices(RESOURCE_KINDS)
      .default(RESOURCE_KINDS),
  )
  .option(
    '--levels <n...>',
    'resource counts at which to measure',
    (n: string, before: number[]) => [...(before === COSTS_DEFAULTS.levels ? [] : before), parsePositiveInteger(n)],
    COSTS_DEFAULTS.levels as number[],
  )
  .option(
    '--samples <n>',
    'number of resources to add and time at each level',
    parsePositiveInteger,
    COSTS_DEFAULTS.samples,
  )
  .action(async (config: CostsConfig) => console.log(`\n${await runCosts(config, createProgressReporter())}`));

program
  .command('workers')
  .description('produce and process jobs under each kind of fault in turn, while worker processes are killed at random')
  .addOption(
    new Option('--fault <kind...>', 'inject only these kinds of fault').choices(JOB_FAULTS).default(JOB_FAULTS),
  )
  .option('--seconds <n>', 'duration for each kind of fault', parsePositiveInteger, 60)
  .option('--seed <n>', 'seed for the client operations and the faults', parsePositiveInteger, 1)
  .action(
    ({ fault: faults, ...config }: { readonly fault: JobFault[]; readonly seconds: number; readonly seed: number }) =>
      runAndReport(async (report) => {
        const results: CriterionResult[] = [];
        for (const fault of faults) {
          const result = evaluateJobSoak(await runJobSoak({ ...config, fault }, report));
          report(result.observed);
          results.push(result);
        }
        return results;
      }),
  );

// Call `process.exit`, so that the exit handlers kill the child processes.
process.once('SIGINT', () => process.exit(130));
process.once('SIGTERM', () => process.exit(143));
await program.parseAsync();

type CatchUpFlags = Pick<CatchUpConfig, 'live' | 'log' | 'seconds' | 'kill'> & {
  readonly memoryBudget: number;
  readonly logBudget: number;
  readonly segmentBytes: number;
  readonly rate: number;
};
type LargeQueueFlags = Pick<LargeQueueConfig, 'messages' | 'bytes' | 'commands' | 'rounds' | 'seconds'> & {
  readonly memoryBudget: number;
  readonly rate: number;
};
type DiskFlags = Pick<DiskSoakConfig, 'commands' | 'bytes'> & {
  readonly logBudget: number;
  readonly segmentBytes: number;
};
type FilesJoinFlags = Pick<FilesJoinConfig, 'bytes' | 'seconds'> & {
  readonly filesPerS: number;
  readonly rate: number;
};

function mebibyteOption(flag: string, description: string, bytes: number): Option {
  return new Option(flag, description).argParser(parseMebibytes).default(bytes, `${bytes / MIB}`);
}

async function runAndReport(run: (report: (line: string) => void) => Promise<CriterionResult[]>): Promise<void> {
  const results = await run(createProgressReporter());
  console.log(`\n${formatResultTable(results)}`);
  if (results.some(({ passed }) => !passed)) process.exitCode = 1;
}

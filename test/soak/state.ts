/**
 * `npm run soak:state -- away`, `million` and others: state that outgrows memory, or moves, on real processes, for minutes. What was asked and found
 * is told as a table at the end. Exit 1 when a promise was broken.
 */
import { Command, Option } from 'commander';
import { mebibytes, wholeNumber } from './arguments.js';
import { AWAY, type AwayPlan, awayFindings, runAway } from './away.js';
import { BACKLOG, type BacklogPlan, runBacklog } from './backlog.js';
import { BACKUP, type BackupPlan, runBackup } from './backup.js';
import { CACHES, type CachesPlan, cachesFindings, runCaches } from './caches.js';
import { COST_KINDS, COSTS, type CostsPlan, runCosts } from './costs.js';
import { DISK, type DiskPlan, runDisk } from './disk.js';
import { MIB } from './figures.js';
import { FILES_JOIN, type FilesJoinPlan, filesJoinFindings, runFilesJoin } from './files-join.js';
import { type Finding, table, teller } from './finding.js';
import { GUESTS, type GuestsPlan, guestsFindings, runGuests } from './guests.js';
import { JOB_FAULTS, type JobFault, jobsFinding, runJobs } from './jobs.js';
import { MEMBERS, type MembersPlan, membersFindings, runMembers } from './members.js';
import { MILLION, type MillionPlan, runMillion } from './million.js';
import { POWER, type PowerPlan, powerFindings, runPower } from './power.js';
import { PUTS, type PutsPlan, putsFindings, runPuts } from './puts.js';
import { RESTARTS, type RestartsPlan, runRestarts } from './restarts.js';
import { runSchedules, SCHEDULES, type SchedulesPlan } from './schedules.js';

const program = new Command('soak').description(
  'Run long tests of a real cluster whose state exceeds its memory and log budgets.',
);

program
  .command('away')
  .description('restart a follower under load after it has missed more entries than any log retains')
  .addOption(inMib('--live <MiB>', 'size of the messages that stay in the queue', AWAY.live))
  .addOption(
    inMib('--log <MiB>', 'size of the messages that pass through the queue while the follower is down', AWAY.log),
  )
  .addOption(inMib('--memory-budget <MiB>', 'memory budget of each node', AWAY.memory_budget))
  .addOption(inMib('--log-budget <MiB>', 'log budget of each node', AWAY.log_budget))
  .option('--segment-bytes <n>', 'log segment size of each node', wholeNumber, AWAY.segment_bytes)
  .option('--rate <n>', 'commands per second of the steady load', wholeNumber, AWAY.commands_per_s)
  .option(
    '--seconds <n>',
    'duration of the latency measurements before and after the outage',
    wholeNumber,
    AWAY.seconds,
  )
  .option('--kill', 'stop the follower with SIGKILL instead of SIGTERM', false)
  .action(({ memoryBudget, logBudget, segmentBytes, rate, ...rest }: AwayFlags) => {
    const budgets = { memory_budget: memoryBudget, log_budget: logBudget, segment_bytes: segmentBytes };
    const plan = { ...AWAY, ...rest, ...budgets, commands_per_s: rate };
    return judged(async (tell) => awayFindings(plan, await runAway(plan, tell)));
  });

program
  .command('million')
  .description('measure memory, restart time, throughput and event loop stalls with a very long queue')
  .option('--messages <n>', 'number of queued messages', wholeNumber, MILLION.messages)
  .option('--bytes <n>', 'size of a message', wholeNumber, MILLION.bytes)
  .addOption(inMib('--memory-budget <MiB>', 'memory budget of each node', MILLION.memory_budget))
  .option('--commands <n>', 'number of commands per throughput measurement', wholeNumber, MILLION.commands)
  .option('--rounds <n>', 'number of throughput measurements', wholeNumber, MILLION.rounds)
  .option('--seconds <n>', 'duration of the event loop measurement', wholeNumber, MILLION.seconds)
  .option('--rate <n>', 'commands per second during the event loop measurement', wholeNumber, MILLION.commands_per_s)
  .action(({ memoryBudget, rate, ...rest }: MillionFlags) =>
    judged((tell) => runMillion({ ...rest, memory_budget: memoryBudget, commands_per_s: rate }, tell)),
  );

program
  .command('backlog')
  .description('measure memory and throughput with a large backlog of ready and delayed messages')
  .option('--messages <n>', 'number of messages in the backlog', wholeNumber, BACKLOG.messages)
  .option('--bytes <n>', 'size of a message', wholeNumber, BACKLOG.bytes)
  .option('--count <n>', 'number of messages per throughput measurement', wholeNumber, BACKLOG.count)
  .option('--rounds <n>', 'number of throughput measurements', wholeNumber, BACKLOG.rounds)
  .action((plan: Omit<BacklogPlan, 'memory_budget'>) => judged((tell) => runBacklog({ ...BACKLOG, ...plan }, tell)));

program
  .command('disk')
  .description('measure disk use during millions of small commands')
  .option('--commands <n>', 'number of commands', wholeNumber, DISK.commands)
  .addOption(inMib('--log-budget <MiB>', 'log budget of each node', DISK.log_budget))
  .option('--segment-bytes <n>', 'log segment size of each node', wholeNumber, DISK.segment_bytes)
  .option('--bytes <n>', 'size of a message', wholeNumber, DISK.bytes)
  .action(({ logBudget, segmentBytes, ...rest }: DiskFlags) =>
    judged((tell) => runDisk({ ...DISK, ...rest, log_budget: logBudget, segment_bytes: segmentBytes }, tell)),
  );

program
  .command('power')
  .description('simulate power failures at random times; unsynced file writes are lost, except those of LMDB')
  .option('--cuts <n>', 'number of power failures', wholeNumber, POWER.cuts)
  .option('--seed <n>', 'seed for the timing of the failures', wholeNumber, POWER.seed)
  .action((plan: Pick<PowerPlan, 'cuts' | 'seed'>) =>
    judged(async (tell) => powerFindings(await runPower({ ...POWER, ...plan }, tell))),
  );

program
  .command('members')
  .description('grow from 3 nodes to 5 and shrink back to 3 under load')
  .option('--rate <n>', 'commands per second, over all queues', wholeNumber, MEMBERS.commands_per_s)
  .option('--queues <n>', 'number of queues', wholeNumber, MEMBERS.queues)
  .option('--seconds <n>', 'delay between two membership changes', wholeNumber, MEMBERS.seconds)
  .action(({ rate, ...rest }: Omit<MembersPlan, 'commands_per_s'> & { readonly rate: number }) =>
    judged(async (tell) => membersFindings(await runMembers({ ...rest, commands_per_s: rate }, tell))),
  );

program
  .command('caches')
  .description('kill and pause the owners, backup replicas and sharers of keys while clients read and write')
  .option('--rounds <n>', 'number of faults of each of the eight kinds', wholeNumber, CACHES.rounds)
  .option('--seed <n>', 'seed for the client operations', wholeNumber, CACHES.seed)
  .action((plan: CachesPlan) => judged(async (tell) => cachesFindings(await runCaches(plan, tell))));

program
  .command('files')
  .description('kill nodes at every step of a put, and check that all have the old version or all have the new one')
  .option('--kills <n>', 'number of kills', wholeNumber, PUTS.kills)
  .option('--bytes <n>', 'size of the file', wholeNumber, PUTS.bytes)
  .action((plan: PutsPlan) => judged(async (tell) => putsFindings(await runPuts(plan, tell))));

program
  .command('guests')
  .description('run short-lived clients, and check that memory use, disk use and latency do not grow')
  .option('--minutes <n>', 'duration of the run', wholeNumber, GUESTS.minutes)
  .option('--rate <n>', 'commands per second', wholeNumber, GUESTS.commands_per_s)
  .action(({ minutes, rate }: { readonly minutes: number; readonly rate: number }) => {
    const plan: GuestsPlan = { ...GUESTS, minutes, commands_per_s: rate };
    return judged(async (tell) => guestsFindings(plan, await runGuests(plan, tell)));
  });

program
  .command('files-join')
  .description('add a fourth node to a cluster that has many files, while clients put, get and enqueue')
  .addOption(inMib('--bytes <MiB>', 'total size of the files', FILES_JOIN.bytes))
  .option('--files-per-s <n>', 'puts and gets of small files per second', wholeNumber, FILES_JOIN.files_per_s)
  .option('--rate <n>', 'enqueues and dequeues per second', wholeNumber, FILES_JOIN.commands_per_s)
  .option('--seconds <n>', 'duration of the latency measurement before the join', wholeNumber, FILES_JOIN.seconds)
  .action(({ filesPerS, rate, ...rest }: FilesJoinFlags) => {
    const plan = { ...rest, files_per_s: filesPerS, commands_per_s: rate };
    return judged(async (tell) => filesJoinFindings(plan, await runFilesJoin(plan, tell)));
  });

program
  .command('backup')
  .description('back up a large cluster while clients write, and check a cluster that is restored from the backup')
  .addOption(inMib('--bytes <MiB>', 'total size of the files, and also of the messages', BACKUP.bytes))
  .action((plan: BackupPlan) => judged((tell) => runBackup(plan, tell)));

program
  .command('restarts')
  .description('perform a rolling restart of a large cluster under load')
  .option('--files <n>', 'number of files', wholeNumber, RESTARTS.files)
  .option('--keys <n>', 'number of keys', wholeNumber, RESTARTS.keys)
  .addOption(inMib('--log <MiB>', 'log size on each node', RESTARTS.log))
  .option('--rounds <n>', 'number of restarts of each node', wholeNumber, RESTARTS.rounds)
  .action((plan: RestartsPlan) => judged((tell) => runRestarts(plan, tell)));

program
  .command('schedules')
  .description('run many cron schedules on an idle cluster, kill the leader, and check that each job is produced once')
  .option('--schedules <n>', 'number of schedules, all in one shard', wholeNumber, SCHEDULES.schedules)
  .option('--seconds <n>', 'duration of the measurement', wholeNumber, SCHEDULES.seconds)
  .option('--period <n>', 'seconds between two runs of a schedule; must divide 60', wholeNumber, SCHEDULES.period)
  .action((plan: SchedulesPlan) => judged((tell) => runSchedules(plan, tell)));

program
  .command('costs')
  .description(
    'measure the cost of one more file, key, queue, message, lock and client at 10, 1,000 and 100,000 of each',
  )
  .addOption(
    new Option('--kinds <kind...>', 'measure only these kinds of resource').choices(COST_KINDS).default(COST_KINDS),
  )
  .option(
    '--levels <n...>',
    'resource counts at which to measure',
    (n: string, before: number[]) => [...(before === COSTS.levels ? [] : before), wholeNumber(n)],
    COSTS.levels as number[],
  )
  .option('--samples <n>', 'number of resources to add and time at each level', wholeNumber, COSTS.samples)
  .action(async (plan: CostsPlan) => console.log(`\n${await runCosts(plan, teller())}`));

program
  .command('workers')
  .description('produce and process jobs under each kind of fault in turn, while worker processes are killed at random')
  .addOption(
    new Option('--fault <kind...>', 'inject only these kinds of fault').choices(JOB_FAULTS).default(JOB_FAULTS),
  )
  .option('--seconds <n>', 'duration for each kind of fault', wholeNumber, 60)
  .option('--seed <n>', 'seed for the client operations and the faults', wholeNumber, 1)
  .action(
    ({ fault: faults, ...plan }: { readonly fault: JobFault[]; readonly seconds: number; readonly seed: number }) =>
      judged(async (tell) => {
        const findings: Finding[] = [];
        for (const fault of faults) {
          const finding = jobsFinding(await runJobs({ ...plan, fault }, tell));
          tell(finding.found);
          findings.push(finding);
        }
        return findings;
      }),
  );

// By `exit`, so that what was started ends too.
process.once('SIGINT', () => process.exit(130));
process.once('SIGTERM', () => process.exit(143));
await program.parseAsync();

type AwayFlags = Pick<AwayPlan, 'live' | 'log' | 'seconds' | 'kill'> & {
  readonly memoryBudget: number;
  readonly logBudget: number;
  readonly segmentBytes: number;
  readonly rate: number;
};
type MillionFlags = Pick<MillionPlan, 'messages' | 'bytes' | 'commands' | 'rounds' | 'seconds'> & {
  readonly memoryBudget: number;
  readonly rate: number;
};
type DiskFlags = Pick<DiskPlan, 'commands' | 'bytes'> & { readonly logBudget: number; readonly segmentBytes: number };
type FilesJoinFlags = Pick<FilesJoinPlan, 'bytes' | 'seconds'> & { readonly filesPerS: number; readonly rate: number };

function inMib(flag: string, what: string, bytes: number): Option {
  return new Option(flag, what).argParser(mebibytes).default(bytes, `${bytes / MIB}`);
}

async function judged(run: (tell: (line: string) => void) => Promise<Finding[]>): Promise<void> {
  const findings = await run(teller());
  console.log(`\n${table(findings)}`);
  if (findings.some(({ kept }) => !kept)) process.exitCode = 1;
}

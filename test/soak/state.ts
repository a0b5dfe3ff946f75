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

const program = new Command('soak').description('What a real cluster holds, beyond memory and log.');

program
  .command('away')
  .description('a follower returns after more than any log keeps, while clients go on')
  .addOption(inMib('--live <MiB>', 'in the queue all the time', AWAY.live))
  .addOption(inMib('--log <MiB>', 'goes through it meanwhile', AWAY.log))
  .addOption(inMib('--memory-budget <MiB>', 'of each node', AWAY.memory_budget))
  .addOption(inMib('--log-budget <MiB>', 'of each node', AWAY.log_budget))
  .option('--segment-bytes <n>', 'of each node', wholeNumber, AWAY.segment_bytes)
  .option('--rate <n>', 'commands a second of the steady load', wholeNumber, AWAY.commands_per_s)
  .option('--seconds <n>', 'how long it is measured before and after', wholeNumber, AWAY.seconds)
  .option('--kill', 'kill -9 in place of SIGTERM', false)
  .action(({ memoryBudget, logBudget, segmentBytes, rate, ...rest }: AwayFlags) => {
    const budgets = { memory_budget: memoryBudget, log_budget: logBudget, segment_bytes: segmentBytes };
    const plan = { ...AWAY, ...rest, ...budgets, commands_per_s: rate };
    return judged(async (tell) => awayFindings(plan, await runAway(plan, tell)));
  });

program
  .command('million')
  .description(
    'very many queued messages: memory, a restart, rates beside those of an empty queue, stalls of the event loop',
  )
  .option('--messages <n>', 'how many', wholeNumber, MILLION.messages)
  .option('--bytes <n>', 'of a message', wholeNumber, MILLION.bytes)
  .addOption(inMib('--memory-budget <MiB>', 'of each node', MILLION.memory_budget))
  .option('--commands <n>', 'by which a rate is measured', wholeNumber, MILLION.commands)
  .option('--rounds <n>', 'how often', wholeNumber, MILLION.rounds)
  .option('--seconds <n>', 'how long the event loop is looked at', wholeNumber, MILLION.seconds)
  .option('--rate <n>', 'commands a second meanwhile', wholeNumber, MILLION.commands_per_s)
  .action(({ memoryBudget, rate, ...rest }: MillionFlags) =>
    judged((tell) => runMillion({ ...rest, memory_budget: memoryBudget, commands_per_s: rate }, tell)),
  );

program
  .command('backlog')
  .description(
    'very many messages that wait for workers or for their time: memory, and rates beside those of an empty queue',
  )
  .option('--messages <n>', 'how many', wholeNumber, BACKLOG.messages)
  .option('--bytes <n>', 'of a message', wholeNumber, BACKLOG.bytes)
  .option('--count <n>', 'by which a rate is measured', wholeNumber, BACKLOG.count)
  .option('--rounds <n>', 'how often', wholeNumber, BACKLOG.rounds)
  .action((plan: Omit<BacklogPlan, 'memory_budget'>) => judged((tell) => runBacklog({ ...BACKLOG, ...plan }, tell)));

program
  .command('disk')
  .description('very many small commands: what they take on disk')
  .option('--commands <n>', 'how many', wholeNumber, DISK.commands)
  .addOption(inMib('--log-budget <MiB>', 'of each node', DISK.log_budget))
  .option('--segment-bytes <n>', 'of each node', wholeNumber, DISK.segment_bytes)
  .option('--bytes <n>', 'of a message', wholeNumber, DISK.bytes)
  .action(({ logBudget, segmentBytes, ...rest }: DiskFlags) =>
    judged((tell) => runDisk({ ...DISK, ...rest, log_budget: logBudget, segment_bytes: segmentBytes }, tell)),
  );

program
  .command('power')
  .description(
    'power cuts at random moments; writes of nodes to their own files are held back until their sync, those of LMDB are not',
  )
  .option('--cuts <n>', 'how many', wholeNumber, POWER.cuts)
  .option('--seed <n>', 'of the random moments', wholeNumber, POWER.seed)
  .action((plan: Pick<PowerPlan, 'cuts' | 'seed'>) =>
    judged(async (tell) => powerFindings(await runPower({ ...POWER, ...plan }, tell))),
  );

program
  .command('members')
  .description('from 3 nodes to 5 and back to 3 while clients go on')
  .option('--rate <n>', 'commands a second, all queues together', wholeNumber, MEMBERS.commands_per_s)
  .option('--queues <n>', 'over which they are spread', wholeNumber, MEMBERS.queues)
  .option('--seconds <n>', 'between two steps', wholeNumber, MEMBERS.seconds)
  .action(({ rate, ...rest }: Omit<MembersPlan, 'commands_per_s'> & { readonly rate: number }) =>
    judged(async (tell) => membersFindings(await runMembers({ ...rest, commands_per_s: rate }, tell))),
  );

program
  .command('caches')
  .description('owners, backups and sharers of keys are killed and stand still while clients read and write')
  .option('--rounds <n>', 'faults of each of eight kinds', wholeNumber, CACHES.rounds)
  .option('--seed <n>', 'of what clients do', wholeNumber, CACHES.seed)
  .action((plan: CachesPlan) => judged(async (tell) => cachesFindings(await runCaches(plan, tell))));

program
  .command('files')
  .description('nodes are killed at every step of a put; each has to have the old version or the new one')
  .option('--kills <n>', 'how many', wholeNumber, PUTS.kills)
  .option('--bytes <n>', 'of the file', wholeNumber, PUTS.bytes)
  .action((plan: PutsPlan) => judged(async (tell) => putsFindings(await runPuts(plan, tell))));

program
  .command('guests')
  .description('clients that come, do a little and go: memory, disk use and times have to stay what they were')
  .option('--minutes <n>', 'how long', wholeNumber, GUESTS.minutes)
  .option('--rate <n>', 'commands a second', wholeNumber, GUESTS.commands_per_s)
  .action(({ minutes, rate }: { readonly minutes: number; readonly rate: number }) => {
    const plan: GuestsPlan = { ...GUESTS, minutes, commands_per_s: rate };
    return judged(async (tell) => guestsFindings(plan, await runGuests(plan, tell)));
  });

program
  .command('files-join')
  .description('a fourth node joins a cluster that has many files, while clients put, get and enqueue')
  .addOption(inMib('--bytes <MiB>', 'of all files', FILES_JOIN.bytes))
  .option('--files-per-s <n>', 'small files put and read', wholeNumber, FILES_JOIN.files_per_s)
  .option('--rate <n>', 'messages in and out a second', wholeNumber, FILES_JOIN.commands_per_s)
  .option('--seconds <n>', 'how long it is measured before', wholeNumber, FILES_JOIN.seconds)
  .action(({ filesPerS, rate, ...rest }: FilesJoinFlags) => {
    const plan = { ...rest, files_per_s: filesPerS, commands_per_s: rate };
    return judged(async (tell) => filesJoinFindings(plan, await runFilesJoin(plan, tell)));
  });

program
  .command('backup')
  .description('a cluster that holds much is backed up while programs write, and another one begins with that')
  .addOption(inMib('--bytes <MiB>', 'of files, and as many of messages', BACKUP.bytes))
  .action((plan: BackupPlan) => judged((tell) => runBackup(plan, tell)));

program
  .command('restarts')
  .description('the nodes of a cluster that holds much are restarted one after the other, while programs go on')
  .option('--files <n>', 'how many', wholeNumber, RESTARTS.files)
  .option('--keys <n>', 'how many', wholeNumber, RESTARTS.keys)
  .addOption(inMib('--log <MiB>', 'on each node', RESTARTS.log))
  .option('--rounds <n>', 'restarts of each node', wholeNumber, RESTARTS.rounds)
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
    'what one more file, key, queue, message, lock and client takes when there are ten, a thousand and a hundred thousand',
  )
  .addOption(new Option('--kinds <kind...>', 'these only').choices(COST_KINDS).default(COST_KINDS))
  .option(
    '--levels <n...>',
    'how many there are',
    (n: string, before: number[]) => [...(before === COSTS.levels ? [] : before), wholeNumber(n)],
    COSTS.levels as number[],
  )
  .option('--samples <n>', 'more of them by which it is measured', wholeNumber, COSTS.samples)
  .action(async (plan: CostsPlan) => console.log(`\n${await runCosts(plan, teller())}`));

program
  .command('workers')
  .description(
    'clients produce and work while the cluster has one kind of fault, then the next; workers are killed at random',
  )
  .addOption(new Option('--fault <kind...>', 'these only').choices(JOB_FAULTS).default(JOB_FAULTS))
  .option('--seconds <n>', 'of each', wholeNumber, 60)
  .option('--seed <n>', 'of what clients do, and of the faults', wholeNumber, 1)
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

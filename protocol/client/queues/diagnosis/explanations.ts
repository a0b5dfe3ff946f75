/** Puts the findings of a diagnosis into words, and selects the command that removes each. Pure. */
import { type Cause, type CauseScope, diagnose } from '../../../schema/diagnosis.js';
import { formatExactMs } from '../../../schema/services/command-format.js';
import type { QueueFacts } from '../../../schema/services/queues/queue-diagnosis.js';
import { escapeHidden } from '../../../util/printable.js';
import type { Diagnosis, Explanation } from './diagnosis-types.js';

interface Question {
  readonly subject: 'queue' | 'job';
  /** False if the caller asked about a queue, even while the subject is a job that blocks that queue. */
  readonly isJobSelected: boolean;
  /** The diagnosis of the blocking job, unless the client may not read that job. */
  readonly blocking: Diagnosis | undefined;
}

interface Context extends Question {
  readonly facts: QueueFacts;
  readonly scope: CauseScope;
  /** The name of the queue, as a command argument. */
  readonly queue: string;
  readonly job: string;
}

type Wording = Pick<Explanation, 'message'> & Partial<Pick<Explanation, 'command' | 'until_ms' | 'blocker'>>;

export function explain(queue: string, facts: QueueFacts, question: Question): Diagnosis {
  const context = { facts, queue: quote(queue), job: nameJob(queue, facts.id), ...question };
  const [first, ...others] = diagnose(facts, question.subject).map(({ cause, scope }): Explanation => {
    const { message, command = null, until_ms = null, blocker = null } = WORDINGS[cause]({ ...context, scope });
    return { cause, scope, message, command, until_ms, blocker };
  });
  return { queue, id: facts.id ?? null, ...(first as Explanation), worker: facts.session ?? null, others };
}

const LIMITER_NAMES = {
  global: "BullMQ's global rate limit",
  worker: 'the `limiter` of a BullMQ worker',
  manual: "a limit set by BullMQ's rateLimit()",
};

const WORDINGS: Record<Cause, (context: Context) => Wording> = {
  restoring: ({ queue }) => ({
    message: `queue ${queue} is being restored from a backup, and delivers nothing until that has finished: if the restore was interrupted, repeat its command, or delete the queue`,
  }),
  paused(context) {
    const { facts, scope, queue } = context;
    const command = `queue ${queue} resume${scope === 'group' ? ` --group ${quote(facts.group)}` : ''}`;
    if (scope === 'queue' && facts.paused) return { message: `queue ${queue} is paused`, command };
    const until_ms = (scope === 'group' ? facts.group_paused_ms : facts.paused_ms) ?? 0;
    const message = `${nameScope(context)} is paused for another ${formatTime(until_ms)}, by a timed pause or a worker's throttle`;
    return {
      ...offerOverride(context, message, command, 'resuming ends the pause early for all of its jobs'),
      until_ms,
    };
  },
  rate(context) {
    const { facts, scope, queue } = context;
    const setting = scope === 'group' || scope === 'partition' ? (`${scope}_rate` as const) : 'rate';
    if (facts[setting] === undefined && facts.limiter !== undefined) {
      const [source, until_ms] = facts.limiter;
      return {
        message: `queue ${queue} has reached ${LIMITER_NAMES[source]}, whose window ends in ${formatTime(until_ms)}; rate-limited workers do not wait at the server, so it is unknown whether any are running`,
        until_ms,
      };
    }
    const [rate, period_ms = 0, until_ms = 0] = facts[setting] ?? [];
    return {
      message: `${nameScope(context)} has reached its rate limit of ${rate}/${formatExactMs(period_ms)}, which allows the next job in ${formatTime(until_ms)} (setting: ${setting.replace('_', '-')})`,
      until_ms,
    };
  },
  concurrency(context) {
    const setting = context.scope === 'partition' ? 'partition_concurrency' : 'concurrency';
    return {
      message: `${nameScope(context)} has reached its concurrency limit of ${context.facts[setting]}, so a job in flight must end first (setting: ${setting.replace('_', '-')})`,
    };
  },
  'disk-full': ({ queue }) => ({
    message: `the disks have no space for more jobs of queue ${queue} to finish: purge dead letters or other jobs, delete keys or files, or enlarge the disks; deliveries then resume automatically`,
  }),
  'no-workers': ({ queue, facts }) => ({
    message: `no worker is requesting or holding jobs of queue ${queue} right now: start a worker, unless one is paused, reconnecting, polling or using another queue name${adviseOnSize(facts)}`,
  }),
  busy: ({ queue, facts }) => ({
    message: `queue ${queue} has ${facts.taken} in flight and ${facts.ready} ready, and no request for more: its workers may be busy, paused, closing or disconnected; if they are busy, add workers or raise their concurrency${adviseOnSize(facts)}`,
  }),
  delayed(context) {
    const { recurring, scheduled } = context.facts;
    if (scheduled) return wordDelay(context, 'is the next run of a job scheduler, and is due in');
    return wordDelay(context, recurring ? 'is recurring, and adds its next copy in' : 'is delayed for another');
  },
  retry(context) {
    const { failures } = context.facts;
    return wordDelay(
      context,
      `has failed ${failures === 1 ? 'once' : `${failures} times`}, and its next attempt is due in`,
    );
  },
  sleeping: (context) => wordDelay(context, 'is sleeping between two steps for another'),
  quarantined(context) {
    if (context.scope === 'queue')
      return {
        message: `the waiting workers of queue ${context.queue} are reserved for quarantined jobs, which run alone, so even a promoted job must wait: start more workers, each on its own connection`,
      };
    const reason = "is quarantined, because its worker's session ended, and";
    if (context.facts.quarantine === 'waiting')
      return wordDelay(context, `${reason} waits for an idle worker for up to`);
    return { ...wordDelay(context, `${reason} is offered to an idle worker in`), until_ms: null };
  },
  group: (context) => wordBlock(context, `waits for an earlier job of message group ${quote(context.facts.group)}`),
  unique: (context) => wordBlock(context, 'waits for an earlier job with the same unique key'),
  children: (context) => wordBlock(context, 'waits for its children'),
  ready: ({ job }) => ({ message: `${job} is ready, and a worker is requesting jobs` }),
  running: ({ job, facts: { running_ms, kept_lock_ms } }) => ({
    message: kept_lock_ms
      ? `${job} is active, but its worker has lost or closed its session, and may be dead or still running it: its BullMQ lock expires in ${formatTime(kept_lock_ms)}, and the job is then requeued unless the lock is extended`
      : `${job} is in flight: it ${running_ms === undefined ? 'is running or prefetched' : `has been running for ${formatTime(running_ms)}`}, unless its worker has stopped responding`,
  }),
  stalled: ({ job, facts: { running_ms } }) => ({
    message: `${job} is active${running_ms === undefined ? '' : ` and started ${formatTime(running_ms)} ago`}, but its BullMQ lock has expired, so a worker's next stalled check requeues it; its processor may still be running: check for a blocked event loop or a short \`lockDuration\``,
  }),
  dead(context) {
    const { facts, job, queue, blocking } = context;
    if (context.subject === 'queue')
      return {
        message: `queue ${queue} has no jobs to run now; it retains failed jobs in its dead-letter queue, such as job ${facts.id}`,
      };
    if (facts.child_failed)
      return {
        message: `${job} is in the dead-letter queue, and cannot complete while it has a failed child: retry that child first`,
      };
    const command = `job ${queue} ${facts.id} retry`;
    if (facts.blocked_by === undefined) return { message: `${job} is in the dead-letter queue`, command };
    const wording = wordBlock(context, 'is in the dead-letter queue, and needs its children');
    const canSucceed = !facts.child_removed && !(blocking?.cause === 'dead' && blocking.command === null);
    return { ...wording, command: canSucceed ? `${command} --flow` : null };
  },
  completed: ({ job }) => ({ message: `${job} has completed` }),
  empty: ({ queue, facts }) => ({
    message: `queue ${queue} has no unfinished jobs${describeSchedules(facts)}${adviseOnName(queue, facts)}`,
  }),
  unknown: ({ queue, facts }) => ({
    message: `queue ${queue} has no such job: it was never added, was removed, has expired, or has ended and is not retained${adviseOnName(queue, facts)}`,
  }),
};

/** The shard rejects the request of a worker without the feature `chunked_values`, which therefore never appears as waiting. */
function adviseOnSize({ id, chunked }: QueueFacts): string {
  return chunked
    ? `; job ${id} is too large for workers that do not support chunked values, which stop at it: upgrade any such worker`
    : '';
}

function describeSchedules({ schedules }: QueueFacts): string {
  return schedules ? `, and has ${schedules === 1 ? 'a schedule' : `${schedules} schedules`}` : '';
}

/** An unused queue is not stored, so it cannot be distinguished from a wrong name. */
function adviseOnName(queue: string, facts: QueueFacts): string {
  const { paused, paused_ms, rate, ready, taken, waiters, schedules, other_jobs } = facts;
  if (paused || paused_ms || rate || ready || taken || waiters || schedules || other_jobs) return '';
  const advice = '; if that is unexpected, look up its name with `queues`';
  return queue.startsWith('"{') ? advice : `${advice} (BullMQ queues have a prefix, by default {bull})`;
}

/** A timed wait is normal for a queue, so only a caller who selects a job gets the command that ends the wait. */
function offerOverride({ isJobSelected }: Context, message: string, command: string, consequence: string): Wording {
  return isJobSelected ? { message: `${message}; ${consequence}`, command } : { message };
}

function wordDelay(context: Context, predicate: string): Wording {
  const { id, delay_ms: until_ms = 0, recurring, scheduled, quarantine, blocked_by, group_rate } = context.facts;
  const message = `${context.job} ${predicate} ${formatTime(until_ms)}`;
  if (recurring || scheduled) return { message, until_ms };
  const effect = quarantine === undefined ? 'ends this wait early' : 'lets it run beside other jobs';
  const condition = blocked_by || group_rate ? 'once it is no longer blocked, ' : '';
  const command = `job ${context.queue} ${id} promote`;
  return { ...offerOverride(context, message, command, `${condition}promoting it ${effect}`), until_ms };
}

function wordBlock({ facts, job, blocking }: Context, predicate: string): Wording {
  if (facts.child_removed)
    return { message: `${job} can never run, because a child that it needs was removed: add the flow again` };
  if (facts.blocker === undefined) return { message: `${job} ${predicate}` };
  const [queue, id] = facts.blocker;
  const message = `${job} ${predicate}; ${describeBlocker(nameJob(queue, id), blocking, facts.blocked_by === 'children')}`;
  return { message, command: blocking?.command ?? null, blocker: { queue, id } };
}

function describeBlocker(job: string, blocking: Diagnosis | undefined, isChild: boolean): string {
  if (blocking === undefined) return `${job} has not completed`;
  if (blocking.cause === 'unknown')
    return isChild ? `${job} is no longer stored` : `${job} is gone, but its handler may still be running`;
  return blocking.scope === 'job' ? blocking.message : `${job} is waiting too: ${blocking.message}`;
}

function nameJob(queue: string, id: number | undefined): string {
  return `job ${id} of queue ${quote(queue)}`;
}

function nameScope({ facts, scope, queue }: Context): string {
  if (scope === 'group') return `message group ${quote(facts.group)} of queue ${queue}`;
  return scope === 'partition' ? `partition ${quote(facts.partition)} of queue ${queue}` : `queue ${queue}`;
}

/** Formats a name as one argument of a command. */
function quote(name = ''): string {
  return /^\w[\w:./{}-]*$/.test(name) ? name : escapeHidden(JSON.stringify(name));
}

const TIME_UNITS = Object.entries({ d: 86_400_000, h: 3_600_000, m: 60_000, s: 1000 });

/** Rounds to the largest unit that fits three times, so that 90 minutes are not reported as 2 hours. */
function formatTime(ms: number): string {
  const [unit, unit_ms] = TIME_UNITS.find(([, size_ms]) => ms >= 3 * size_ms) ?? ['ms', 1];
  return `${Math.round(ms / unit_ms)}${unit}`;
}

/** Puts the findings of a diagnosis into words, and selects the command that removes each. Pure. */
import { type Cause, type CauseScope, diagnose } from '../../schema/diagnosis.js';
import { formatExactMs } from '../../schema/services/command-format.js';
import type { QueueFacts } from '../../schema/services/queue-diagnosis.js';
import { escapeHidden } from '../../util/printable.js';
import type { Diagnosis, Explanation } from './diagnosis-types.js';

interface Context {
  readonly facts: QueueFacts;
  readonly scope: CauseScope;
  /** The name of the queue, as a command argument. */
  readonly queue: string;
  readonly job: string;
  /** The diagnosis of the blocking job, unless the client may not read that job. */
  readonly blocking: Diagnosis | undefined;
}

type Wording = Pick<Explanation, 'message'> & Partial<Pick<Explanation, 'command' | 'until_ms' | 'blocker'>>;

export function explain(queue: string, facts: QueueFacts, subject: 'queue' | 'job', blocking?: Diagnosis): Diagnosis {
  const context = { facts, queue: quote(queue), job: nameJob(queue, facts.id), blocking };
  const [first, ...others] = diagnose(facts, subject).map(({ cause, scope }): Explanation => {
    const { message, command = null, until_ms = null, blocker = null } = WORDINGS[cause]({ ...context, scope });
    return { cause, scope, message, command, until_ms, blocker };
  });
  return { queue, id: facts.id ?? null, ...(first as Explanation), worker: facts.session ?? null, others };
}

const LIMIT_WARNING = 'setting the limit to 0 turns it off permanently';

const WORDINGS: Record<Cause, (context: Context) => Wording> = {
  paused(context) {
    const { facts, scope, queue } = context;
    const command = `queue ${queue} resume${scope === 'group' ? ` --group ${quote(facts.group)}` : ''}`;
    if (scope === 'queue' && facts.paused) return { message: `queue ${queue} is paused`, command };
    const until_ms = (scope === 'group' ? facts.group_paused_ms : facts.paused_ms) ?? 0;
    const message = `${nameScope(context)} is paused for another ${formatTime(until_ms)}, by a timed pause or a worker's throttle`;
    return { message, command, until_ms };
  },
  rate(context) {
    const { facts, scope, queue } = context;
    const setting = scope === 'group' || scope === 'partition' ? (`${scope}_rate` as const) : 'rate';
    const [rate, period_ms = 0, until_ms = 0] = facts[setting] ?? [];
    return {
      message: `${nameScope(context)} has reached its rate limit of ${rate}/${formatExactMs(period_ms)}, which allows the next job in ${formatTime(until_ms)}; ${LIMIT_WARNING}`,
      command: `queue ${queue} set ${setting.replace('_', '-')}=0`,
      until_ms,
    };
  },
  concurrency(context) {
    const setting = context.scope === 'partition' ? 'partition_concurrency' : 'concurrency';
    return {
      message: `${nameScope(context)} has reached its concurrency limit of ${context.facts[setting]}, so a running job must end first; ${LIMIT_WARNING}`,
      command: `queue ${context.queue} set ${setting.replace('_', '-')}=0`,
    };
  },
  'disk-full': ({ queue }) => ({
    message: `the disks have no space for more jobs of queue ${queue} to finish: purge dead letters or other jobs, delete keys or files, or enlarge the disks; deliveries then resume automatically`,
  }),
  'no-workers': ({ queue }) => ({
    message: `no worker is requesting or running jobs of queue ${queue}: start a worker, or check that it uses this queue name and is not paused`,
  }),
  busy: ({ queue, facts: { taken, ready } }) => ({
    message: `all workers of queue ${queue} are busy (${taken} in flight, ${ready} ready): start another worker, or raise the workers' concurrency`,
  }),
  delayed: (context) =>
    wordDelay(context, context.facts.recurring ? 'is recurring, and adds its next copy in' : 'is delayed for another'),
  retry(context) {
    const { failures } = context.facts;
    return wordDelay(context, `has failed ${failures === 1 ? 'once' : `${failures} times`}, and waits for a retry in`);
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
  ready: ({ job }) => ({ message: `${job} is about to be delivered` }),
  running: ({ job }) => ({ message: `${job} is running` }),
  dead(context) {
    const { facts, job, queue, blocking } = context;
    const command = `job ${queue} ${facts.id} retry`;
    if (facts.blocked_by === undefined) return { message: `${job} is in the dead-letter queue`, command };
    const wording = wordBlock(context, 'is in the dead-letter queue, and needs its children');
    const canSucceed = !facts.child_removed && !(blocking?.cause === 'dead' && blocking.command === null);
    return { ...wording, command: canSucceed ? `${command} --flow` : null };
  },
  completed: ({ job }) => ({ message: `${job} has completed` }),
  empty: ({ queue, facts }) => ({ message: `queue ${queue} has no unfinished jobs${adviseOnName(queue, facts)}` }),
  unknown: ({ queue, facts }) => ({
    message: `queue ${queue} has no such job: it was never added, was cancelled, has expired, or has ended and is not retained${adviseOnName(queue, facts)}`,
  }),
};

/** An empty queue is not stored, so it cannot be distinguished from a wrong name. */
function adviseOnName(queue: string, { paused, paused_ms, ready, taken }: QueueFacts): string {
  if (paused || paused_ms || ready || taken) return '';
  const advice = '; check the queue name with `queues`';
  return queue.startsWith('"{') ? advice : `${advice} (BullMQ queues have a prefix, by default {bull})`;
}

function wordDelay({ facts: { id, delay_ms = 0, blocked_by }, job, queue }: Context, predicate: string): Wording {
  const condition = blocked_by === undefined ? '' : ', and can be promoted once it is no longer blocked';
  const message = `${job} ${predicate} ${formatTime(delay_ms)}${condition}`;
  return { message, command: `job ${queue} ${id} promote`, until_ms: delay_ms };
}

function wordBlock({ facts, job, blocking }: Context, predicate: string): Wording {
  if (facts.child_removed)
    return { message: `${job} can never run, because a child that it needs was removed: add the flow again` };
  if (facts.blocker === undefined) return { message: `${job} ${predicate}` };
  const [queue, id] = facts.blocker;
  const message = `${job} ${predicate}; ${describeBlocker(nameJob(queue, id), blocking)}`;
  return { message, command: blocking?.command ?? null, blocker: { queue, id } };
}

function describeBlocker(job: string, blocking: Diagnosis | undefined): string {
  if (blocking === undefined) return `${job} has not completed`;
  if (blocking.cause === 'unknown') return `${job} is gone, but its handler may still be running`;
  return blocking.scope === 'job' ? blocking.message : `${job} cannot start, because ${blocking.message}`;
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

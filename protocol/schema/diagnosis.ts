/** Decides why a queue or a job is not running. Pure, so that the library and the node status always agree. */
import type { QueueFacts } from './services/queues/queue-diagnosis.js';

/**
 * Why a job is not running, in one word. `rate` and `concurrency` are limits that have been reached. `group`, `unique`
 * and `children` name the jobs that block it. `ready` and `running` mean that the cluster does not hold the job back.
 * A `running` job is in flight, and can still be in its worker's prefetch buffer. `stalled` is an expired BullMQ lock.
 */
export type Cause =
  | 'restoring'
  | 'paused'
  | 'rate'
  | 'concurrency'
  | 'disk-full'
  | 'no-workers'
  | 'busy'
  | 'delayed'
  | 'retry'
  | 'sleeping'
  | 'quarantined'
  | 'group'
  | 'unique'
  | 'children'
  | 'ready'
  | 'running'
  | 'stalled'
  | 'dead'
  | 'completed'
  | 'empty'
  | 'unknown';

/** What a cause applies to: the whole queue, one message group, one partition or one job. */
export type CauseScope = 'queue' | 'group' | 'partition' | 'job';

export interface Finding {
  readonly cause: Cause;
  readonly scope: CauseScope;
}

/** Returns all causes that hold, in an order in which they can be removed. */
export function diagnose(facts: QueueFacts, subject: 'queue' | 'job'): [Finding, ...Finding[]] {
  const { state } = facts;
  const pause = findings('queue', { paused: facts.paused ?? facts.paused_ms });
  // The jobs of a partial queue can lack their flows, so no other cause is certain.
  if (facts.restoring) return [{ cause: 'restoring', scope: 'queue' }];
  let all: Finding[];
  if (state === 'ready' || state === 'delayed' || state === 'blocked') {
    const own = ownCauses(facts);
    all = [...(subject === 'queue' ? [...pause, ...own] : [...own, ...pause]), ...sharedCauses(facts)];
  } else {
    const inFlight = facts.lock_expired ? 'stalled' : 'running';
    const cause = state === 'taken' ? inFlight : (state ?? (subject === 'queue' ? 'empty' : 'unknown'));
    all = [...(subject === 'queue' ? pause : []), { cause, scope: cause === 'empty' ? 'queue' : 'job' }];
  }
  const fallback: Finding = { cause: 'ready', scope: 'job' };
  const [first = fallback, ...others] = all;
  return [first, ...others];
}

/** The throttles of the message group come before the delay, because a job cannot be promoted while they last. */
function ownCauses(facts: QueueFacts): Finding[] {
  return [
    ...(facts.blocked_by === undefined ? [] : [{ cause: facts.blocked_by, scope: 'job' } as const]),
    ...findings('group', { paused: facts.group_paused_ms, rate: facts.group_rate }),
    ...findings('job', { [delayCause(facts)]: facts.delay_ms }),
  ];
}

function delayCause({ quarantine, sleeping, failures }: QueueFacts): Cause {
  if (quarantine !== undefined) return 'quarantined';
  if (sleeping) return 'sleeping';
  return failures ? 'retry' : 'delayed';
}

function sharedCauses(facts: QueueFacts): Finding[] {
  return [
    ...findings('queue', {
      'disk-full': facts.disk_full,
      concurrency: facts.concurrency,
      rate: facts.rate ?? facts.limiter,
    }),
    ...findings('partition', { concurrency: facts.partition_concurrency, rate: facts.partition_rate }),
    ...findings('queue', { quarantined: facts.isolating }),
    // A rate-limited BullMQ worker waits in its own process, so a missing request says nothing about it.
    ...(facts.waiters || facts.limiter
      ? []
      : [{ cause: facts.taken ? 'busy' : 'no-workers', scope: 'queue' } as const]),
  ];
}

/** Returns a finding for each cause whose fact is present. */
function findings(scope: CauseScope, factByCause: Partial<Record<Cause, unknown>>): Finding[] {
  return Object.entries(factByCause).flatMap(([cause, fact]) =>
    fact === undefined ? [] : [{ cause: cause as Cause, scope }],
  );
}

/** The report of an import or export. */
import { withTimeout } from '../platform/control-flow.js';
import type { CopyOptions } from './options.js';
import type { Findings, QueuePlan } from './plan.js';
import type { ActiveQueues, Problems, QueueEnd, Side } from './queue-ends.js';
import { listJobs, mapInBatches } from './queue-ends.js';

export type CopyReport = ReturnType<typeof toReport>;

const STATUS_TIMEOUT_MS = 60_000;

async function isActive(end: QueueEnd, side: Side): Promise<boolean> {
  if ((await end.readStatus()).isPaused) return false;
  if (side === 'source' || (await end.readRecord())?.isDone) return true;
  // A target that no move has reached, and that has no jobs, only looks active.
  return (await listJobs(end)).length + (await end.listActiveIds()).length > 0;
}

export async function readActiveQueues(
  queues: readonly { readonly source: QueueEnd; readonly target?: QueueEnd }[],
  timeout_ms = STATUS_TIMEOUT_MS,
): Promise<ActiveQueues> {
  const read = (system: QueueEnd['system']) => {
    const side = queues[0]?.source.system === system ? 'source' : 'target';
    const ends = queues.flatMap((queue) => queue[side] ?? []);
    if (ends.length === 0) return null;
    const names = mapInBatches(ends, async (end) => ((await isActive(end, side)) ? [end.name] : []));
    return withTimeout(
      names.then(
        (lists) => lists.flat(),
        () => null,
      ),
      timeout_ms,
      () => null,
    );
  };
  const [redis, concord] = await Promise.all([read('Redis'), read('Concord')]);
  const isIdle = (name: string) => [redis, concord].every((names) => names?.includes(name) === false);
  return { redis, concord, neither: queues.map(({ source }) => source.name).filter(isIdle) };
}

export function summarize({ source, pairs }: QueuePlan, target: string, { problems }: Findings) {
  const jobs: Record<string, number> = {};
  const changed_ids: Record<string, string> = {};
  for (const { source: item, winner, targetId } of pairs) {
    if (!item?.job || winner === undefined || problems.has(item.job.key)) continue;
    jobs[item.job.state] = (jobs[item.job.state] ?? 0) + 1;
    if (targetId !== item.id) changed_ids[item.id] = targetId;
  }
  const schedulers = pairs.filter((pair) => pair.source?.scheduler).length;
  return { name: source.label, target, jobs, schedulers, changed_ids };
}

export function toReport(
  { dryRun = false, prepare = false, cancel = false }: CopyOptions,
  queues: ReturnType<typeof summarize>[],
  { problems, leftBehind, notes }: Findings,
  {
    paused,
    active,
    needs_replace = false,
    was_moved = false,
    can_cancel = false,
  }: { paused: string[]; active: ActiveQueues; needs_replace?: boolean; was_moved?: boolean; can_cancel?: boolean },
) {
  const toList = (reasons: Problems) => Array.from(reasons, ([key, reason]) => ({ key, reason }));
  return {
    dry_run: dryRun,
    prepared: prepare && !dryRun && problems.size === 0,
    cancelled: cancel,
    queues,
    problems: toList(problems),
    left_behind: toList(leftBehind),
    paused,
    notes,
    active,
    needs_replace,
    was_moved,
    can_cancel,
  };
}

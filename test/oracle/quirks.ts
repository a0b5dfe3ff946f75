/** The accepted differences from Redis. Each is in "Quirks of Redis" in protocol/client/docs/bullmq-differences.md. */
import { defaultRepeatStrategy, type RepeatOptions } from 'bullmq';
import type { Handles } from './calls.js';
import type { Call, JobEvent, LabelledOptions, Observation, QueueView, Step, View } from './steps.js';

interface Quirk {
  /** Removes the difference from a view of either backend. */
  normalize?(view: QueueView, step: Step): void;
  /** Undoes the difference on Redis after each step. */
  repair?(queue: Handles['queue']): Promise<void>;
  /** True if the call would show the difference, so that a run must not make it. */
  avoids?(call: Call, view: QueueView, earlier: readonly Call[], otherView: QueueView): boolean;
}

const isRelease = ({ event, prev }: JobEvent) => event === 'waiting' && prev === 'waiting-children';
const movesToFront = ({ method, args }: Call) =>
  method === 'moveToWait' || (method === 'changePriority' && 'lifo' in Object(args[0]));
const hasCall = (step: Step, methods: RegExp) => step.calls.some(({ method }) => methods.test(method));

/** Returns the jobs that a call of `drain()`, or of `clean()` for more than one job, can remove. */
function listRemovable({ method, args }: Call, { order }: QueueView): string[] {
  if (method === 'drain') return [...order.waiting, ...order.prioritized, ...(args[0] ? order.delayed : [])];
  if (method !== 'clean' || args[0] === 1) return [];
  return order[args[1] === 'wait' ? 'waiting' : (args[1] as keyof typeof order)];
}

function listWaitingOnlyFor(jobKeys: ReadonlySet<string>, { jobs, order }: QueueView): string[] {
  return order['waiting-children'].filter((parent) => {
    const children = Object.keys(Object(jobs[parent]?.['children']).unprocessed ?? {});
    return children.length > 0 && children.every((key) => jobKeys.has(key));
  });
}

export const QUIRKS: Readonly<Record<string, Quirk>> = {
  'Lost priority': {
    async repair(queue) {
      for (const job of await queue.getJobs(['waiting'], 0, -1, true))
        if (job.priority > 0) await job.changePriority({ priority: job.priority });
    },
  },
  'Stale delay': {
    normalize({ jobs, order }) {
      for (const [label, job] of Object.entries(jobs)) if (!order.delayed.includes(label)) job['delay'] = 0;
    },
  },
  'Order of parents and active jobs': {
    normalize({ order }) {
      order.active.sort();
      order['waiting-children'].sort();
    },
  },
  'Tie at the front': {
    avoids: (call, { order }, earlier) =>
      movesToFront(call) && earlier.some((other) => movesToFront(other) && order.prioritized.includes(other.job ?? '')),
  },
  'Overwriting successor': {
    avoids({ method, job = '' }, { jobs }, earlier) {
      const overwrites = ({ jobId = job, deduplication }: LabelledOptions) =>
        deduplication?.keepLastIfActive &&
        deduplication.id === jobs[job]?.['deduplicationId'] &&
        jobId !== job &&
        jobId in jobs;
      return (
        /^moveTo(Completed|Failed)$/.test(method) &&
        earlier.flatMap(({ args }) => args.flat().map(Object)).some(overwrites)
      );
    },
  },
  'Overwriting run': {
    avoids({ method, queue, args: [id, repeat] }, { order, schedulers }, earlier) {
      if (method !== 'upsertJobScheduler' || !('pattern' in Object(repeat))) return false;
      if ([...order.active, ...order.completed, ...order.failed].some((label) => label.startsWith(`repeat:${id}:`)))
        return true;
      // An upsert replaces the scheduler's own next job, but not a promoted job that a removed scheduler has left.
      const next = defaultRepeatStrategy(Date.now(), repeat as RepeatOptions);
      // The view predates the unawaited calls of this step, whose upsert can leave such a job in a paused queue.
      const latest = earlier.findLast((call) => call.method === method && call.queue === queue && call.args[0] === id);
      return (
        [...order.waiting, ...order.prioritized].includes(`repeat:${id}:${next}`) &&
        (Object(latest?.args[1]).pattern !== Object(repeat).pattern ||
          !schedulers.map(Object).some((scheduler) => scheduler.key === id && scheduler.next === next))
      );
    },
  },
  'Own parent': {
    avoids: ({ args }) =>
      args
        .flat()
        .map(Object)
        .some(({ jobId, parent }) => jobId !== undefined && jobId === parent),
  },
  'Silent release': {
    avoids(call, view, _, otherView) {
      const removed = new Set(listRemovable(call, view).map((label) => `${call.queue}:${label}`));
      // A parent in the same queue is removed with its last child.
      for (let count = 0; count < removed.size;) {
        count = removed.size;
        for (const parent of listWaitingOnlyFor(removed, view)) removed.add(`${call.queue}:${parent}`);
      }
      return listWaitingOnlyFor(removed, otherView).length > 1;
    },
    normalize(view, step) {
      if (hasCall(step, /^(clean|drain)$/)) view.events = view.events.filter((event) => !isRelease(event));
    },
  },
  'Release before removal': {
    normalize(view) {
      const released = view.events.filter(isRelease).map(({ jobId }) => jobId);
      const removals = view.events.filter(({ event, jobId }) => event === 'removed' && released.includes(jobId));
      view.events = view.events
        .filter((event) => !(isRelease(event) && removals.some(({ jobId }) => jobId === event.jobId)))
        .map((event) => (removals.includes(event) ? { ...event, prev: 'waiting-children' } : event));
    },
  },
  'Effect before cause': {
    normalize({ events }, step) {
      // The events of each job keep their order.
      if (hasCall(step, /^(moveToCompleted|moveToFailed|remove|removeUnprocessedChildren)$/))
        events.sort(({ jobId: a = '~' }, { jobId: b = '~' }) => Number(a > b) - Number(a < b));
    },
  },
};

export function normalize(observation: Observation): Observation {
  for (const quirk of Object.values(QUIRKS))
    for (const view of Object.values(observation.view)) quirk.normalize?.(view, observation.step);
  return observation;
}

export async function repairRedis(queue: Handles['queue']): Promise<void> {
  for (const quirk of Object.values(QUIRKS)) await quirk.repair?.(queue);
}

export const isAvoided = (call: Call, view: View, earlier: readonly Call[]) =>
  Object.values(QUIRKS).some((quirk) =>
    quirk.avoids?.(call, view[call.queue], earlier, view[call.queue === 'p' ? 'q' : 'p']),
  );

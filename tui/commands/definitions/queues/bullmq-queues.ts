/** What the queue commands need in order to follow BullMQ's rules on BullMQ's queues. */

import { type AdministeredQueue, administerQueue } from '../../../../protocol/client/admin/bullmq-admin.js';
import { decodeJson, invertPriority } from '../../../../protocol/client/admin/bullmq-codec.js';
import {
  describeBullMQNames,
  isBullMQQueue,
  searchBullMQNames,
} from '../../../../protocol/client/admin/bullmq-detection.js';
import type { JobPart } from '../../../../protocol/client/queues/queue-inspector.js';
import type { CallOptions, Cluster, JobInfo, QueueSettings } from '../../../../protocol/client/types.js';
import { ConcordError } from '../../../../protocol/errors.js';
import type { CommandCall } from '../../../connection/command-call.js';

const CONCURRENT_READS = 16;
const REMEMBERED_NAMES_MAX = 1000;
/** By client, the names that `checkNativeNames` has accepted, so that a script pays once per name. */
const acceptedNames = new WeakMap<Cluster, Set<string>>();
const WORKER_ADVICE =
  'only a BullMQ worker counts attempts and continues job schedulers. Use `peek` to read them, and `job` to change one';
const NATIVE_JOB = "a native job runs after all of BullMQ's waiting jobs, unless its priority is 9";
export const PRODUCE_ADVICE = `${NATIVE_JOB}. Prefer \`produce\``;
export const FLOW_ADVICE = `${NATIVE_JOB}. Prefer BullMQ's FlowProducer`;
export const SCHEDULER_ADVICE = `${NATIVE_JOB}. Prefer BullMQ's queue.upsertJobScheduler()`;
const SETTINGS_ADVICE =
  "BullMQ's options control its retries, locks and order. Set `attempts` and `backoff` on the jobs, and `lockDuration` on the workers";

/** True if the BullMQ backend would ignore or reset one of the settings. */
function conflictsWithBullMQ({ max_deliver, quarantine, reposition, ...others }: Partial<QueueSettings>): boolean {
  const hasIgnored = Object.keys(others).some((name) => /^(backoff|jitter|visibility)/.test(name));
  return hasIgnored || Boolean(max_deliver || quarantine) || reposition === false;
}

/** @throws ConcordError INVALID if the queue is a BullMQ queue on which one of the settings would have no effect */
export async function checkBullMQSettings(
  cluster: Cluster,
  queue: string,
  settings: Partial<QueueSettings>,
  options: CallOptions,
): Promise<void> {
  if (conflictsWithBullMQ(settings) && (await isBullMQQueue(cluster, queue, options)))
    throw new ConcordError('INVALID', `nothing was changed, because ${queue} is a BullMQ queue: ${SETTINGS_ADVICE}`);
}

export async function isBullMQ(queue: string, call: CommandCall): Promise<boolean> {
  return await isBullMQQueue(await call.cluster(), queue, call.callOptions(call.node));
}

export async function openQueue(queue: string, call: CommandCall): Promise<AdministeredQueue> {
  return await administerQueue(await call.cluster(), queue, call.callOptions(call.node), (note) =>
    call.notes.add(note),
  );
}

/** Checks the queues to which a command adds native jobs, and warns of those that are BullMQ queues. */
export async function checkNativeJobs(queues: Iterable<string>, advice: string, call: CommandCall): Promise<void> {
  const names = new Set(queues);
  await checkNativeNames(names, call);
  for (const queue of names) if (await isBullMQ(queue, call)) call.notes.add(`${queue} is a BullMQ queue: ${advice}`);
}

/** A job that no BullMQ worker has fetched would end its scheduler. @throws ConcordError INVALID */
export async function refuseBullMQDeliveries(queues: Iterable<string>, call: CommandCall): Promise<void> {
  for (const queue of new Set(queues))
    if (await isBullMQ(queue, call))
      throw new ConcordError('INVALID', `nothing was done, because ${queue} is a BullMQ queue: ${WORKER_ADVICE}`, {
        details: { queue },
      });
}

/** Returns the BullMQ queues that the name can mean. With `needsWorker`, also if its native queue exists without a worker. */
export async function findBullMQNames(queue: string, needsWorker: boolean, call: CommandCall): Promise<string[]> {
  try {
    const options = { ...call.callOptions(undefined), timeout_ms: call.timeout_ms };
    return await searchBullMQNames(await call.cluster(), queue, options, needsWorker);
  } catch (error) {
    if (error instanceof ConcordError) return [];
    throw error;
  }
}

export const wrongQueueName = (queue: string, names: readonly string[]) =>
  new ConcordError('INVALID', `nothing was done: ${describeBullMQNames(queue, names)}`, { details: { queue } });

/** @throws ConcordError INVALID if the command would create a native queue such as `mail` beside `{bull}mail` */
export async function checkNativeNames(queues: Iterable<string>, call: CommandCall): Promise<void> {
  const accepted = acceptedNames.getOrInsertComputed(await call.cluster(), () => new Set());
  for (const queue of queues) {
    if (accepted.has(queue)) continue;
    const names = await findBullMQNames(queue, true, call);
    if (names.length > 0) {
      if ((await findBullMQNames(queue, false, call)).length > 0) throw wrongQueueName(queue, names);
      call.notes.add(describeBullMQNames(queue, names));
    }
    if (accepted.size === REMEMBERED_NAMES_MAX) accepted.clear();
    accepted.add(queue);
  }
}

export function noteBullMQPriority(priority: number, call: CommandCall): void {
  call.notes.add(
    `--priority ${priority} is BullMQ's priority ${invertPriority(priority)}: BullMQ runs lower numbers first`,
  );
}

/** Returns the decoder of the queue's job results, which BullMQ stores as JSON text. */
export async function findResultDecoder(queue: string, call: CommandCall): Promise<(result: unknown) => unknown> {
  return (await isBullMQ(queue, call)) ? decodeJson : (result) => result;
}

/** Reads each listed job, because a listing lacks BullMQ's attempts. A job that has left its state is undefined. */
export async function readListedJobs(
  queue: string,
  listed: readonly Pick<JobInfo, 'id' | 'state'>[],
  call: CommandCall,
  downloads: readonly JobPart[] = [],
) {
  const handle = await openQueue(queue, call);
  const jobs: (JobInfo | undefined)[] = [];
  while (jobs.length < listed.length) {
    const batch = listed.slice(jobs.length, jobs.length + CONCURRENT_READS);
    jobs.push(
      ...(await Promise.all(batch.map(({ id }) => handle.readJob(id, call.callOptions(call.node), downloads)))),
    );
  }
  return jobs.map((job, i) => (job?.state === listed[i]?.state ? job : undefined));
}

/** The routes that explain why a queue or a job is not running. */
import * as z from 'zod';
import { searchBullMQNames } from '../../../protocol/client/admin/bullmq-detection.js';
import { wrongQueueName } from '../bullmq-advice.js';
import { defineRoute, FENCE_HEADER, integer, type RouteCall } from '../route.js';

const EXPLANATION = z.object({
  cause: z.string().describe('The cause in one word, such as `paused` or `no-workers`. Later releases can add causes.'),
  scope: z.string().describe('What the cause applies to: `queue`, `group`, `partition` or `job`.'),
  message: z.string().describe('The cause as a sentence for display.'),
  command: z.string().nullable().describe('The CLI command that removes the cause, if one is advisable.'),
  until_ms: integer('The time until the cause ends without intervention, if it is known.').nullable(),
  blocker: z.object({ queue: z.string(), id: z.int() }).nullable().describe('The job that must end first.'),
});
const DIAGNOSIS = z.object({
  queue: z.string().describe('The queue that is explained.'),
  id: integer('The job that was requested, or that represents the queue.').nullable(),
  ...EXPLANATION.shape,
  worker: integer('The session id of the worker that has the job in flight.').nullable(),
  others: z.array(EXPLANATION).describe('The further causes, in an order in which they can be removed.'),
});
const WHY = { method: 'GET', headers: FENCE_HEADER, result: DIAGNOSIS } as const;

/** Like the CLI, explains the BullMQ queue `{bull}mail` if no native queue `mail` exists. */
async function explain({ cluster, name, options }: RouteCall<unknown, unknown>, id?: number) {
  const names = await searchBullMQNames(cluster, name, options);
  if (names.length > 1) throw wrongQueueName(name, names);
  const diagnosis = await cluster.queue(names[0] ?? name).why(id, options);
  return { ...diagnosis, others: [...diagnosis.others] };
}

export const WHY_ROUTES = [
  defineRoute({
    ...WHY,
    id: 'explainQueue',
    path: '/queues/{name}/why',
    summary: 'Explain why a queue is not running',
    run: (call) => explain(call),
  }),
  defineRoute({
    ...WHY,
    id: 'explainJob',
    path: '/queues/{name}/jobs/{id}/why',
    summary: 'Explain why a job is not running',
    run: (call) => explain(call, call.id),
  }),
];

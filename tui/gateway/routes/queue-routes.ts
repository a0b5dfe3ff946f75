/** The routes that list queues, retry dead letters, pause queues and change their settings. */
import * as z from 'zod';
import { administerQueue } from '../../../protocol/client/admin/bullmq-admin.js';
import { readQueuePage } from '../../../protocol/client/admin/queue-pages.js';
import { withStoredBytes } from '../../../protocol/client/queues/stored-bytes.js';
import type { QueueSettings } from '../../../protocol/client/types.js';
import { LIMITS } from '../../../protocol/limits.js';
import { COORDINATION_GROUP } from '../../../protocol/schema/routing.js';
import { STORED_BYTES_HELP } from '../../../protocol/schema/services/queues/queue-core.js';
import {
  isSettingDisabled,
  mapSettings,
  settingField,
} from '../../../protocol/schema/services/queues/queue-settings.js';
import { QUEUE_THROTTLE_SERVICE } from '../../../protocol/schema/services/queues/queue-throttles.js';
import { QUEUE_SERVICE } from '../../../protocol/schema/services/queues/queues.js';
import { checkBullMQSettings } from '../../commands/definitions/queues/bullmq-queues.js';
import { checkQueueName, NOTES } from '../bullmq-advice.js';
import { AFTER, type Listing, NEXT, pageLength, readPage } from '../pages.js';
import { defineRoute, FENCE_HEADER, integer, NAME, type RouteCall, toSchema } from '../route.js';
import { JOB_COUNTS, JOB_STATE } from './job-routes.js';

const SHARD_PAGE_LENGTH_MAX = QUEUE_SERVICE.limits.messages_per_command_max.value;
const PAUSE_MS_MAX = QUEUE_THROTTLE_SERVICE.limits.pause_ms_max.value;
const CHANGE = { method: 'POST', headers: FENCE_HEADER } as const;

const SETTINGS = z.object(
  mapSettings((setting, name) => {
    const { help, off } = setting;
    const initial = isSettingDisabled(setting, setting.default) ? 0 : setting.default;
    return toSchema({
      ...settingField(name),
      help: `${help}${off ? `; 0 for ${off.meaning}` : ''} (default: ${initial})`,
    });
  }),
);
const QUEUE = z.object({
  name: z.string(),
  ...JOB_COUNTS.omit({ completed: true }).shape,
  paused: z.boolean().describe('True if the queue is paused until it is resumed.'),
  paused_ms: integer('The time until a timed pause ends, or 0.'),
  bytes: integer(`Null while a node runs release 0.10.0, and otherwise ${STORED_BYTES_HELP}.`).nullable(),
});

async function* listQueues({
  cluster,
  query,
  options,
}: RouteCall<{ match: string; after: string; n: number }, unknown>): Listing<z.infer<typeof QUEUE>> {
  const shards = cluster.groups.filter((group) => group !== COORDINATION_GROUP);
  const n = Math.min(query.n + 1, SHARD_PAGE_LENGTH_MAX);
  for (let { after } = query; ;) {
    const pages = await Promise.all(
      shards.map(async (group) => {
        const page = await readQueuePage(cluster, { group, glob: query.match, after, n }, options);
        return await withStoredBytes(cluster, group, page, options);
      }),
    );
    const merged = pages.flat().sort((a, b) => (a.name < b.name ? -1 : 1));
    // Beyond the first `n`, the next page of a shard could have an earlier name.
    for (const { name, counts, oldest_ms, workers, settings, paused_ms, bytes } of merged.slice(0, n)) {
      yield [name, { name, ...counts, oldest_ms, workers, paused: settings.paused ?? false, paused_ms, bytes }];
      after = name;
    }
    if (merged.length < n) return;
  }
}

async function openForChange(call: RouteCall<unknown, unknown>) {
  await checkQueueName(call);
  return await administerQueue(call.cluster, call.name, call.options);
}

export const QUEUE_ROUTES = [
  defineRoute({
    id: 'listQueues',
    method: 'GET',
    path: '/queues',
    summary: 'List the queues that the user can read, in the order of their names',
    query: {
      match: NAME.default('*').describe('A glob for the names, with `*` and `?`.'),
      after: AFTER.max(LIMITS.name_length_max).default(''),
      n: pageLength('queues'),
    },
    result: z.object({ queues: z.array(QUEUE), next: NEXT }),
    async run(call) {
      const [queues, next] = await readPage(listQueues(call), call.query.n);
      return { queues, next };
    },
  }),
  defineRoute({
    ...CHANGE,
    id: 'retryJob',
    path: '/queues/{name}/jobs/{id}/retry',
    summary: 'Move one dead letter back to its queue, and return its new state',
    body: { completed: z.boolean().default(false).describe('Also runs a retained completed job again.') },
    example: {},
    result: z.object({ state: JOB_STATE }),
    run: async (call) => ({
      state: await (await openForChange(call)).retry(call.id, { ...call.options, ...call.body }),
    }),
  }),
  defineRoute({
    ...CHANGE,
    id: 'redriveJobs',
    path: '/queues/{name}/redrive',
    summary: 'Move dead letters back to their queue',
    body: { n: integer('The maximum number of dead letters. Default: all.', 1).exactOptional() },
    example: { n: 100 },
    result: z.object({ count: integer('The number of dead letters that were moved.') }),
    run: async (call) => ({ count: await (await openForChange(call)).redrive({ ...call.options, ...call.body }) }),
  }),
  defineRoute({
    ...CHANGE,
    id: 'pauseQueue',
    path: '/queues/{name}/pause',
    summary: 'Stop the deliveries of a queue or a message group',
    body: {
      for_ms: integer(
        'The duration of the pause. Default: until the queue is resumed.',
        1,
        PAUSE_MS_MAX,
      ).exactOptional(),
      group: NAME.exactOptional().describe('Pauses only this message group, and needs `for_ms`.'),
    },
    example: { for_ms: 60_000 },
    result: z.object({ paused: z.boolean().describe('Always true.') }),
    async run(call) {
      await checkQueueName(call);
      await call.cluster.queue(call.name).pause({ ...call.options, ...call.body });
      return { paused: true };
    },
  }),
  defineRoute({
    ...CHANGE,
    id: 'resumeQueue',
    path: '/queues/{name}/resume',
    summary: 'End all pauses of a queue and its message groups',
    body: { group: NAME.exactOptional().describe('Ends only the pause of this message group.') },
    example: {},
    result: z.object({ resumed: z.boolean().describe('Always true.') }),
    async run(call) {
      await checkQueueName(call);
      await call.cluster.queue(call.name).resume({ ...call.options, ...call.body });
      return { resumed: true };
    },
  }),
  defineRoute({
    id: 'getQueueSettings',
    method: 'GET',
    path: '/queues/{name}/settings',
    summary: "Read a queue's settings",
    headers: FENCE_HEADER,
    result: z.object({ settings: SETTINGS }),
    run: async ({ cluster, name, options }) => ({ settings: await cluster.queue(name).settings(undefined, options) }),
  }),
  defineRoute({
    ...CHANGE,
    id: 'updateQueueSettings',
    path: '/queues/{name}/settings',
    summary: 'Change the given settings of a queue, and return all of its settings',
    body: mapSettings((_, name) => SETTINGS.shape[name].exactOptional()),
    example: { max_deliver: 10 },
    result: z.object({ settings: SETTINGS, notes: NOTES.describe('Always empty.') }),
    async run(call) {
      const changes = call.body as Partial<QueueSettings>;
      await checkBullMQSettings(call.cluster, call.name, changes, call.options);
      return { settings: await call.cluster.queue(call.name).settings(changes, call.options), notes: [] };
    },
  }),
];

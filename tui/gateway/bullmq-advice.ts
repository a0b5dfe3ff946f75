/** Gives the callers of queue routes the CLI's refusals and warnings about BullMQ queues. */
import * as z from 'zod';
import { describeBullMQNames, isBullMQQueue, searchBullMQNames } from '../../protocol/client/admin/bullmq-detection.js';
import { HttpError } from './problems.js';
import type { RouteCall } from './route.js';

type Call = RouteCall<unknown, unknown>;

export const NOTES = z.array(z.string()).describe('Warnings about a BullMQ queue, as sentences for display.');

export const wrongQueueName = (name: string, names: readonly string[]) =>
  new HttpError(
    400,
    'INVALID',
    `nothing was done: ${describeBullMQNames(name, names)}`,
    'Percent-encode the braces in the path, as in %7Bbull%7Dmail.',
  );

/** A change of `mail` would otherwise succeed without any effect on the BullMQ queue `{bull}mail`. */
export async function checkQueueName({ cluster, name, options }: Call): Promise<void> {
  const names = await searchBullMQNames(cluster, name, options);
  if (names.length > 0) throw wrongQueueName(name, names);
}

export async function warnOfBullMQ({ cluster, name, options }: Call, advice: string): Promise<string[]> {
  return (await isBullMQQueue(cluster, name, options)) ? [`${name} is a BullMQ queue: ${advice}`] : [];
}

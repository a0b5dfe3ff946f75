/** The CLI command `advance`, which makes a temporary cluster skip time. */
import { randomInt } from 'node:crypto';
import { setTimeout } from 'node:timers/promises';
import { ConcordError } from '../../../../protocol/errors.js';
import type { CommandCall } from '../../../connection/command-call.js';
import { formatDuration } from '../../../format/format.js';
import { adminQuery, queryMembers } from '../../../health/cluster-status.js';
import { defineCommand } from '../define-command.js';
import { runAdvanceSteps } from './advance-steps.js';

/** The default time limit. After a node has failed, the command waits for elections and for its cache's session. */
const TIMEOUT_MS_MIN = 15_000;
const RETRY_INTERVAL_MS = 20;

// An application's tests may replace the timers with fakes.
const sleep = setTimeout;
const now = performance.now.bind(performance);

export const ADVANCE_COMMANDS = {
  advance: defineCommand({
    section: 'nodes',
    arguments: [{ name: 'time', kind: 'span', help: 'the time to skip' }],
    effect: 'changes',
    returns: '{skipped_ms, total_ms}',
    help: 'skip time on a temporary cluster',
    details:
      'Moves the wall-clock time of the cluster forward, and returns when the delays, schedules and expiries in the skipped time have taken effect. Sessions, locks and visibility timeouts do not expire. A skip cannot be undone, so only a cluster that was started with --temp or by a test accepts it.\n`total_ms`: the time that the cluster has skipped since its start, in milliseconds.',
    examples: ['advance 15m', 'advance 7d'],
    format: 'record',
    run: async ({ arguments: { time } }, call) => ({
      result: { skipped_ms: time, total_ms: await advanceTime(time, call) },
    }),
    successText: ({ total_ms }) => `the cluster's time is now ${formatDuration(total_ms)} ahead of the real time`,
  }),
} as const;

/** Skips `ms`, and waits for the work that becomes due. Returns the total skipped time in ms. @throws ConcordError */
export async function advanceTime(ms: number, call: CommandCall): Promise<number> {
  await call.awaitBootstrap();
  const deadline = now() + (call.explicit_timeout_ms ?? Math.max(call.timeout_ms, TIMEOUT_MS_MIN));
  const cluster = await call.cluster();
  return await runAdvanceSteps(randomInt(2 ** 48 - 1), ms, {
    groups: () => cluster.groups,
    send: (argument) => sendStep(argument, call),
    hasTimedOut: () => now() >= deadline,
    waitBeforeRetry: () => call.awaitOrCancel(sleep(RETRY_INTERVAL_MS), true),
  });
}

/** Returns the time that the cluster has skipped in ms, or 0 if that is unknown. Sends no request to a remote cluster. */
export async function readSkippedTime(call: CommandCall): Promise<number> {
  try {
    if ((await call.supervisor()) === null) return 0;
    const cluster = await call.cluster();
    return (await cluster.admin('advance', { step: 'total' }, { timeout_ms: call.timeout_ms })).value as number;
  } catch (error) {
    if (error instanceof ConcordError) return 0;
    throw error;
  }
}

/** Returns the results of the nodes that respond. The other nodes learn of a skip by themselves. */
async function sendStep<T>(argument: object, call: CommandCall): Promise<T[]> {
  const responses = (await queryMembers(call, adminQuery('advance', argument))).map(({ response }) => response);
  for (const error of responses.filter((response) => response instanceof ConcordError)) {
    if (error.code === 'INVALID' || error.code === 'INTERNAL') throw error;
    // A node of an earlier release does not know the request.
    if (error.code === 'NOT_TEMPORARY' || error.code === 'UNKNOWN_COMMAND') throw new ConcordError('NOT_TEMPORARY');
  }
  return responses.filter((response) => !(response instanceof ConcordError)) as T[];
}

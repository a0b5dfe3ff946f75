/** The CLI command `advance`, which makes a temporary cluster skip time. */
import { randomInt } from 'node:crypto';
import { setTimeout } from 'node:timers/promises';
import { ConcordError } from '../../../../protocol/errors.js';
import type { CommandCall } from '../../../connection/command-call.js';
import { formatDuration } from '../../../format/format.js';
import { adminQuery, queryMembers } from '../../../health/cluster-status.js';
import { formatList } from '../../../syntax/names.js';
import { defineCommand } from '../define-command.js';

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

/** The value of each Raft group's wall-clock timeline, in ms. */
type GroupDates = ReadonlyMap<string, number>;

/** Skips `ms`, and waits for the work that becomes due. Returns the total skipped time in ms. @throws ConcordError */
export async function advanceTime(ms: number, call: CommandCall): Promise<number> {
  await call.awaitBootstrap();
  const deadline = now() + (call.explicit_timeout_ms ?? Math.max(call.timeout_ms, TIMEOUT_MS_MIN));
  // Unflushed cache writes and new cron schedules count their time from a later log entry, which must precede the skip.
  const before = await settle(new Map(), deadline, call);
  try {
    const totals = await sendStep<number>({ step: 'skip', id: randomInt(2 ** 48 - 1), ms }, call);
    if (totals.length === 0) throw new ConcordError('UNREACHABLE', 'no node has responded');
    await settle(new Map([...before].map(([group, date]) => [group, date + ms])), deadline, call);
    return Math.max(...totals);
  } catch (error) {
    if (!(error instanceof ConcordError) || error.code === 'INVALID') throw error;
    const message = `the time may have been skipped, so do not repeat \`advance\`: ${error.message}`;
    throw new ConcordError(error.code, message, { details: error.details, definite: false });
  }
}

/** Waits until each Raft group has reached its date in `targets`, and has no due work and no outdated cache lines. */
async function settle(targets: GroupDates, deadline: number, call: CommandCall): Promise<GroupDates> {
  const cluster = await call.cluster();
  const dates = new Map<string, number>();
  for (;;) {
    const caches = await sendStep<number>({ step: 'drop' }, call);
    for (const response of await sendStep<Record<string, number>>({ step: 'settle', caches }, call))
      for (const [group, date] of Object.entries(response))
        if (date >= (targets.get(group) ?? 0)) dates.set(group, date);
    const groups = cluster.groups.filter((group) => !dates.has(group));
    if (groups.length === 0 && dates.size > 0) return dates;
    if (now() >= deadline)
      throw new ConcordError(
        'TIMEOUT',
        `\`advance\` timed out waiting for the Raft groups ${formatList(groups)}: start or resume their nodes, or heal their faults`,
        { details: { groups }, definite: true },
      );
    await call.awaitOrCancel(sleep(RETRY_INTERVAL_MS), true);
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

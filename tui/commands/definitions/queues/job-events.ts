/** The CLI commands that follow a queue's job events and wait for a job's result. */
import { gateDownloads } from '../../../../protocol/client/session/chunked/download-gate.js';
import type { JobEvent, LifecycleEvent, Queue } from '../../../../protocol/client/types.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { encodeResultError } from '../../../../protocol/schema/job-results.js';
import type { CommandCall, CommandOutcome } from '../../../connection/command-call.js';
import { formatTableOrNone } from '../../../format/table.js';
import { AdviceError, advice, suggest } from '../../../syntax/advice.js';
import { formatName } from '../../../syntax/format-value.js';
import { defineCommand } from '../define-command.js';
import { followRows } from '../follow-rows.js';
import { findResultDecoder } from './bullmq-queues.js';
import { findJobId, JOB_ID_ARGUMENT, JOB_SELECTION_FLAGS, QUEUE_ARGUMENT, toJobReference } from './job-selection.js';

const RETENTION_HELP = 'The queue must retain events: enable that with `queue <queue> set keep=1h`.';
const FIELDS_HELP =
  '`kind`: progress, failed, released, redriven, completed, dead, removed, replaced, purged or expired.\n`value`: the result of a completed job, or the reported progress.\n`reason`: why the job failed or ended, or why its result was not stored.\n`replacedBy`: the ID of the unique job that replaced the job, or null.';
/** One reply would hold the results of all its events in memory. */
const OMIT_LARGE_RESULTS = gateDownloads(async ({ size }) =>
  encodeResultError(`the result of ${size} bytes is omitted: the command \`result\` prints it`),
);

type QueueEvent = Exclude<JobEvent, { kind: 'over' }> | LifecycleEvent;
type EventRow = ReturnType<typeof toEventRow>;
type FollowedRow = ReturnType<typeof toFollowedRow>;

export const JOB_EVENT_COMMANDS = {
  events: defineCommand({
    section: 'queue',
    synonyms: ['follow', 'listen'],
    arguments: [
      QUEUE_ARGUMENT,
      {
        ...JOB_ID_ARGUMENT,
        help: 'follow only this job, from its oldest retained event (default: all jobs)',
        optional: true,
      },
    ],
    flags: [
      ...JOB_SELECTION_FLAGS,
      {
        name: 'after',
        kind: 'integer',
        placeholder: 'number',
        help: 'start after the event with this number; 0 for the first event (default: the latest event)',
      },
      {
        name: 'lifecycle',
        kind: 'switch',
        help: 'include lifecycle events, such as added and taken; needs the queue setting lifecycle-events',
      },
      { name: 'n', kind: 'count', help: 'stop after this many events (default: no limit; 20 in the TUI)' },
      { name: 'wait', kind: 'wait', help: 'stop after this time (default: no limit; 10s for one reply)' },
    ],
    effect: 'reads',
    returnsStoredData: true,
    returns: '[{id, kind, value, reason, replacedBy, number, name, key}]',
    help: 'follow the events of the jobs in a queue',
    details: `Prints each new event as one line of JSON, until Ctrl-C. With --json, in the TUI and in a batch file, the command instead returns the events as one reply, which omits results that are stored in chunks. ${RETENTION_HELP} If the queue discarded events before the command read them, an event of the kind \`missed\` has their number as its value.\n${FIELDS_HELP}\n\`number\`: the value of --after that continues after the event.\n\`name\`, \`key\`: the name and key of the job, or null.`,
    examples: ['events jobs', 'events jobs --key order-7 --lifecycle', 'events jobs --n 5 --wait 1m'],
    format: {
      description: 'one line of JSON per event, or a table for one reply',
      text: (rows: FollowedRow[] | null) => (rows === null ? '' : formatTableOrNone(rows)),
    },
    async run({ arguments: { queue, id }, flags }, call): Promise<CommandOutcome<FollowedRow[] | null>> {
      const job = toJobReference(id, flags);
      const cluster = await call.cluster();
      const { signal } = call.callOptions(undefined);
      const decode = await findResultDecoder(queue, call);
      await using events = (await requireRetention(queue, call)).events({
        onError: call.onError,
        after: flags.after,
        lifecycle: flags.lifecycle ?? false,
        ...(job !== undefined && { job }),
        ...(signal && { signal }),
        ...(call.printLine === undefined && OMIT_LARGE_RESULTS),
      });
      await events.ready;
      call.reportProgress(`following the events of queue ${queue}`);
      const toRow = (event: QueueEvent) => toFollowedRow(withDecodedResult(event, decode));
      return { result: await followRows(events, toRow, flags, call), group: cluster.groupOf(queue) };
    },
    canBlock: true,
  }),
  result: defineCommand({
    section: 'queue',
    synonyms: ['await', 'outcome'],
    arguments: [QUEUE_ARGUMENT, JOB_ID_ARGUMENT],
    flags: [
      ...JOB_SELECTION_FLAGS,
      { name: 'wait', kind: 'wait', help: 'how long to wait for the job to end (default: 0)' },
    ],
    effect: 'reads',
    returns: '{id, kind, value, reason, replacedBy}',
    failsIf: 'the job has not completed',
    help: 'show the result of a job, or wait for it',
    details: `Shows the latest event of the job. If the queue retains no event of the job, the result is null and the JSON reply has "found": false. A key that no job has fails with NOT_FOUND. The queue must retain events or the job: enable that with \`queue <queue> set keep=1h\` or \`keep-completed=1000\`.\n${FIELDS_HELP}`,
    examples: ['result jobs 17', 'result jobs 17 --wait 1m'],
    format: 'record',
    async run({ arguments: { queue, id: givenId }, flags }, call): Promise<CommandOutcome<EventRow | null>> {
      const { wait = 0 } = flags;
      const id = await findJobId(queue, givenId, flags, call);
      const cluster = await call.cluster();
      const group = cluster.groupOf(queue);
      // A node does not acknowledge the subscription of `result`, so only a read shows that the command will wait.
      if (wait > 0 && call.onWait !== undefined) {
        const reading = cluster.queue(queue).result(id, { ...call.callOptions(call.node), wait_ms: 0 });
        if ((await explainRetention(queue, call, reading)) === undefined) call.onWait();
      }
      const waiting = cluster.queue(queue).result(id, {
        ...call.callOptions(call.node),
        wait_ms: wait,
        onError: call.onError,
      });
      const status = await call.withWaitNotice(
        `waiting for job ${id} of queue ${queue}`,
        wait,
        explainRetention(queue, call, waiting),
      );
      if (status === undefined) await requireRetention(queue, call, true);
      if (status === undefined) return { result: null, group, found: false, unwell: true };
      const result = toEventRow(withDecodedResult(status, await findResultDecoder(queue, call)));
      return { result, group, ...(status.kind !== 'completed' && { unwell: true }) };
    },
    rawValues: (row) => (row?.kind === 'completed' ? [row.value] : []),
    notFoundText: ({ arguments: { queue, id } }) =>
      `queue ${queue} retains no event of ${id === undefined ? 'the job' : `job ${id}`}: the job is unknown, has not ended, or ended before the retention period`,
    printsSummary: true,
    canBlock: true,
  }),
} as const;

/** Returns the queue's handle. @throws ConcordError INVALID if the queue retains no events, or with `acceptsJobs` no jobs */
async function requireRetention(name: string, call: CommandCall, acceptsJobs = false): Promise<Queue> {
  const queue = (await call.cluster()).queue(name);
  const { keep_ms, keep_completed, keep_completed_ms } = await queue.settings(undefined, call.callOptions(call.node));
  if (keep_ms > 0 || (acceptsJobs && keep_completed + keep_completed_ms > 0)) return queue;
  throw new AdviceError(
    'INVALID',
    advice`queue ${name} retains no ${keep_completed + keep_completed_ms > 0 ? 'job events' : 'job events or completed jobs'}: enable that with ${suggest(`queue ${formatName(name)} set keep=1h`)}`,
  );
}

/** If `reading` fails because the queue retains nothing, replaces the library's advice with a CLI command. */
export async function explainRetention<T>(queue: string, call: CommandCall, reading: Promise<T>): Promise<T> {
  try {
    return await reading;
  } catch (error) {
    if (error instanceof ConcordError && error.code === 'INVALID') await requireRetention(queue, call, true);
    throw error;
  }
}

function withDecodedResult(event: QueueEvent, decode: (result: unknown) => unknown): QueueEvent {
  return event.kind === 'completed' ? { ...event, value: decode(event.value) } : event;
}

function toFollowedRow(event: QueueEvent) {
  const { name = null, key = null } = event.kind === 'missed' ? {} : event;
  return { ...toEventRow(event), number: event.number ?? null, name, key };
}

function toEventRow(event: QueueEvent) {
  return { ...toCommonFields(event), replacedBy: event.kind === 'replaced' ? event.replacedBy : null };
}

function toCommonFields(event: QueueEvent) {
  const { kind } = event;
  if (kind === 'missed') return { id: null, kind, value: event.count, reason: null };
  const { id } = event;
  if (kind === 'delayed') return { id, kind, value: event.delay_ms, reason: event.reason };
  if (kind === 'progress' || kind === 'custom') return { id, kind, value: event.value ?? null, reason: null };
  if (kind === 'completed') return { id, kind, value: event.value ?? null, reason: event.resultError ?? null };
  return { id, kind, value: null, reason: event.reason || null };
}

/** The CLI commands that follow a queue's job events and wait for a job's result. */
import type { JobEvent, Queue } from '../../../protocol/client/types.js';
import { ConcordError } from '../../../protocol/errors.js';
import type { CommandCall, CommandOutcome } from '../../connection/command-call.js';
import { formatTableOrNone } from '../../format/table.js';
import { defineCommand } from './define-command.js';
import { followRows } from './follow-rows.js';

const QUEUE_ARGUMENT = { name: 'queue', kind: 'queue', help: 'the queue name' } as const;
const RETENTION_HELP = 'The queue must retain events: enable that with `queue <queue> set keep=1h`.';
const FIELDS_HELP =
  '`kind`: progress, failed, released, redriven, completed, dead, removed, replaced, purged or expired.\n`value`: the result of a completed job, or the reported progress.\n`reason`: why the job failed or ended, or why its result was not stored.\n`replacedBy`: the ID of the unique job that replaced the job, or null.';

type EventRow = ReturnType<typeof toEventRow>;

export const JOB_EVENT_COMMANDS = {
  events: defineCommand({
    section: 'queue',
    synonyms: ['follow', 'listen'],
    arguments: [QUEUE_ARGUMENT],
    flags: [
      { name: 'n', kind: 'count', help: 'stop after this many events (default: no limit; 20 for one reply)' },
      { name: 'wait', kind: 'wait', help: 'stop after this time (default: no limit; 10s for one reply)' },
    ],
    effect: 'reads',
    returns: '[{id, kind, value, reason, replacedBy}]',
    help: 'follow the events of the jobs in a queue',
    details: `Prints each new event as one line of JSON, until Ctrl-C. With --json, in the TUI and in a batch file, the command instead returns the events as one reply. ${RETENTION_HELP} If the queue discarded events before the command read them, an event of the kind \`missed\` has their number as its value.\n${FIELDS_HELP}`,
    examples: ['events jobs', 'events jobs --n 5 --wait 1m'],
    format: {
      description: 'one line of JSON per event, or a table for one reply',
      text: (rows: EventRow[] | null) => (rows === null ? '' : formatTableOrNone(rows)),
    },
    async run({ arguments: { queue }, flags }, call): Promise<CommandOutcome<EventRow[] | null>> {
      const cluster = await call.cluster();
      const { signal } = call.callOptions(undefined);
      await using events = (await requireRetention(queue, call)).events({
        onError: call.onError,
        ...(signal && { signal }),
      });
      await events.ready;
      call.reportProgress(`following the events of queue ${queue}`);
      return { result: await followRows(events, toEventRow, flags, call), group: cluster.groupOf(queue) };
    },
    canBlock: true,
  }),
  result: defineCommand({
    section: 'queue',
    synonyms: ['await', 'outcome'],
    arguments: [QUEUE_ARGUMENT, { name: 'id', kind: 'index', help: 'the job ID, as returned by `produce`' }],
    flags: [{ name: 'wait', kind: 'wait', help: 'how long to wait for the job to end (default: 0)' }],
    effect: 'reads',
    returns: '{id, kind, value, reason, replacedBy}',
    failsIf: 'the job has not completed',
    help: 'show the result of a job, or wait for it',
    details: `Shows the latest event of the job. If the queue retains no event of the job, the result is null and the JSON reply has "found": false. ${RETENTION_HELP}\n${FIELDS_HELP}`,
    examples: ['result jobs 17', 'result jobs 17 --wait 1m'],
    format: 'record',
    async run({ arguments: { queue, id }, flags: { wait = 0 } }, call): Promise<CommandOutcome<EventRow | null>> {
      const cluster = await call.cluster();
      const group = cluster.groupOf(queue);
      const waiting = (await requireRetention(queue, call)).result(id, {
        ...call.callOptions(call.node),
        wait_ms: wait,
        onError: call.onError,
      });
      const status = await call.withWaitNotice(`waiting for job ${id} of queue ${queue}`, wait, waiting);
      if (status === undefined) return { result: null, group, found: false, unwell: true };
      return { result: toEventRow(status), group, ...(status.kind !== 'completed' && { unwell: true }) };
    },
    rawValues: (row) => (row?.kind === 'completed' ? [row.value] : []),
    notFoundText: ({ arguments: { queue, id } }) =>
      `queue ${queue} retains no event of job ${id}: the job is unknown, has not ended, or ended before the retention period`,
    printsSummary: true,
    canBlock: true,
  }),
} as const;

/** Returns the queue's handle. @throws ConcordError INVALID if the queue retains no events */
export async function requireRetention(name: string, call: CommandCall): Promise<Queue> {
  const queue = (await call.cluster()).queue(name);
  const { keep_ms } = await queue.settings(undefined, call.callOptions(call.node));
  if (keep_ms > 0) return queue;
  throw new ConcordError(
    'INVALID',
    `queue ${name} retains no job events or completed jobs: enable that with \`queue ${name} set keep=1h\``,
  );
}

function toEventRow(event: Exclude<JobEvent, { kind: 'over' }>) {
  return { ...toCommonFields(event), replacedBy: event.kind === 'replaced' ? event.replacedBy : null };
}

function toCommonFields(event: Exclude<JobEvent, { kind: 'over' }>) {
  const { kind } = event;
  if (kind === 'missed') return { id: null, kind, value: event.count, reason: null };
  const { id } = event;
  if (kind === 'progress') return { id, kind, value: event.value ?? null, reason: null };
  if (kind === 'completed') return { id, kind, value: event.value ?? null, reason: event.resultError ?? null };
  return { id, kind, value: null, reason: event.reason || null };
}

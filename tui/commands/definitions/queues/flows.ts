/** The `flow` and `children` commands. */

import { collectChildren } from '../../../../protocol/client/queues/flows/child-pages.js';
import { RemoteQueueAdmin } from '../../../../protocol/client/queues/queue-admin.js';
import type { FlowJob, FlowResult } from '../../../../protocol/client/types.js';
import { decodePlainBody } from '../../../../protocol/encoding/body-value.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { parseReference } from '../../../../protocol/schema/chunked-values.js';
import { decodeResult } from '../../../../protocol/schema/job-results.js';
import { CHILD_ROW } from '../../../../protocol/schema/services/queues/flows.js';
import { runWithReceipt } from '../../../connection/command-call.js';
import { pluralize } from '../../../format/format.js';
import { readJsonFile } from '../body-file.js';
import { defineCommand } from '../define-command.js';
import { omitUsualColumns } from '../screen-columns.js';
import { checkNativeJobs, FLOW_ADVICE, findResultDecoder } from './bullmq-queues.js';
import { sizeColumn, sizeHelp } from './chunked-values.js';
import { findJobId, JOB_ID_ARGUMENT, JOB_SELECTION_FLAGS } from './job-selection.js';

interface FlowRow {
  readonly queue: string;
  readonly id: number;
  readonly parent: string | null;
  readonly duplicate?: true;
}

export const FLOW_COMMANDS = {
  flow: defineCommand({
    section: 'queue',
    synonyms: ['workflow'],
    arguments: [
      {
        name: 'flow',
        kind: 'value',
        help: 'the root job of the flow, as JSON: {queue, body, children: [{queue, body, onDead, children}, ...]}; omit it with --file',
        optional: true,
        replacedByFlag: 'file',
      },
    ],
    flags: [{ name: 'file', kind: 'path', help: 'read the flow from this local JSON file' }],
    supportsFence: true,
    effect: 'changes',
    returns: '[{queue, id, parent}]',
    help: 'add a tree of jobs in which each parent waits for its children',
    details:
      'Adds all jobs or none. Their queues must share a {tag}, unless all jobs are in one queue. A job can have the job options of the library, such as `priority`. If the `jobKey` of the root is taken, nothing is added, and the only row has `duplicate`.\n`onDead` sets what a dead child does to its parent: `fail` (default) makes the parent a dead letter, `ignore` lets the parent run, and `wait` keeps the parent blocked until the child is redriven and completes.\n`parent`: the queue and ID of the parent of a job, or null for the root.',
    examples: ['flow {queue: "ship{shop}", body: 7, children: [{queue: "charge{shop}", body: 7}]}'],
    format: 'rows',
    async run({ arguments: { flow }, flags: { file } }, call) {
      if (flow === undefined && file === undefined)
        throw new ConcordError('USAGE', 'missing the flow: pass it as JSON, or name a JSON file with --file');
      // The library validates the flow.
      const root = (file === undefined ? flow : await readJsonFile(file, call)) as FlowJob;
      await checkNativeJobs(listFlowQueues(root), FLOW_ADVICE, call);
      const { entry, toOutcome } = await runWithReceipt(call, (options, cluster) => cluster.flow(root, options));
      return toOutcome(toFlowRows(entry, null));
    },
    successText: (rows) =>
      rows[0]?.duplicate
        ? `the key of the root is taken by job ${rows[0].id}: nothing was added`
        : `added a flow of ${pluralize(rows.length, 'job')}`,
    showsResultRows: true,
  }),
  children: defineCommand({
    section: 'queue',
    synonyms: ['dependencies'],
    arguments: [{ name: 'queue', kind: 'queue', help: 'the queue of the parent job' }, JOB_ID_ARGUMENT],
    flags: JOB_SELECTION_FLAGS,
    supportsFence: true,
    effect: 'reads',
    returnsStoredData: true,
    returns: '[{queue, id, state, result, error}]',
    help: 'list the children of a job of a flow, with their results',
    details: `Works while the queue has or retains the parent job.\n\`state\`: completed, dead, removed (also if purged or expired), or the state of an unfinished child.\n\`error\`: the reason of a dead child, or why the result of a completed child was not stored; otherwise null.${sizeHelp('result')}`,
    examples: ['children "ship{shop}" 1'],
    format: 'rows',
    async run({ arguments: { queue, id: givenId }, flags }, call) {
      const id = await findJobId(queue, givenId, flags, call);
      const { entry, toOutcome } = await runWithReceipt(call, (options, cluster) =>
        collectChildren(queue, id, RemoteQueueAdmin.inspectorOf(cluster.queue(queue)).childPages(id, options)),
      );
      const decode = await findResultDecoder(queue, call);
      const children = entry.map(CHILD_ROW.toFields);
      const sizes = children.map(({ result }) => parseReference(result)?.size);
      const sizeOf = sizeColumn('result', sizes, call);
      return toOutcome(
        children.map(({ queue, id, state, result: stored, error }, i) => {
          const bytes = sizes[i] === undefined ? stored : null;
          const { resultError } = decodeResult(bytes);
          const result = bytes === null || resultError !== undefined ? null : decode(decodePlainBody(bytes));
          return { queue, id, state, result, error: resultError ?? (error || null), ...sizeOf(i) };
        }),
      );
    },
    screenResult: (rows) => omitUsualColumns(rows, { result: null, error: null }),
  }),
} as const;

/** Accepts a flow that has not been validated. */
function listFlowQueues(job: unknown): string[] {
  const { queue, children } = Object(job);
  return [
    ...(typeof queue === 'string' ? [queue] : []),
    ...(Array.isArray(children) ? children.flatMap(listFlowQueues) : []),
  ];
}

function toFlowRows({ queue, id, children, duplicate }: FlowResult, parent: string | null): FlowRow[] {
  return [
    { queue, id, parent, ...(duplicate && { duplicate }) },
    ...children.flatMap((child) => toFlowRows(child, `${queue} ${id}`)),
  ];
}

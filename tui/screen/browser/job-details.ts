/** Describes a job for the browser: its state, the actions that the state allows, and its details. Pure. */

import { OPTIONS_ATTRIBUTE, SCHEDULER_ATTRIBUTE } from '../../../protocol/client/admin/bullmq-codec.js';
import type { Diagnosis } from '../../../protocol/client/queues/diagnosis/diagnosis-types.js';
import type { JobPart } from '../../../protocol/client/queues/queue-inspector.js';
import type { JobInfo } from '../../../protocol/client/types.js';
import { LOCK_MARGIN_MS } from '../../../protocol/schema/services/queues/bullmq.js';
import type { JobState } from '../../../protocol/schema/services/queues/job-admin.js';
import { QUEUE_SERVICE } from '../../../protocol/schema/services/queues/queues.js';
import { escapeHidden } from '../../../protocol/util/printable.js';
import { formatAge, formatCount, formatSize } from '../../format/format.js';
import type { ItemAction, ItemDetails, Link, RemovalCheck, StyledText, TextBlock } from './collection.js';
import { cellText, textBlock, valueBlock, valueText } from './value-text.js';

/** The data about a job that `queue.get()` does not return. */
export interface JobContext {
  readonly diagnosis: Diagnosis | undefined;
  /** The client name of the job's worker, or '' if it is unknown. */
  readonly client: string;
  readonly children: readonly TextBlock[];
  readonly log: readonly TextBlock[];
}

interface FlowAttributes {
  readonly parent?: { readonly queue: string; readonly id: number; readonly onDead: string };
  readonly children?: { readonly total: number; readonly pending: number };
}

export const JOB_ACTIONS: Readonly<Record<JobState, readonly ItemAction[]>> = {
  ready: ['remove'],
  delayed: ['promote', 'remove'],
  blocked: ['remove'],
  taken: ['remove'],
  dead: ['retry', 'remove'],
  completed: [],
};

/** `attributes` are those of `queue.get()`. A listing does not have them. */
export function describeRemoval(state: JobState, attributes: JobInfo['attributes'] = {}): RemovalCheck {
  const { parent, children } = attributes as FlowAttributes;
  // A BullMQ worker adds a scheduler's next job when it starts the previous one.
  const scheduler = (state === 'delayed' || state === 'ready') && attributes[SCHEDULER_ATTRIBUTE];
  const isBullMQ = OPTIONS_ATTRIBUTE in attributes;
  const warnings = [
    ...(state === 'taken'
      ? [isBullMQ ? 'It stays if a BullMQ worker has locked it.' : 'Its running handler is aborted.']
      : []),
    ...(parent === undefined || parent.onDead === 'ignore'
      ? []
      : [`Removing it ${isBullMQ ? 'can release' : 'fails'} its parent, job ${parent.id} of queue ${parent.queue}.`]),
    ...(children?.pending ? ['Its children stay in their queues.'] : []),
    ...('every_ms' in attributes ? ['It is recurring, and adds no further copies.'] : []),
    ...(scheduler ? [`The next job of BullMQ scheduler ${scheduler} stays: use \`unschedule\`.`] : []),
  ];
  return { state, warning: warnings.join(' ') };
}

export function stateText(state: string): StyledText {
  return { text: state, tone: state === 'dead' ? 'bad' : state === 'completed' ? 'good' : 'plain' };
}

export function jobLink({ queue, id }: { readonly queue: string; readonly id: number }): Link {
  return { address: { collection: 'jobs', queue, state: 'all' }, id: String(id) };
}

/** Returns what the browser shows in place of a value that is stored in chunks, which it never downloads. */
export function chunkedSizeText({ attributes }: JobInfo, part: JobPart): string | undefined {
  const size = attributes[`${part}_bytes`];
  return typeof size === 'number' ? `(${formatSize(size)}, not loaded)` : undefined;
}

/** `wall_ms` is the current time, in milliseconds since 1970. */
export function describeJob(queue: string, job: JobInfo, wall_ms: number, context: JobContext): ItemDetails {
  const { state, error, until_ms } = job;
  const { diagnosis, client } = context;
  const {
    parent,
    children,
    steps,
    saved_state,
    body_bytes: _body,
    result_bytes: _result,
    ...attributes
  } = job.attributes as FlowAttributes & JobInfo['attributes'];
  const timeText = (date: Date | null | undefined) =>
    date ? `${date.toISOString().replace(/\.\d+/, '')} (${formatAge(wall_ms - date.getTime())} ago)` : '';
  const optionalBlock = (title: string, value: unknown) => (value === undefined ? [] : [valueBlock(title, value)]);
  const omitted = (part: JobPart) => chunkedSizeText(job, part)?.concat(' In a shell, the command `job` prints it.');
  return {
    fields: [
      ['state', state === 'taken' ? 'taken (in flight)' : stateText(state)],
      ['name', escapeHidden(job.name ?? '')],
      ['key', escapeHidden(job.key ?? '')],
      ...causeFields(diagnosis),
      ['worker', diagnosis?.worker ? `${client} (session ${diagnosis.worker})`.trimStart() : ''],
      ['delay ends in', state === 'delayed' ? formatAge(until_ms) : ''],
      ['running for', job.running_ms === null ? '' : formatAge(job.running_ms)],
      ['timeout', state === 'taken' && until_ms > 0 ? describeTimeout(until_ms) : ''],
      ['attempts', `${job.deliveries} delivered, ${job.failures} failed`],
      ['priority', String(job.priority)],
      ['group', escapeHidden(job.group ?? '')],
      ['created', timeText(job.created_at) || 'not recorded'],
      ['started', timeText(job.started_at)],
      ['finished', timeText(job.finished_at)],
      ['failed', state === 'dead' && job.finished_at !== null ? '' : timeText(error?.failed_at)],
      ['parent', parent ? `job ${parent.id} of queue ${parent.queue} (onDead: ${parent.onDead})` : ''],
      ['children', children ? `${formatCount(children.pending)} of ${formatCount(children.total)} pending` : ''],
      ...Object.entries(attributes).map(([name, value]) => [name, cellText(valueText(value))] as const),
    ],
    // The error comes first, because a long body would push it off the screen.
    blocks: [
      ...(error === null ? [] : errorBlocks(error)),
      ...context.children,
      job.body === undefined ? textBlock('Body', omitted('body') ?? '(not retained)') : valueBlock('Body', job.body),
      ...optionalBlock('Progress', job.progress),
      ...optionalBlock('Result', omitted('result') ?? job.result),
      ...optionalBlock('Why the result was not stored', state === 'completed' ? job.resultError : undefined),
      ...optionalBlock('Completed steps', steps),
      ...optionalBlock('Saved state', saved_state),
      ...context.log,
    ],
    links: {
      blocker: diagnosis?.blocker ? jobLink(diagnosis.blocker) : undefined,
      parent: parent && jobLink(parent),
      children: children && { address: { collection: 'children', queue, parentId: job.id } },
    },
    actions: JOB_ACTIONS[state],
    removal: describeRemoval(state, job.attributes),
  };
}

/** Only a BullMQ lock exceeds the native maximum. Its margin is not time that the worker has. */
function describeTimeout(until_ms: number): string {
  const left_ms = until_ms > QUEUE_SERVICE.limits.visibility_ms_max.value ? until_ms - LOCK_MARGIN_MS : until_ms;
  return left_ms > 0 ? `in ${formatAge(left_ms)}, unless its worker extends it` : 'its lock has expired';
}

function causeFields(diagnosis: Diagnosis | undefined): ItemDetails['fields'] {
  if (diagnosis === undefined || diagnosis.cause === 'running' || diagnosis.cause === 'completed') return [];
  return [diagnosis, ...diagnosis.others].flatMap(({ message, command }, index): ItemDetails['fields'] => [
    [index === 0 ? 'why' : 'also', { text: message, tone: 'warn' }],
    ['command', command === null ? '' : { text: command, tone: 'command' }],
  ]);
}

function errorBlocks({ reason, stack }: NonNullable<JobInfo['error']>): TextBlock[] {
  const blocks: TextBlock[] = [{ ...textBlock('Last error', reason), tone: 'bad' }, textBlock('Stack', stack)];
  return blocks.filter(({ text }) => text !== '');
}

/** Describes a job for the browser: its state, the actions that the state allows, and its details. Pure. */
import type { JobInfo } from '../../../protocol/client/types.js';
import type { JobState } from '../../../protocol/schema/services/job-admin.js';
import { formatAge } from '../../format/format.js';
import type { ItemAction, ItemDetails, RemovalCheck, StyledText, TextBlock } from './collection.js';
import { cellText, textBlock, valueBlock, valueText } from './value-text.js';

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
  const parent = attributes['parent'] as { queue: string; id: number; onDead: string } | undefined;
  const warnings = [
    ...(state === 'taken' ? ['Its running handler is aborted.'] : []),
    ...(parent === undefined || parent.onDead === 'ignore'
      ? []
      : [`Removing it fails its parent, job ${parent.id} of queue ${parent.queue}.`]),
  ];
  return { state, warning: warnings.join(' ') };
}

export function stateText(state: JobState): StyledText {
  return { text: state, tone: state === 'dead' ? 'bad' : state === 'completed' ? 'good' : 'plain' };
}

/** `wall_ms` is the current time, in milliseconds since 1970. `children` lists the children of a flow's parent. */
export function describeJob(job: JobInfo, wall_ms: number, children: readonly TextBlock[]): ItemDetails {
  const { state, error, until_ms } = job;
  const timeText = (date: Date | null | undefined) =>
    date ? `${date.toISOString().replace(/\.\d+/, '')} (${formatAge(wall_ms - date.getTime())} ago)` : '';
  const optionalBlock = (title: string, value: unknown) => (value === undefined ? [] : [valueBlock(title, value)]);
  return {
    fields: [
      ['state', state === 'taken' ? 'taken (in flight)' : stateText(state)],
      ['ready in', state === 'delayed' ? formatAge(until_ms) : ''],
      [
        'redelivery',
        state === 'taken' && until_ms > 0
          ? `if its worker's session ends, or at the latest in ${formatAge(until_ms)}`
          : '',
      ],
      ['attempts', `${job.deliveries} delivered, ${job.failures} failed`],
      ['priority', String(job.priority)],
      ['group', job.group ?? ''],
      ['created', timeText(job.created_at)],
      ['started', timeText(job.started_at)],
      ['finished', timeText(job.finished_at)],
      ['failed', state === 'dead' && job.finished_at !== null ? '' : timeText(error?.failed_at)],
      ...Object.entries(job.attributes).map(([name, value]) => [name, cellText(valueText(value))] as const),
    ],
    // The error comes first, because a long body would push it off the screen.
    blocks: [
      ...(error === null ? [] : errorBlocks(error)),
      ...children,
      job.body === undefined ? textBlock('Body', '(not retained)') : valueBlock('Body', job.body),
      ...optionalBlock('Progress', job.progress),
      ...optionalBlock('Result', job.result),
      ...optionalBlock('Why the result was not stored', state === 'completed' ? job.resultError : undefined),
    ],
    actions: JOB_ACTIONS[state],
    removal: describeRemoval(state, job.attributes),
  };
}

function errorBlocks({ reason, stack }: NonNullable<JobInfo['error']>): TextBlock[] {
  const blocks: TextBlock[] = [{ ...textBlock('Last error', reason), tone: 'bad' }, textBlock('Stack', stack)];
  return blocks.filter(({ text }) => text !== '');
}

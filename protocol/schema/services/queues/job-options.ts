/**
 * Declares the options that a producer can set on one job. An option's name identifies it on the wire, so a released
 * name never changes. The state machine checks the bounds, so changing them needs a new log entry version.
 */

import { type Field, type FieldValue, oneOf, text, u32, u53 } from '../../../encoding/fields.js';
import { LIMITS } from '../../../limits.js';
import { quantity, ranged } from '../../primitives/bounds.js';
import { namedValues } from '../../primitives/named-values.js';
import { formatExactMs } from '../command-format.js';
import { PARENT_OPTION } from './flows.js';
import { HEADER_LIST } from './job-headers.js';
import { jobKey } from './queue-fields.js';
import { PRIORITY } from './queue-model.js';
import { cliNameOf, settingField } from './queue-settings.js';
import { RETRY_OPTIONS } from './retry-policy.js';

export interface JobOptionTraits {
  /** The log entry version that introduced the option, if that is later than that of the first options. */
  readonly since?: number;
  /** The value that means the same as omitting the option. The library does not send it. */
  readonly default?: number | string;
  /** The option's name in the library, if it is not the name on the wire. null: only the library sets the option. */
  readonly libraryName?: string | null;
  /** True if the option applies only to a job with a `unique` key. */
  readonly needsUnique?: true;
}

/** The library's validation and the CLI's flag follow from the field, and from the suffix `_ms` of a duration. */
const option = <T, const R extends JobOptionTraits>(
  field: Field<T>,
  help: string,
  traits = {} as R,
): Field<T> & R & { help: string } => ({
  ...field,
  help,
  ...traits,
});
const nameField = (name: string) => ranged(name, text(LIMITS.name_length_max), 1, LIMITS.name_length_max);

/** What happens to a job whose unique key is held. */
export const DUPLICATE_POLICIES = ['ignore', 'replace', 'debounce'] as const;

export const JOB_OPTIONS = {
  delay_ms: option(quantity('delay_ms', u53), 'the time before the job can be delivered', { default: 0 }),
  priority: option(ranged('priority', u32, PRIORITY.lowest, PRIORITY.highest), '0 to 9 (default: 4)', {
    default: PRIORITY.normal,
  }),
  expire_ms: option(quantity('expire_ms', u53), 'how long after its delay the undelivered job expires', { default: 0 }),
  dedup: option(nameField('dedup'), 'the deduplication ID', { default: '' }),
  unique: option(nameField('unique'), 'a key that the job holds within its queue and message group until it ends'),
  on_duplicate: option(
    oneOf(...DUPLICATE_POLICIES),
    'if the unique key is held, add nothing (the default), replace the waiting job, or replace it and restart the delay',
    { default: 'ignore', libraryName: 'onDuplicate', needsUnique: true },
  ),
  max_wait_ms: option(
    ranged('max_wait_ms', u53, 1, Number.MAX_SAFE_INTEGER),
    'how long debouncing can postpone the job, counted from the first of the jobs that replace each other',
    { since: 5, default: 0, needsUnique: true },
  ),
  group: option(nameField('group'), 'the message group'),
  partition: option(nameField('partition'), 'the partition, such as a tenant, whose limits and turns the job shares', {
    since: 5,
  }),
  ...RETRY_OPTIONS,
  headers: option(HEADER_LIST, 'string metadata that `queue.work` delivers with the job'),
  name: option(nameField('name'), 'the name of the job, which selects its handler', {
    since: 5,
    libraryName: 'jobName',
  }),
  key: option(jobKey, 'a key that identifies the job for as long as the queue has or retains it', {
    since: 5,
    libraryName: 'jobKey',
  }),
  keep_completed: option(
    settingField('keep_completed'),
    'how many of the completed jobs with the same retention options are retained',
    { since: 5 },
  ),
  keep_completed_ms: option(settingField('keep_completed_ms'), 'how long the job is retained after it has completed', {
    since: 5,
    default: 0,
  }),
  keep_dead: option(
    settingField('keep_dead'),
    'how many of the dead letters with the same retention options are kept',
    {
      since: 5,
    },
  ),
  keep_dead_ms: option(settingField('keep_dead_ms'), 'how long the job is kept as a dead letter', {
    since: 5,
    default: 0,
  }),
  parent: option(
    PARENT_OPTION,
    'makes the job a child in a flow; the position of its parent among the earlier jobs of the command, counted from 0, and what happens to the parent if the job dies',
    { libraryName: null },
  ),
} as const;

export type JobOptionName = keyof typeof JOB_OPTIONS;
export type JobOptionEntry = { [N in JobOptionName]: [N, FieldValue<(typeof JOB_OPTIONS)[N]>] }[JobOptionName];
export type JobOptionValues = { readonly [N in JobOptionName]?: FieldValue<(typeof JOB_OPTIONS)[N]> };

export type JobOptionDeclaration = Field<unknown> & JobOptionTraits & { readonly help: string };

type LibraryNameOf<N extends JobOptionName> = (typeof JOB_OPTIONS)[N] extends { readonly libraryName: infer L }
  ? L & string
  : N;
/** The names of the job options in the library. */
export type LibraryOptionName = { [N in JobOptionName]: LibraryNameOf<N> }[JobOptionName];

/** The options that an application can set, in the order in which the library sends them. */
export const PUBLIC_JOB_OPTIONS = Object.entries<JobOptionDeclaration>(JOB_OPTIONS)
  .filter(([, { libraryName }]) => libraryName !== null)
  .map(([name, declared]) => ({
    name: name as JobOptionName,
    key: (declared.libraryName ?? name) as LibraryOptionName,
    declared,
  }));

/** The maximum length of a list of options. It is fixed, so that all releases accept the same lists. */
const OPTIONS_PER_JOB_MAX = 32;

// The annotation keeps the compiler from repeating all of `JOB_OPTIONS` in the declaration of each operation.
export const JOB_OPTION_LIST: Field<JobOptionEntry[]> = namedValues(JOB_OPTIONS, OPTIONS_PER_JOB_MAX);

/** Formats options as flags for the log view. Lists and binary values are left out. */
export function formatJobOptions(options: readonly JobOptionEntry[]): string {
  return options
    .map(([name, value]) => {
      if (typeof value === 'object') return ` --${cliNameOf(name)}`;
      if (name.endsWith('_percent')) return ` --${cliNameOf(name)} ${value}%`;
      return ` --${cliNameOf(name)} ${name.endsWith('_ms') ? formatExactMs(Number(value)) : value}`;
    })
    .join('');
}

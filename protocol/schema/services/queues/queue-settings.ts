/**
 * Declares the settings of a queue. Request validation, the state machine, the client library and the CLI all derive
 * from this table. A setting's name identifies it on the wire and in stored rows, so a released name never changes.
 */

import { either, type Field, flag, list, named, oneOf, text, tuple, u32, u53 } from '../../../encoding/fields.js';
import { ranged } from '../../primitives/bounds.js';
import { formatExactMs } from '../command-format.js';

export type QueueSettingValue = number | boolean | string;

export type QueueSettingDeclaration = {
  /** The log entry version that introduced the setting. A shard rejects the setting until it uses that version. */
  readonly since: number;
  readonly help: string;
  /** An example value for the CLI's help. `queue <name> set` accepts only settings that have an example. */
  readonly example?: string;
  /** The setting's name in the CLI, if it is not the library's name with hyphens and without `_ms`. */
  readonly cliName?: string;
  /** The value that disables the setting. The library represents it as 0, and the CLI prints it as null. */
  readonly off?: { readonly value: number; readonly meaning: string };
} & (
  | { readonly type: 'flag'; readonly default: boolean }
  | { readonly type: 'choice'; readonly default: string; readonly choices: readonly string[] }
  /** In ms or bytes. The state machine checks the bounds, so changing them needs a new log entry version. */
  | {
      readonly type: 'count' | 'duration' | 'percent' | 'size';
      readonly default: number;
      readonly min: number;
      readonly max: number;
    }
);

const U32_MAX = 2 ** 32 - 1;
/** This concurrency or a higher one means unlimited. */
const UNLIMITED_CONCURRENCY = 1_000_000;

/** The capacity of the only shard of a cluster, in queues of the default size. Each shard checks its own capacity. */
const FULL_QUEUES_MAX = 128;

/** Each unit is 1,024 times the previous one. */
export const SIZE_UNITS = ['B', 'KiB', 'MiB', 'GiB'];

/** The highest retention count. For dead letters, it means all of them. */
export const FINISHED_JOBS_MAX = 1_000_000;

/** The periods of rate limits. The minimum also rejects most periods that were meant as seconds. */
export const RATE_PERIOD_MS = { default: 1000, min: 100, max: 31 * 86_400_000 } as const;

export const QUEUE_SETTINGS = {
  concurrency: {
    since: 2,
    type: 'count',
    default: UNLIMITED_CONCURRENCY,
    min: 0,
    max: U32_MAX,
    off: { value: UNLIMITED_CONCURRENCY, meaning: 'no limit' },
    help: 'the maximum number of messages in flight across all workers',
    example: '3',
  },
  max_deliver: {
    since: 2,
    type: 'count',
    default: 5,
    min: 0,
    max: 255,
    off: { value: 0, meaning: 'no limit' },
    help: 'the number of failures after which a message moves to the dead-letter queue',
    example: '5',
  },
  backoff: {
    since: 4,
    type: 'choice',
    default: 'exponential',
    choices: ['exponential', 'fixed'],
    help: 'whether the retry delay doubles with each failure (exponential) or stays the same (fixed)',
    example: 'fixed',
  },
  backoff_ms: {
    since: 4,
    type: 'duration',
    default: 1000,
    min: 0,
    max: U32_MAX,
    cliName: 'backoff-delay',
    help: 'the delay before the first retry',
    example: '5s',
  },
  backoff_max_ms: {
    since: 4,
    type: 'duration',
    default: 300_000,
    min: 0,
    max: U32_MAX,
    help: 'the retry delay at which exponential backoff stops growing',
    example: '1h',
  },
  jitter_percent: {
    since: 4,
    type: 'percent',
    default: 50,
    min: 0,
    max: 100,
    cliName: 'jitter',
    help: 'the maximum percentage by which each retry delay is randomly shortened',
    example: '20%',
  },
  visibility_ms: {
    since: 2,
    type: 'duration',
    default: 30_000,
    min: 1,
    max: 43_200_000,
    help: 'the visibility timeout',
    example: '30s',
  },
  dedup_window_ms: {
    since: 2,
    type: 'duration',
    default: 300_000,
    min: 0,
    max: U32_MAX,
    help: 'how long deduplication IDs are remembered',
    example: '5m',
  },
  paused: { since: 2, type: 'flag', default: false, help: 'whether deliveries are stopped' },
  keep_ms: {
    since: 3,
    type: 'duration',
    default: 0,
    min: 0,
    max: Number.MAX_SAFE_INTEGER,
    off: { value: 0, meaning: 'not retained' },
    help: 'the retention period for job results and events',
    example: '1h',
  },
  rate: {
    since: 3,
    type: 'count',
    default: 0,
    min: 0,
    max: 100_000,
    off: { value: 0, meaning: 'no limit' },
    help: 'the maximum number of deliveries per rate period',
    example: '10',
  },
  rate_period_ms: {
    since: 4,
    type: 'duration',
    ...RATE_PERIOD_MS,
    help: "the period of the queue's rate limit",
    example: '1m',
  },
  group_rate: {
    since: 4,
    type: 'count',
    default: 0,
    min: 0,
    max: 100_000,
    off: { value: 0, meaning: 'no limit' },
    help: 'the maximum number of deliveries from each message group per group rate period',
    example: '5',
  },
  group_rate_period_ms: {
    since: 4,
    type: 'duration',
    ...RATE_PERIOD_MS,
    help: "the period of each message group's rate limit",
    example: '1m',
  },
  keep_completed: {
    since: 5,
    type: 'count',
    default: 0,
    min: 0,
    max: FINISHED_JOBS_MAX,
    off: { value: 0, meaning: 'not retained by count' },
    help: 'the number of most recently completed jobs that are retained',
    example: '1000',
  },
  keep_completed_ms: {
    since: 5,
    type: 'duration',
    default: 0,
    min: 0,
    max: Number.MAX_SAFE_INTEGER,
    cliName: 'keep-completed-for',
    off: { value: 0, meaning: 'not retained by age' },
    help: 'how long completed jobs are retained',
    example: '1d',
  },
  keep_dead: {
    since: 5,
    type: 'count',
    default: FINISHED_JOBS_MAX,
    min: 0,
    max: FINISHED_JOBS_MAX,
    help: 'the number of most recent dead letters that are kept; 1000000 keeps all',
    example: '5000',
  },
  keep_dead_ms: {
    since: 5,
    type: 'duration',
    default: 0,
    min: 0,
    max: Number.MAX_SAFE_INTEGER,
    cliName: 'keep-dead-for',
    off: { value: 0, meaning: 'no limit' },
    help: 'how long dead letters are kept',
    example: '14d',
  },
  lifecycle_events: {
    since: 5,
    type: 'flag',
    default: false,
    help: 'whether the queue also records lifecycle events, such as added and taken; needs keep',
    example: 'true',
  },
  partition_concurrency: {
    since: 5,
    type: 'count',
    default: 0,
    min: 0,
    max: UNLIMITED_CONCURRENCY,
    off: { value: 0, meaning: 'no limit' },
    help: 'the maximum number of messages in flight from each partition',
    example: '5',
  },
  partition_rate: {
    since: 5,
    type: 'count',
    default: 0,
    min: 0,
    max: 100_000,
    off: { value: 0, meaning: 'no limit' },
    help: 'the maximum number of deliveries from each partition per partition rate period',
    example: '100',
  },
  partition_rate_period_ms: {
    since: 5,
    type: 'duration',
    ...RATE_PERIOD_MS,
    help: "the period of each partition's rate limit",
    example: '1m',
  },
  quarantine: {
    since: 5,
    type: 'flag',
    default: true,
    help: 'whether the jobs of a dead worker are retried one at a time on idle workers; if not, each counts a failure',
    example: 'false',
  },
  max_messages: {
    since: 6,
    type: 'count',
    default: 1_000_000,
    min: 1,
    max: FULL_QUEUES_MAX * 1_000_000,
    help: 'the maximum number of unfinished jobs; twice as many including dead letters',
    example: '2000000',
  },
  max_bytes: {
    since: 6,
    type: 'size',
    default: 2 ** 30,
    min: 1,
    max: FULL_QUEUES_MAX * 2 ** 30,
    help: 'the maximum total size of the bodies of unfinished jobs; twice as much including dead letters',
    example: '2GiB',
  },
  reposition: {
    since: 6,
    type: 'flag',
    default: false,
    help: 'whether a job goes to the back when its delay ends, and to the front if it fails without one',
    example: 'true',
  },
} as const satisfies Record<string, QueueSettingDeclaration>;

export type QueueSettingName = keyof typeof QUEUE_SETTINGS;
type SettingValueOf<S> = S extends { choices: readonly (infer C)[] }
  ? C
  : S extends { type: 'flag' }
    ? boolean
    : number;
export type QueueSettingValues = { readonly [N in QueueSettingName]: SettingValueOf<(typeof QUEUE_SETTINGS)[N]> };
export type QueueSettingsChange = Partial<QueueSettingValues>;

export const SETTING_ENTRIES = Object.entries(QUEUE_SETTINGS) as readonly (readonly [
  QueueSettingName,
  QueueSettingDeclaration,
])[];

export function mapSettings<T>(
  map: (setting: QueueSettingDeclaration, name: QueueSettingName) => T,
): Record<QueueSettingName, T> {
  const entries = SETTING_ENTRIES.map(([name, setting]) => [name, map(setting, name)]);
  return Object.fromEntries(entries);
}

export const QUEUE_DEFAULTS = mapSettings((setting) => setting.default) as QueueSettingValues;

/** True if `value`, as a shard stores it, disables the setting. */
export function isSettingDisabled({ off }: QueueSettingDeclaration, value: QueueSettingValue): boolean {
  return off !== undefined && (off.value === 0 ? value === 0 : Number(value) >= off.value);
}

/** The name of a setting in the CLI, such as `dedup-window` for `dedup_window_ms`. */
export function cliNameOf(name: string): string {
  const [, setting] = SETTING_ENTRIES.find(([settingName]) => settingName === name) ?? [];
  return setting?.cliName ?? name.replace(/_ms$/, '').replaceAll('_', '-');
}

export function formatSetting({ type }: QueueSettingDeclaration, value: QueueSettingValue): string {
  if (type === 'size') {
    const exponent = SIZE_UNITS.findLastIndex((_, i) => Number(value) % 1024 ** i === 0);
    return `${Number(value) / 1024 ** exponent}${SIZE_UNITS[exponent]}`;
  }
  if (type === 'percent') return `${value}%`;
  return type === 'duration' ? formatExactMs(Number(value)) : String(value);
}

/** The maximum length of a list of settings. It is fixed, so that all releases accept the same lists. */
const SETTINGS_PER_LIST_MAX = 64;

/** `[[name, value]...]` in a response or a stored row, where a later release can add names. */
export const NAMED_SETTINGS = list(tuple(text(64), either(either(u53, flag), text(64))), SETTINGS_PER_LIST_MAX);

/** `[[name, value]...]` in a request: only declared settings, each with its type and bounds. */
export const SETTING_CHANGES = list(
  anyOf(SETTING_ENTRIES.map(([name]) => tuple(oneOf(name), settingField(name) as Field<QueueSettingValue>))),
  SETTINGS_PER_LIST_MAX,
);

/** The type and bounds of a setting's value in a request. */
export function settingField<N extends QueueSettingName>(name: N): Field<QueueSettingValues[N]>;
export function settingField(name: QueueSettingName): Field<QueueSettingValue> {
  const setting: QueueSettingDeclaration = QUEUE_SETTINGS[name];
  if (setting.type === 'choice') return oneOf(...setting.choices);
  return setting.type === 'flag' ? flag : ranged(name, u53, setting.min, setting.max);
}

function anyOf<T>(items: readonly Field<T>[]): Field<T> {
  return { ...named('[name, value]', items.reduce(either)), shape: { kind: 'either', items } };
}

/** The settings that `queue.set`, `queue.list`, `queue.find` and stored rows identify by position. Never add one. */
export const POSITIONAL_SETTING_NAMES = [
  'concurrency',
  'max_deliver',
  'visibility_ms',
  'dedup_window_ms',
  'paused',
] as const;
export const POSITIONAL_SETTINGS = tuple(u32, u32, u32, u32, flag);
type PositionalSettings = readonly [number | null, number | null, number | null, number | null, boolean | null];

/** Lists settings in the order of `POSITIONAL_SETTING_NAMES`, with null for an absent setting. */
export function toPositional(
  settings: Pick<QueueSettingValues, (typeof POSITIONAL_SETTING_NAMES)[number]>,
): readonly [number, number, number, number, boolean];
export function toPositional(settings: QueueSettingsChange): PositionalSettings;
export function toPositional(settings: QueueSettingsChange): PositionalSettings {
  return POSITIONAL_SETTING_NAMES.map((name) => settings[name] ?? null) as unknown as PositionalSettings;
}

/** Converts positional settings to an object, omitting those that are null. */
export function fromPositional(values: PositionalSettings): QueueSettingsChange {
  return Object.fromEntries(
    POSITIONAL_SETTING_NAMES.flatMap((name, i) => (values[i] === null ? [] : [[name, values[i]]])),
  );
}

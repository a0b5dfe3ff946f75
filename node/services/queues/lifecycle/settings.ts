/**
 * Stores the settings of a shard's queues, and changes them atomically. A queue with default settings has no row. The
 * rate limiter and the job events each store their own setting, because the released row formats keep it there.
 */
import { either, flag, tuple, u32 } from '../../../../protocol/encoding/fields.js';
import {
  NAMED_SETTINGS,
  POSITIONAL_SETTING_NAMES,
  POSITIONAL_SETTINGS,
  QUEUE_DEFAULTS,
  type QueueSettingName,
  type QueueSettingsChange,
  type QueueSettingValue,
  type QueueSettingValues,
  SETTING_ENTRIES,
  toPositional,
} from '../../../../protocol/schema/services/queues/queue-settings.js';
import type { ResultValue } from '../../../engine/encoded.js';
import { type Instant, type Rejection, rejection } from '../../../engine/service.js';
import type { RowCodec } from '../../../engine/tables/stored-table.js';
import type { Table } from '../../../engine/tables/table.js';
import { compareStrings, stringKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { MessageVolume } from '../../messages/counts.js';
import { type QueueLimits, shardCapacityOf } from '../core/limits.js';
import type { JobEvents } from '../events/events.js';
import type { LifecycleEvents } from '../events/lifecycle-events.js';
import type { Partitions } from '../partitions/partitions.js';
import type { JobRetention } from '../retention/job-retention.js';
import type { GroupThrottles } from '../throttling/group-throttles.js';
import type { QueueThrottles } from '../throttling/queue-throttles.js';
import type { RateLimiter } from '../throttling/rate-limiter.js';

type RowSettings = Omit<QueueSettingValues, 'keep_ms' | 'rate'>;

/** The positional settings, followed by any other settings that differ from their defaults, in name order. */
const SETTINGS_FIELDS = either(POSITIONAL_SETTINGS, tuple(u32, u32, u32, u32, flag, NAMED_SETTINGS));
const SETTINGS_ROW: RowCodec<unknown, RowSettings> = {
  since: 3,
  pack(settings) {
    const named = nonDefaultEntries(settings)
      .filter(([name]) => !POSITIONAL_SETTING_NAMES.some((positional) => positional === name))
      .sort(([a], [b]) => compareStrings(a, b));
    return named.length === 0 ? toPositional(settings) : [...toPositional(settings), named];
  },
  unpack(packed) {
    const [concurrency, max_deliver, visibility_ms, dedup_window_ms, paused, named = []] =
      SETTINGS_FIELDS.check(packed);
    const positional = { concurrency, max_deliver, visibility_ms, dedup_window_ms, paused };
    return { ...QUEUE_DEFAULTS, ...positional, ...Object.fromEntries(named) };
  },
};

interface SettingsDependents {
  readonly events: JobEvents;
  readonly rates: RateLimiter;
  readonly queueThrottles: QueueThrottles;
  readonly groupThrottles: GroupThrottles;
  readonly retention: JobRetention;
  readonly lifecycleEvents: LifecycleEvents;
  readonly partitions: Partitions;
  onDedupWindowChanged(queue: string): void;
}

export class QueueSettingsStore {
  readonly #table: Table<string, RowSettings>;
  readonly #limits: QueueLimits;
  readonly #dependents: SettingsDependents;

  constructor(tables: Tables, limits: QueueLimits, dependents: SettingsDependents) {
    this.#table = tables.open('queues.settings', stringKey, SETTINGS_ROW);
    this.#limits = limits;
    this.#dependents = dependents;
  }

  get size(): number {
    return this.#table.size;
  }

  observe(listener: (queue: string) => void): void {
    this.#table.observe(listener);
  }

  /** Returns the queue's settings, except for `keep_ms` and `rate`, without allocating memory. */
  get(queue: string): RowSettings {
    return this.#table.size === 0 ? QUEUE_DEFAULTS : (this.#table.get(queue) ?? QUEUE_DEFAULTS);
  }

  /** The limit on the queue's jobs, excluding dead letters. */
  capacityOf(queue: string): MessageVolume {
    const { max_messages, max_bytes } = this.get(queue);
    return {
      messages: max_messages === QUEUE_DEFAULTS.max_messages ? this.#limits.messages_max : max_messages,
      bytes: max_bytes === QUEUE_DEFAULTS.max_bytes ? this.#limits.bytes_max : max_bytes,
    };
  }

  /** Returns [name, value] pairs of only the settings that all replicas know, because responses are replicated. */
  list(queue: string, { rulesVersion }: Instant): ResultValue<'queue.settings'> {
    const values = this.#valuesOf(queue);
    return SETTING_ENTRIES.filter(([, { since }]) => since <= rulesVersion).map(([name]) => [name, values[name]]);
  }

  /** Returns the settings that differ from their defaults. */
  customOf(queue: string): [QueueSettingName, QueueSettingValue][] {
    return nonDefaultEntries(this.#valuesOf(queue));
  }

  #valuesOf(queue: string): QueueSettingValues {
    const { events, rates } = this.#dependents;
    return { ...this.get(queue), keep_ms: events.retentionOf(queue), rate: rates.rateOf(queue) };
  }

  *configuredQueues(): IterableIterator<string> {
    for (const [queue] of this.#table.scan()) yield queue;
  }

  /** Applies all of `change`, or returns an error response and changes nothing. */
  update(queue: string, change: QueueSettingsChange, at: Instant): Rejection | undefined {
    const { events, rates } = this.#dependents;
    const { keep_ms, rate, ...rowChanges } = change;
    const previous = this.get(queue);
    const row = { ...previous, ...rowChanges };
    const isCustom = nonDefaultEntries(row).length > 0;
    const invalid = checkBounds(change) ?? this.#checkShardCapacity(change);
    if (invalid !== undefined) return invalid;
    if (change.lifecycle_events && (keep_ms ?? events.retentionOf(queue)) === 0)
      return rejection('INVALID', 'lifecycle events need a retention period for events: set keep_ms as well');
    if (isCustom && previous === QUEUE_DEFAULTS && this.#table.size >= this.#limits.queues_max)
      return this.#limitError('have custom settings');
    if (keep_ms && !events.canRetain(queue, at))
      return this.#limitError('retain job events; set keep_ms to 0 on another queue');
    if (rate && rates.rateOf(queue) === 0 && rates.size >= this.#limits.queues_max)
      return this.#limitError('have a rate limit');

    if (!isCustom) this.#table.delete(queue);
    else if (Object.keys(rowChanges).length > 0) this.#table.put(queue, row);
    if (change.dedup_window_ms !== undefined) this.#dependents.onDedupWindowChanged(queue);
    if (keep_ms !== undefined) events.setRetention(queue, keep_ms, at);
    if (rate !== undefined) rates.set(queue, rate, at.time, at.rulesVersion);
    this.#dependents.queueThrottles.onSettingsChanged(queue, change, at.date);
    this.#dependents.groupThrottles.onSettingsChanged(queue, change, at);
    this.#dependents.retention.onSettingsChanged(queue, change);
    // BullMQ also reports a pause of a paused queue.
    if (row.paused !== previous.paused || (row.reposition && change.paused !== undefined))
      this.#dependents.lifecycleEvents.record(queue, 0, row.paused ? 'paused' : 'resumed', at);
    this.#dependents.partitions.onSettingsChanged(queue, previous);
    return undefined;
  }

  #checkShardCapacity(change: QueueSettingsChange): Rejection | undefined {
    for (const unit of ['messages', 'bytes'] as const) {
      const name = `max_${unit}` as const;
      const value = change[name] ?? 0;
      const limit = shardCapacityOf(this.#limits)[unit];
      if (value > limit && value !== QUEUE_DEFAULTS[name])
        return rejection('INVALID', `${name} must be at most ${limit}, which is the limit of a shard, got ${value}`);
    }
    return undefined;
  }

  #limitError(feature: string): Rejection {
    return rejection(
      'QUEUE_LIMIT',
      `limit reached: at most ${this.#limits.queues_max} queues per shard can ${feature}`,
    );
  }
}

function nonDefaultEntries(settings: RowSettings): [QueueSettingName, QueueSettingValue][] {
  const entries = Object.entries(settings) as [QueueSettingName, QueueSettingValue][];
  return entries.filter(([name, value]) => value !== QUEUE_DEFAULTS[name]);
}

/** Checks the ranges of settings again, because a log entry can come from a release that did not validate them. */
function checkBounds(change: QueueSettingsChange): Rejection | undefined {
  for (const [name, setting] of SETTING_ENTRIES) {
    const value = change[name];
    if ('min' in setting && typeof value === 'number' && (value < setting.min || value > setting.max))
      return rejection('INVALID', `${name} must be ${setting.min} to ${setting.max}, got ${value}`);
  }
  return undefined;
}

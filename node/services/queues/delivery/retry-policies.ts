/** Stores the retry options of jobs, and combines them with the settings of their queues. */
import { orNull, tuple } from '../../../../protocol/encoding/fields.js';
import type { QueueSettingValues } from '../../../../protocol/schema/services/queues/queue-settings.js';
import {
  RETRY_OPTIONS,
  RETRY_POLICY_NAMES,
  type RetryPolicyValues,
} from '../../../../protocol/schema/services/queues/retry-policy.js';
import type { AddOptions, JobFeature, JobProperty, NewJob } from '../core/job-feature.js';
import { type JobRowCodec, type JobTable, type JobTables, jobRowBytes } from '../core/job-table.js';

interface SettingsReader {
  get(queue: string): Omit<QueueSettingValues, 'keep_ms' | 'rate'>;
}

type RetryOptions = Partial<RetryPolicyValues>;

const OPTION_NAMES: ReadonlySet<string> = new Set(RETRY_POLICY_NAMES);
const ROW_BYTES = 24;
/** A row has one value per name in `RETRY_POLICY_NAMES`, or null where the queue's setting applies. */
const ROW_FIELDS = tuple(...RETRY_POLICY_NAMES.map((name) => orNull<unknown>(RETRY_OPTIONS[name])));
const OPTIONS_ROW: JobRowCodec<RetryOptions> = {
  pack: (options) => RETRY_POLICY_NAMES.map((name) => options[name] ?? null),
  unpack: (packed) => toOptions(ROW_FIELDS.check(packed)),
  sizeOf: () => ROW_BYTES,
};

export class RetryPolicies implements JobFeature {
  readonly #options: JobTable<RetryOptions>;
  readonly #settings: SettingsReader;

  constructor(tables: JobTables, settings: SettingsReader) {
    this.#options = tables.open('queues.retry_options', OPTIONS_ROW, { since: 5 });
    this.#settings = settings;
  }

  policyOf(queue: string, id: number): RetryPolicyValues {
    const settings = this.#settings.get(queue);
    const options = this.#options.get(queue, id);
    return options === undefined ? settings : { ...settings, ...options };
  }

  rowBytesOf(job: NewJob): number {
    return hasRetryOptions(job.options) ? jobRowBytes(job.queue, ROW_BYTES) : 0;
  }

  onAdded(queue: string, id: number, options: AddOptions): void {
    if (hasRetryOptions(options))
      this.#options.put(queue, id, toOptions(RETRY_POLICY_NAMES.map((name) => options[name] ?? null)), true);
  }

  /** Lists only the job's own options, under the names that its producer used. */
  describe(queue: string, id: number): JobProperty[] {
    return Object.entries(this.#options.get(queue, id) ?? {});
  }
}

/** Runs for every new job, so it visits only the options that the job has. */
function hasRetryOptions(options: AddOptions): boolean {
  for (const name in options) if (OPTION_NAMES.has(name)) return true;
  return false;
}

function toOptions(values: readonly unknown[]): RetryOptions {
  return Object.fromEntries(RETRY_POLICY_NAMES.flatMap((name, i) => (values[i] === null ? [] : [[name, values[i]]])));
}

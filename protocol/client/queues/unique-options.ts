/** The options of unique jobs, and their wire format. */
import { DUPLICATE_POLICIES, type JobOptionEntry } from '../../schema/services/job-options.js';
import { checkName, describeValue, throwInvalid } from '../session/arguments.js';
import type { JobOptions } from './types.js';

/** The cluster checks how these options combine with others. @throws ConcordError INVALID */
export function encodeUniqueOptions(options: JobOptions): JobOptionEntry[] {
  const { unique } = options;
  const policy = options.onDuplicate ?? 'ignore';
  if (!DUPLICATE_POLICIES.includes(policy))
    throwInvalid(`\`onDuplicate\` must be 'ignore', 'replace' or 'debounce', got ${describeValue(policy)}`);
  // In `produceMany()`, a `unique` function can return undefined for some of the jobs.
  if (policy !== 'ignore' && !('unique' in options))
    throwInvalid('`onDuplicate` needs `unique`, the key that identifies duplicates');
  if (unique === undefined || unique === null) return [];
  const key: JobOptionEntry = ['unique', checkName('`unique`', unique)];
  return policy === 'ignore' ? [key] : [key, ['on_duplicate', policy]];
}

/** Describes `getOrSet()` loads and lost `memory` writes, for commands, panels and `doctor`. Pure. */
import type { LossSummary } from '../../protocol/schema/cache-losses.js';
import type { KeyLoad } from '../../protocol/schema/node-state.js';
import { formatAge, pluralize, truncate } from './format.js';

const LOST_KEY_LENGTH_MAX = 40;

/** A load as commands return it. `age_ms` is null if it is unknown. */
export interface LoadField extends Pick<KeyLoad, 'client' | 'session'> {
  readonly age_ms: number | null;
  readonly waiters: number;
}

export function toLoadField({ client, session, since_ms, waiting }: Omit<KeyLoad, 'key'>): LoadField {
  return { client, session, age_ms: since_ms, waiters: waiting };
}

/** Returns a text such as `web-1 for 3s, 2 waiting`. */
export function describeLoader({ client, session, age_ms, waiters }: LoadField): string {
  return `${client || `session ${session}`}${age_ms === null ? '' : ` for ${formatAge(age_ms)}`}, ${waiters} waiting`;
}

export function describeLoad(key: string, load: LoadField): string {
  return `key ${key} is being loaded by ${describeLoader(load)}`;
}

/** A shard cannot know which of the keys had an unflushed write. */
export function describeLoss({ count, keys }: LossSummary): string {
  const names = keys.map((key) => truncate(key, LOST_KEY_LENGTH_MAX)).join(', ');
  const more = count > keys.length ? ` and ${count - keys.length} more` : '';
  return `${pluralize(count, 'key')} may have lost writes${keys.length === 0 ? '' : ` (${names}${more})`}`;
}

/** Describes `getOrSet()` loads and lost `memory` writes, for commands, panels and `doctor`. Pure. */
import type { LossSummary } from '../../protocol/schema/cache-losses.js';
import type { KeyLoad } from '../../protocol/schema/node-state.js';
import { formatAge, pluralize, truncate } from './format.js';

const LOST_KEY_LENGTH_MAX = 40;

/** A load as commands return it. `age` is in ms, or null if it is unknown. */
export interface LoadField extends Pick<KeyLoad, 'client' | 'session' | 'waiting'> {
  readonly age: number | null;
}

export function toLoadField({ client, session, since_ms, waiting }: Omit<KeyLoad, 'key'>): LoadField {
  return { client, session, age: since_ms, waiting };
}

/** Returns a text such as `web-1 for 3s, 2 waiting`. */
export function describeLoader({ client, session, age, waiting }: LoadField): string {
  return `${client || `session ${session}`}${age === null ? '' : ` for ${formatAge(age)}`}, ${waiting} waiting`;
}

export function describeLoad(key: string, load: LoadField): string {
  return `key ${key} is being loaded by ${describeLoader(load)}`;
}

/** A shard cannot know which of the keys had an unflushed write. */
export function describeLoss({ count, keys }: LossSummary): string {
  const names = keys.map((key) => truncate(key, LOST_KEY_LENGTH_MAX)).join(', ');
  const more = count > keys.length ? ` and ${count - keys.length} more` : '';
  return `${pluralize(count, 'key')} may have lost writes (${names}${more})`;
}

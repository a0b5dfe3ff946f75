/** All services. Whoever adds one writes its declaration and names it here: the catalogues and the tables of the pages follow. */
import { BACKUPS } from './backups.js';
import { CACHE } from './cache.js';
import { CLUSTER } from './cluster.js';
import { FILES } from './files.js';
import { LANES } from './lanes.js';
import { LOCKS } from './locks.js';
import { QUEUES } from './queues.js';
import { SEMAPHORES } from './semaphores.js';
import { SESSIONS } from './sessions.js';
import { USERS } from './users.js';

export const SERVICES = [SESSIONS, LANES, QUEUES, LOCKS, SEMAPHORES, CLUSTER, CACHE, FILES, USERS, BACKUPS] as const;

type Service = (typeof SERVICES)[number];
/** Of a choice of types, one that is all of them. */
type All<T> = (T extends unknown ? (one: T) => void : never) extends (all: infer A) => void ? A : never;

/** What all services declare of a kind, by name. */
export function declared<K extends 'operations' | 'metrics' | 'limits'>(kind: K): All<Service[K]> {
  return Object.assign({}, ...SERVICES.map((service) => service[kind]));
}

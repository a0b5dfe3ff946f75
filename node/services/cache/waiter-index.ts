/** Finds the requests that a session or a command has in the wait queues of a shard's keys. Not stored. */
import { getOrInsert } from '../../../protocol/util/maps.js';
import type { CommandId } from '../../engine/service.js';
import { compareStrings } from '../../engine/tables/table-keys.js';
import type { WaitingRequest } from './rows.js';

export type KeyRequest = readonly [key: string, request: WaitingRequest];

export class WaiterIndex {
  /** Session -> sequence number -> key -> request. The order of insertion differs between replicas. */
  readonly #requests = new Map<number, Map<number, Map<string, WaitingRequest>>>();

  add(key: string, request: WaitingRequest): void {
    const commands = getOrInsert(this.#requests, request.session, () => new Map());
    getOrInsert(commands, request.lane, () => new Map()).set(key, request);
  }

  delete(key: string, { session, lane }: CommandId): void {
    const commands = this.#requests.get(session);
    const requests = commands?.get(lane);
    requests?.delete(key);
    if (requests?.size === 0) commands?.delete(lane);
    if (commands?.size === 0) this.#requests.delete(session);
  }

  has(key: string, { session, lane }: CommandId): boolean {
    return this.#requests.get(session)?.get(lane)?.has(key) ?? false;
  }

  /** Returns a command's requests, sorted by key. */
  ofCommand({ session, lane }: CommandId): KeyRequest[] {
    return sortByKey([...(this.#requests.get(session)?.get(lane) ?? [])]);
  }

  /** Returns a session's requests, sorted by key. The requests for one key are in no particular order. */
  ofSession(session: number): KeyRequest[] {
    return sortByKey([...(this.#requests.get(session)?.values() ?? [])].flatMap((requests) => [...requests]));
  }

  /** Returns the keys that have waiting requests, in no particular order. */
  keys(): Set<string> {
    const keys = new Set<string>();
    for (const commands of this.#requests.values())
      for (const requests of commands.values()) for (const key of requests.keys()) keys.add(key);
    return keys;
  }
}

function sortByKey(requests: KeyRequest[]): KeyRequest[] {
  return requests.sort(([a], [b]) => compareStrings(a, b));
}

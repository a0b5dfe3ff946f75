/** Sends cache line recalls to caches, each on the connection on which that cache last sent `line.watch`. */
import { LIMITS } from '../../../protocol/limits.js';
import type { CacheNotice, CacheNotices } from '../../engine/service.js';
import type { Requester } from '../../network/client.js';
import { SessionConnections } from './session-connections.js';

export class CacheNotifier extends SessionConnections {
  readonly #group: string;

  constructor(group: string) {
    super();
    this.#group = group;
  }

  /** Handles `line.watch`: registers the cache's connection, and pushes the notices that exceed the response. */
  watch(session: number, client: Requester, { recalls, orphans }: CacheNotices): void {
    this.add(session, client);
    this.#push(session, recalls.slice(LIMITS.recalls_max), orphans.slice(LIMITS.recalls_max));
  }

  /** Sends the notices that a log entry has produced, in one message per cache unless they exceed the limit. */
  notify(notices: readonly CacheNotice[]): void {
    if (notices.length === 0) return;
    const bySession = new Map<
      number,
      { recalls: CacheNotices['recalls'][number][]; orphans: CacheNotices['orphans'][number][] }
    >();
    for (const notice of notices) {
      const { session } = notice;
      const pending = bySession.get(session) ?? { recalls: [], orphans: [] };
      bySession.set(session, pending);
      if ('recall' in notice) pending.recalls.push(notice.recall);
      else pending.orphans.push(notice.orphan);
    }
    for (const [session, { recalls, orphans }] of bySession) this.#push(session, recalls, orphans);
  }

  #push(session: number, recalls: CacheNotices['recalls'], orphans: CacheNotices['orphans']): void {
    const client = this.get(session);
    if (client === undefined) return;
    for (let offset = 0; offset < Math.max(recalls.length, orphans.length); offset += LIMITS.recalls_max) {
      const page = <T>(all: readonly T[]): T[] => all.slice(offset, offset + LIMITS.recalls_max);
      client.push({
        kind: 'recalls',
        group: this.#group,
        session,
        recalls: page(recalls).map(([key, grant, to]) => [key, grant, to]),
        orphans: page(orphans).map(([owner, key]) => [owner, key]),
      });
    }
  }
}

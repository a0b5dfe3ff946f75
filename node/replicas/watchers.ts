/** Tells caches which lines they have to give back. Each cache is told on the connection on which it last sent `line.watch`. */
import { LIMITS } from '../../protocol/limits.js';
import type { Client } from '../network/client.js';
import type { Notice, Notices } from '../services/machine.js';
import { Attached } from './attached.js';

export class Watchers extends Attached {
  readonly #group: string;

  constructor(group: string) {
    super();
    this.#group = group;
  }

  /** A cache has sent `line.watch`. The answer has the first part of its notices; the others follow at once. */
  watch(session: number, client: Client, { recalls, orphans }: Notices): void {
    this.add(session, client);
    this.#push(session, recalls.slice(LIMITS.recalls_max), orphans.slice(LIMITS.recalls_max));
  }

  /** Tells caches what an entry has changed: one message for each cache, unless there is too much for one. */
  tell(notices: readonly Notice[]): void {
    if (notices.length === 0) return;
    const bySession = new Map<
      number,
      { recalls: Notices['recalls'][number][]; orphans: Notices['orphans'][number][] }
    >();
    for (const notice of notices) {
      const { session } = notice;
      const told = bySession.get(session) ?? { recalls: [], orphans: [] };
      bySession.set(session, told);
      if ('recall' in notice) told.recalls.push(notice.recall);
      else told.orphans.push(notice.orphan);
    }
    for (const [session, { recalls, orphans }] of bySession) this.#push(session, recalls, orphans);
  }

  #push(session: number, recalls: Notices['recalls'], orphans: Notices['orphans']): void {
    const client = this.of(session);
    if (client === undefined) return;
    for (let at = 0; at < Math.max(recalls.length, orphans.length); at += LIMITS.recalls_max) {
      const part = <T>(all: readonly T[]): T[] => all.slice(at, at + LIMITS.recalls_max);
      client.push({
        kind: 'recalls',
        group: this.#group,
        session,
        recalls: part(recalls).map(([key, grant, to]) => [key, grant, to]),
        orphans: part(orphans).map(([owner, key]) => [owner, key]),
      });
    }
  }
}

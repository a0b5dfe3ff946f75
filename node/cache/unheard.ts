/**
 * Caches that this node no longer hears, and whose records it keeps. They may be dead, and this node may be the next: so it writes their records to the log at
 * once. Their lines stay closed until their sessions have ended, because they may also be alive.
 */
import { CallbackTimer, UNSET_SLOT } from '../../protocol/alarms.js';
import type { CacheHost } from '../../protocol/client/cache/host.js';
import type { Backups } from './backups.js';

/** A member counts as silent when no message has come from it for this time, ms: leaders send something four times a second. */
const SILENCE_MS = 500;
/** How often to check while any records are kept, ms. */
const LOOK_MS = 250;

/** The other nodes, and whether they are heard. */
export interface Audible {
  /** The node whose cache has that session; undefined when the session has ended, or belongs to no node's cache. */
  nodeOf(session: number): string | undefined;
  isUp(node: string): boolean;
  /** Number of messages that have come from that node. */
  heard(node: string): number;
}

export class Unheard {
  readonly #host: Pick<CacheHost<unknown>, 'alarms' | 'save'>;
  readonly #peers: Audible;
  readonly #backups: Backups;
  /** By node: the number of messages when it was last seen to have risen, and the time of that. */
  readonly #heard = new Map<string, { readonly messages: number; readonly at_ms: number }>();
  /** Sessions of silent caches whose records have been written, or are being written. */
  readonly #owners = new Set<number>();
  readonly #saving = new Set<number>();
  readonly #again = new CallbackTimer(() => this.look());

  constructor(host: Pick<CacheHost<unknown>, 'alarms' | 'save'>, peers: Audible, backups: Backups) {
    this.#host = host;
    this.#peers = peers;
    this.#backups = backups;
  }

  /** True while records are being written to the log. */
  get isSaving(): boolean {
    return this.#saving.size > 0;
  }

  /** Called when a record is kept: begins to check. */
  watch(): void {
    if (this.#again.slot === UNSET_SLOT) this.#host.alarms.set(this.#again, LOOK_MS);
  }

  /** Called when members may have come or gone, and regularly. */
  look(): void {
    const { owners } = this.#backups;
    for (const owner of this.#owners) if (!owners.includes(owner)) this.#owners.delete(owner);
    for (const owner of owners) {
      const node = this.#peers.nodeOf(owner);
      if (node === undefined) continue;
      if (this.hears(node)) this.#owners.delete(owner);
      else if (!this.#owners.has(owner)) this.#save(owner);
    }
    if (owners.length > 0) this.#host.alarms.set(this.#again, LOOK_MS);
  }

  hears(node: string): boolean {
    const messages = this.#peers.heard(node);
    const now_ms = this.#host.alarms.now();
    const last = this.#heard.get(node);
    if (last?.messages !== messages) this.#heard.set(node, { messages, at_ms: now_ms });
    const isSilent = last?.messages === messages && now_ms - last.at_ms >= SILENCE_MS;
    return this.#peers.isUp(node) && !isSilent;
  }

  #save(owner: number): void {
    this.#owners.add(owner);
    this.#saving.add(owner);
    const written = (key: string, version: number) => this.#backups.forget(owner, key, version);
    this.#host.save(owner, this.#backups.of(owner), written, () => this.#saving.delete(owner));
  }
}

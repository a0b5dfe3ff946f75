/** Checks the committed log of a group entry by entry: no command may be executed with a token that is older than one seen before it. */
import { decodeEntry } from '../../node/services/entry.js';
import type { ApplyResult } from '../../node/services/group-machine.js';
import { parseFence } from '../../protocol/fence.js';
import { BrokenPromise } from './promise.js';

/** With these codes, the command was refused before its token was checked. */
const NOT_RUN: ReadonlySet<string> = new Set([
  'INVALID',
  'LANE_GAP',
  'LANE_FORGOTTEN',
  'WINDOW_FULL',
  'RETRY',
  'SESSION_EXPIRED',
  'VOID',
]);

export class FenceWatch {
  /** Lock -> the greatest token that counts as seen. */
  readonly #seen = new Map<string, number>();
  /** Commands that were executed: a repeat is answered from the record. */
  readonly #done = new Set<string>();

  /** An entry has been applied. @throws BrokenPromise */
  applied(entry: Buffer, { session, lane, outcome }: ApplyResult): void {
    const decoded = decodeEntry(entry);
    if (decoded === undefined || !('envelope' in decoded) || outcome === undefined) return;
    const fence = parseFence(decoded.envelope.fence);
    const key = `${session}/${lane}`;
    if (fence === undefined || this.#done.has(key)) return;
    const code = outcome.form === 'refusal' ? outcome.code : '';
    if (NOT_RUN.has(code)) return;
    this.#done.add(key);
    const { lock, token } = fence;
    const seen = this.#seen.get(lock) ?? 0;
    if (code === 'FENCED') return;
    if (token < seen)
      throw new BrokenPromise(`Fencing: a command with token ${token} of ${lock} executed after token ${seen}`);
    this.#seen.set(lock, token);
  }
}

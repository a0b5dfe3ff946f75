/** Checks the committed log of a group entry by entry: no command may be executed with a token that is older than one seen before it. */
import { decodeEntry } from '../../node/services/entry.js';
import type { ApplyResult } from '../../node/services/group-machine.js';
import { parseFence } from '../../protocol/fence.js';
import { InvariantViolation } from './promise.js';

/** With these codes, the command was refused before its token was checked. */
const NOT_EXECUTED_CODES: ReadonlySet<string> = new Set([
  'INVALID',
  'LANE_GAP',
  'LANE_FORGOTTEN',
  'WINDOW_FULL',
  'RETRY',
  'SESSION_EXPIRED',
  'VOID',
]);

export class FenceChecker {
  /** Lock -> the greatest token that counts as seen. */
  readonly #highestTokens = new Map<string, number>();
  /** Commands that were executed: a repeat is answered from the record. */
  readonly #executedCommands = new Set<string>();

  /** An entry has been applied. @throws BrokenPromise */
  onApplied(entry: Buffer, { session, lane, outcome }: ApplyResult): void {
    const decoded = decodeEntry(entry);
    if (decoded === undefined || !('envelope' in decoded) || outcome === undefined) return;
    const fence = parseFence(decoded.envelope.fence);
    const key = `${session}/${lane}`;
    if (fence === undefined || this.#executedCommands.has(key)) return;
    const code = outcome.form === 'refusal' ? outcome.code : '';
    if (NOT_EXECUTED_CODES.has(code)) return;
    this.#executedCommands.add(key);
    const { lock, token } = fence;
    const seen = this.#highestTokens.get(lock) ?? 0;
    if (code === 'FENCED') return;
    if (token < seen)
      throw new InvariantViolation(`Fencing: a command with token ${token} of ${lock} executed after token ${seen}`);
    this.#highestTokens.set(lock, token);
  }
}

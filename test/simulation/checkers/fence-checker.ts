/**
 * Checks a Raft group's committed log: no command may execute with a fencing token that is older than one already seen.
 */
import { decodeEntry } from '../../../node/engine/log-entries.js';
import type { ApplyResult } from '../../../node/state-machine/group-machine.js';
import { parseFence } from '../../../protocol/schema/fence.js';
import { InvariantViolation } from './invariant-violation.js';

/** Error codes with which a command is rejected before its fencing token is checked. */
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
  /** The highest fencing token seen so far, by lock name. */
  readonly #highestTokens = new Map<string, number>();
  /** Commands that have already executed. A retry returns the cached response, so its token is not checked again. */
  readonly #executedCommands = new Set<string>();

  /** Checks the fencing token of an entry that was just applied. @throws InvariantViolation */
  onApplied(entry: Buffer, { session, lane, outcome }: ApplyResult): void {
    const decoded = decodeEntry(entry);
    if (decoded === undefined || !('envelope' in decoded) || outcome === undefined) return;
    const fence = parseFence(decoded.envelope.fence);
    const key = `${session}/${lane}`;
    if (fence === undefined || this.#executedCommands.has(key)) return;
    const code = outcome.form === 'rejection' ? outcome.code : '';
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

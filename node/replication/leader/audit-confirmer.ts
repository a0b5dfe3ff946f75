/**
 * Makes a new leader write the audit lines that its predecessor may not have written. Every replica remembers the
 * audited commands that it applies, until an `audited` entry confirms that a leader has logged them.
 */

import type { Envelope } from '../../../protocol/wire/envelope.js';
import { encodeAuditedEntry } from '../../engine/log-entries.js';
import { RULES_V11 } from '../../engine/rules.js';
import type { Outcome } from '../../engine/service.js';
import { type Replica, toProposal } from '../replicas/replica.js';

/** Beyond this, a replica forgets the oldest command. Only the pages of a running purge stay unconfirmed for long. */
const UNCONFIRMED_COMMANDS_MAX = 10_000;
/** How often a leader with unconfirmed commands checks them, and repeats a confirmation that was not applied. */
const CHECK_INTERVAL_MS = 500;

export interface AuditWriter {
  /** Returns a function that logs the command without its client, or undefined if it is not audited. */
  prepareLine(command: Envelope, outcome: Outcome, index: number): (() => void) | undefined;
  /** Returns the lowest log index of the group's commands whose line waits for further pages, or Infinity. */
  firstUnwrittenIndex(group: string): number;
  /** Writes the group's lines that wait for further pages. */
  flush(group: string): void;
}

interface UnconfirmedCommand {
  readonly index: number;
  /** Undefined once this node has logged the command. */
  log: (() => void) | undefined;
}

export class AuditConfirmer {
  readonly #replica: Replica;
  readonly #writer: AuditWriter;
  /** In log order. */
  #unconfirmed: UnconfirmedCommand[] = [];
  #dueAt = 0;

  constructor(replica: Replica, writer: AuditWriter) {
    this.#replica = replica;
    this.#writer = writer;
  }

  /** If a client has waited for the entry on this node, the response to that client has logged the command. */
  onApplied(outcome: Outcome | undefined, hasClient: boolean): void {
    const { applied: index, machine } = this.#replica;
    const { lastEntry: entry, rules, deduplicatedIndexes } = machine;
    if (entry?.kind === 'audited')
      this.#unconfirmed = this.#unconfirmed.filter((command) => command.index > entry.index);
    // Under older rules, no leader confirms a command.
    if (entry === undefined || !('envelope' in entry) || outcome === undefined || rules.version < RULES_V11) return;
    const log = this.#writer.prepareLine(entry.envelope, outcome, index);
    if (log === undefined || deduplicatedIndexes.has(index)) return;
    if (this.#unconfirmed.push({ index, log: hasClient ? undefined : log }) > UNCONFIRMED_COMMANDS_MAX)
      this.#unconfirmed.shift();
    this.#dueAt = 0;
  }

  onIterationEnd(now: number): void {
    if (now < this.deadline()) return;
    this.#dueAt = now + CHECK_INTERVAL_MS;
    const { raft, applied, suspended } = this.#replica;
    // Until it has applied an entry of its own term, the leader may lack its predecessor's last confirmation.
    if (suspended || raft.log.termAt(applied) !== raft.term) return;
    const inherited = this.#unconfirmed.filter(({ log }) => log !== undefined);
    for (const command of inherited) {
      command.log?.();
      command.log = undefined;
    }
    if (inherited.length > 0) this.#writer.flush(raft.id);
    const unwritten = this.#writer.firstUnwrittenIndex(raft.id);
    const written = this.#unconfirmed.findLast(({ index }) => index < unwritten);
    if (written !== undefined) this.#replica.propose(toProposal(encodeAuditedEntry(written.index), RULES_V11), null);
  }

  deadline(): number {
    return this.#unconfirmed.length > 0 && this.#replica.raft.isLeader ? this.#dueAt : Number.POSITIVE_INFINITY;
  }
}

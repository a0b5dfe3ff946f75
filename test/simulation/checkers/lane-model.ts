/** Decides which commands of a committed log were executed, and which a lane rejected or deduplicated. */
import { decodeEntry } from '../../../node/engine/log-entries.js';
import { RULES_V4 } from '../../../node/engine/rules.js';
import { isUnsequenced } from '../../../node/engine/unsequenced.js';
import type { ApplyResult, GroupMachine } from '../../../node/state-machine/group-machine.js';
import type { Envelope } from '../../../protocol/wire/envelope.js';

/** A command that has reached its session's lane. Its confirmation watermark counts even if it was not executed. */
export interface LaneCommand extends Envelope {
  /** True if the command was executed in this entry and returned a result. False for a retry with a cached result. */
  readonly hasSucceeded: boolean;
}

export class LaneModel {
  readonly #machine: GroupMachine;
  readonly #lastSequenceBySession = new Map<number, number>();

  constructor(machine: GroupMachine) {
    this.#machine = machine;
  }

  /** Returns the commands of the entry that was just applied, in order. Must be called for each entry. */
  onApplied(entry: Buffer, { outcome, ended }: ApplyResult): LaneCommand[] {
    const decoded = decodeEntry(entry);
    const commands: LaneCommand[] = [];
    if (decoded?.kind === 'command')
      for (const envelope of decoded.preceding ?? [])
        if (isUnsequenced(envelope)) commands.push(...this.#admit(envelope, true));
    if (decoded !== undefined && 'envelope' in decoded)
      commands.push(...this.#admit(decoded.envelope, outcome?.form === 'result'));
    for (const session of ended) this.#lastSequenceBySession.delete(session);
    return commands;
  }

  #admit(envelope: Envelope, hasResult: boolean): LaneCommand[] {
    const machine = this.#machine;
    const { group, session, lane } = envelope;
    const last = this.#lastSequenceBySession.get(session) ?? 0;
    if (group !== machine.group) return [];
    if (lane === 0) {
      const isAccepted = last > 0 && machine.rules.version >= RULES_V4 && isUnsequenced(envelope);
      return isAccepted ? [{ ...envelope, hasSucceeded: hasResult }] : [];
    }
    // Unlike a service's rejection, a lane's rejection is not cached, and does not consume the sequence number.
    const isExecuted = lane === last + 1 && (hasResult || machine.cachedResponse(session, lane) !== undefined);
    if (isExecuted) this.#lastSequenceBySession.set(session, lane);
    return [{ ...envelope, hasSucceeded: isExecuted && hasResult }];
  }
}

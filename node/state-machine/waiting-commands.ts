/** Removes waiting commands from the wait queues of all services, for example if a fencing token supersedes them. */
import type { Fence } from '../../protocol/schema/fence.js';
import type { AccessRequirement } from '../../protocol/schema/primitives/permissions.js';
import type { ClaimSource } from '../engine/claims.js';
import { hasBudget, withinBudget } from '../engine/entry-budget.js';
import { FencedWaits } from '../engine/fenced-waits.js';
import { rejectStaleToken } from '../engine/fences.js';
import type { CommandId, Effects, GroupService, Position, Rejection } from '../engine/service.js';
import type { Tables } from '../engine/tables/tables.js';

/** The waits that are removed between two tests of the work budget. Each can be in the wait queues of 128 keys. */
export const WAITS_PER_STEP = 4;

export class WaitingCommands {
  readonly fenced: FencedWaits;
  readonly #services: readonly GroupService[];
  readonly #sources: readonly ClaimSource[];
  readonly #effects: Effects;

  constructor(tables: Tables, services: readonly (GroupService & ClaimSource)[], effects: Effects) {
    this.fenced = new FencedWaits(tables);
    this.#services = services;
    this.#sources = [...services.filter(({ waitClaims }) => waitClaims !== undefined), this.fenced];
    this.#effects = effects;
  }

  /** Returns the permissions that a command needs while it waits. */
  requirementsOf(command: CommandId): AccessRequirement[] {
    return this.#sources.flatMap((source) => source.waitClaims?.(command) ?? []);
  }

  /** Removes commands from their wait queues, without responding to them. */
  remove(commands: readonly CommandId[], at: Position): void {
    for (const service of this.#services) service.cancelWaits?.(commands, at, this.#effects);
  }

  reject<C extends CommandId>(commands: readonly C[], at: Position, rejectionOf: (command: C) => Rejection): void {
    if (commands.length > 0) this.remove(commands, at);
    for (const command of commands) this.#effects.settle(command.session, command.lane, rejectionOf(command));
  }

  /** Rejects the waiting commands that carry a lower token of the same lock, as far as the work budget allows. */
  supersede(fence: Fence, at: Position): void {
    const count_max = at.work === undefined ? Number.POSITIVE_INFINITY : WAITS_PER_STEP;
    for (let steps = 0; hasBudget(at, steps); steps++) {
      const superseded = this.fenced.findSuperseded(fence, count_max);
      const isLast = superseded.length < count_max;
      this.fenced.setSuperseding(fence, !isLast);
      this.reject(superseded, at, (wait) => rejectStaleToken(wait, fence.token));
      if (isLast) return;
    }
  }

  /** Continues to reject the commands that earlier log entries have superseded. */
  advance(at: Position): void {
    for (const fence of withinBudget(at, this.fenced.supersedingFences())) this.supersede(fence, at);
  }
}

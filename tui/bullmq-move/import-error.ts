/** An error of an import or export with its own next step, because the default hint of its code is about other commands. */
import { ConcordError } from '../../protocol/errors.js';
import type { ActiveQueues } from './queue-ends.js';

export class ImportError extends ConcordError {
  /** The flags of each command that can follow, instead of a repeat. Several are a choice. */
  readonly nextSteps: readonly (readonly string[])[];
  readonly #hint: string;

  constructor(
    code: ConcordError['code'],
    message: string,
    hint: string,
    options?: ConstructorParameters<typeof ConcordError>[2] & Partial<Pick<ImportError, 'nextSteps'>>,
  ) {
    super(code, message, options);
    this.#hint = hint;
    this.nextSteps = options?.nextSteps ?? [];
  }

  override get hint(): string {
    return this.#hint;
  }
}

/** The failure of a step, with the queues that are active after it. */
export class MoveError extends ImportError {
  readonly active: ActiveQueues;
  readonly canCancel: boolean;
  override readonly cause: ConcordError;

  constructor(
    cause: ConcordError,
    { active, canCancel, hasEffect }: Pick<MoveError, 'active' | 'canCancel'> & { hasEffect: boolean },
  ) {
    const { code, message, definite, details } = cause;
    const { hint = 'It is safe to repeat the command.', nextSteps = [] } = cause instanceof ImportError ? cause : {};
    super(code, message, hint, { definite: definite && !hasEffect, details: { ...details, active }, nextSteps });
    this.cause = cause;
    this.active = active;
    this.canCancel = canCancel;
  }
}

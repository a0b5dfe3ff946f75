/** The operations of a group. Each command and read is checked against the declaration of its operation, once, before its service sees it. */
import { decode } from '../../protocol/codec.js';
import { FieldError } from '../../protocol/fields.js';
import type { Operation, OperationKind } from '../../protocol/services/service.js';
import { validateArgument } from '../../protocol/validate.js';
import {
  type Command,
  type Effects,
  type Instant,
  type Outcome,
  type Refusal,
  refusal,
  type Serving,
} from './machine.js';

interface Served {
  readonly name: string;
  readonly operation: Operation<unknown, unknown>;
  readonly handle: (argument: unknown, asked: Asked, at: Instant, effects: Effects) => Outcome;
  readonly read: ((body: Buffer) => unknown) | undefined;
}

/** A request for an operation. */
type Asked = Pick<Command, 'operation' | 'name' | 'body'>;

const WRONG_FORM = {
  command: refusal('INVALID', 'this operation is a read, but was sent as a command'),
  read: refusal('INVALID', 'this operation is a command, but was sent as a read'),
};

export class Operations {
  readonly #served = new Map<number, Served>();

  constructor(services: readonly Serving[]) {
    for (const { declaration, handlers, readers = {} } of services)
      for (const [name, operation] of Object.entries(declaration.operations))
        this.#served.set(operation.number, {
          name,
          operation,
          handle: handlers[name] as Served['handle'],
          read: readers[name],
        });
  }

  /** The operation with that number; undefined when no service of this group has it. */
  find(number: number): Operation<unknown, unknown> | undefined {
    return this.#served.get(number)?.operation;
  }

  /** Answers a read that did not come through the log, so that the declared bounds apply to it. */
  read(asked: Asked, now: Instant, effects: Effects): Outcome {
    const invalid =
      this.find(asked.operation)?.form === 'read' ? validateArgument(asked.operation, asked.body) : undefined;
    return invalid === undefined ? this.run('read', asked, now, effects, true) : refusal(invalid.code, invalid.message);
  }

  /**
   * Checks a command or a read, and has it handled. `precisely`: an argument that is too long gets a code of its own. Earlier releases answer INVALID to it,
   * so commands do as well until all members are of this release.
   */
  run(form: OperationKind, asked: Asked, at: Instant, effects: Effects, precisely: boolean): Outcome {
    const served = this.#served.get(asked.operation);
    if (served === undefined) return refusal('UNKNOWN_COMMAND');
    const { name, operation, read, handle } = served;
    const { about, argument: field } = operation;
    if (about !== undefined && !about.isValid(asked.name)) return refusal('INVALID', about.rule);
    if (operation.form !== form) return WRONG_FORM[form];
    let argument: unknown;
    try {
      argument = read?.(asked.body) ?? field.check(decode(asked.body));
    } catch (error) {
      const isNamed = precisely && error instanceof FieldError && error.code !== undefined;
      return isNamed ? refusal(error.code, error.message) : malformed(name, operation);
    }
    return handle(argument, asked, at, effects);
  }
}

/** The refusal of an argument that does not fit the operation. */
export function malformed(name: string, { takes }: Pick<Operation<unknown, unknown>, 'takes'> = {}): Refusal {
  return refusal(
    'INVALID',
    takes ?? `invalid request: ${name} has other arguments than those sent; see protocol/docs/reference.md`,
  );
}

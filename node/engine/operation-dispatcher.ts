/** Validates each command and read once against its operation's declaration, then calls the service's handler. */
import { decodeShared } from '../../protocol/encoding/codec.js';
import { FieldError } from '../../protocol/encoding/fields.js';
import type { Operation, OperationKind } from '../../protocol/schema/services/service.js';
import {
  type Command,
  type Effects,
  type Instant,
  type OperationProvider,
  type Outcome,
  type Rejection,
  rejection,
} from './service.js';
import { validateArgument } from './validate.js';

/** Declarations have many shapes, which makes reading them slow. Each command reads this copy instead. */
interface RegisteredOperation {
  readonly name: string;
  readonly kind: OperationKind;
  readonly since: number | undefined;
  readonly isUnlogged: true | undefined;
  readonly nameRule: Operation<unknown, unknown>['nameRule'];
  readonly operation: Operation<unknown, unknown>;
  readonly handle: (argument: unknown, request: OperationRequest, at: Instant, effects: Effects) => Outcome;
  readonly toFields: (argument: unknown) => unknown;
  readonly readArgument: ((body: Buffer) => unknown) | undefined;
}

type OperationRequest = Pick<Command, 'operation' | 'name' | 'body'>;

const WRONG_KIND_REJECTIONS = {
  command: rejection('INVALID', 'this operation is a read, but was sent as a command'),
  read: rejection('INVALID', 'this operation is a command, but was sent as a read'),
};

export class OperationDispatcher {
  readonly #operationsByNumber = new Map<number, RegisteredOperation>();

  constructor(services: readonly OperationProvider[]) {
    for (const { declaration, handlers, readers = {} } of services)
      for (const [name, operation] of Object.entries(declaration.operations)) {
        if (handlers[name] === undefined) throw new Error(`operation ${name} has no handler: logs can contain it`);
        this.#operationsByNumber.set(operation.number, {
          name,
          kind: operation.kind,
          since: operation.since,
          isUnlogged: operation.isUnlogged,
          nameRule: operation.nameRule,
          operation,
          handle: handlers[name] as RegisteredOperation['handle'],
          toFields: operation.argument.toFields,
          readArgument: readers[name],
        });
      }
  }

  find(number: number): Pick<RegisteredOperation, 'kind' | 'since' | 'isUnlogged'> | undefined {
    return this.#operationsByNumber.get(number);
  }

  /** Serves a read that did not go through the log, and so must still be checked against the declared bounds. */
  read(request: OperationRequest, now: Instant, effects: Effects): Outcome {
    const invalid =
      this.find(request.operation)?.kind === 'read' ? validateArgument(request.operation, request.body) : undefined;
    return invalid === undefined
      ? this.run('read', request, now, effects, true)
      : rejection(invalid.code, invalid.message);
  }

  /**
   * Validates and runs a command or a read. With `useSpecificCodes`, an oversized argument gets its own error code.
   * Earlier releases return `INVALID` for it, so commands must do the same until all members are upgraded.
   */
  run(
    kind: OperationKind,
    request: OperationRequest,
    at: Instant,
    effects: Effects,
    useSpecificCodes: boolean,
  ): Outcome {
    const registered = this.#operationsByNumber.get(request.operation);
    if (registered === undefined) return rejection('UNKNOWN_COMMAND');
    const { name, nameRule, operation, readArgument, toFields, handle } = registered;
    if (nameRule !== undefined && !nameRule.isValid(request.name)) return rejection('INVALID', nameRule.rule);
    if (registered.kind !== kind) return WRONG_KIND_REJECTIONS[kind];
    let fields: unknown;
    try {
      fields = readArgument?.(request.body) ?? toFields(operation.argument.check(decodeShared(request.body)));
    } catch (error) {
      const hasSpecificCode = useSpecificCodes && error instanceof FieldError && error.code !== undefined;
      return hasSpecificCode ? rejection(error.code, error.message) : rejectMalformed(name);
    }
    return handle(fields, request, at, effects);
  }
}

export function rejectMalformed(name: string): Rejection {
  return rejection(
    'INVALID',
    `invalid request: ${name} has other arguments than those sent; see protocol/docs/reference.md`,
  );
}

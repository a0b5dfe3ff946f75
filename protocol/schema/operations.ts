/** The registry of operations. The argument and the result of each command or read are one MessagePack value each. */
import { any, type FieldValue, text, tuple } from '../encoding/fields.js';
import { LIMITS } from '../limits.js';
import type { Decoded } from './primitives/params.js';
import type { Operation, ServiceDeclaration } from './services/service.js';
import { mergeDeclarations, SERVICES } from './services/services.js';
import type { OperationTraits } from './services/traits.js';

export { DEFAULT_QUEUE } from './services/queues/queue-model.js';

export const OPERATIONS = mergeDeclarations('operations');

/** The name of a wire protocol operation, such as `queue.produce`. See protocol/docs/reference.md. */
export type OperationName = keyof typeof OPERATIONS;

/** The argument type of the wire protocol operation `N`. */
export type ArgumentOf<N extends OperationName> = FieldValue<(typeof OPERATIONS)[N]['argument']>;

/** The argument of the operation `N` as its handler receives it: as named fields. */
export type FieldsOf<N extends OperationName> = Decoded<(typeof OPERATIONS)[N]['argument']>;

export type ResultOf<N extends OperationName> = FieldValue<(typeof OPERATIONS)[N]['result']>;

/** The `result` of a reply in which a state machine rejects the request: [code, message, details]. */
export const ERROR_RESULT = tuple(text(32), text(LIMITS.message_length_max), any);

export interface DeclaredOperation {
  readonly name: OperationName;
  readonly operation: Operation<unknown, unknown>;
  readonly service: ServiceDeclaration;
}

const OPERATIONS_BY_NUMBER = new Map<number, DeclaredOperation>(
  SERVICES.flatMap((service: ServiceDeclaration) =>
    Object.entries(service.operations).map(([name, operation]) => [
      operation.number,
      { name: name as OperationName, operation, service },
    ]),
  ),
);

export function findOperation(number: number): DeclaredOperation | undefined {
  return OPERATIONS_BY_NUMBER.get(number);
}

/** An unknown operation has no traits. */
export function traitsOf(number: number): OperationTraits {
  return findOperation(number)?.operation ?? {};
}

/** True if nodes refuse requests for the operation. Log entries that contain it are still applied. */
export function isRetired({
  supersededBy,
  isStillServed,
}: {
  readonly supersededBy?: string;
  readonly isStillServed?: boolean;
}): boolean {
  return supersededBy !== undefined && !isStillServed;
}

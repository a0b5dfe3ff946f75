/** Sends a command with each of its numbers at each boundary. Random sequences alone miss most of these cases. */
import type { Field } from '../../protocol/fields.js';
import type { DeclaredOperation } from '../../protocol/operations.js';
import type { ReplicaPair } from './pair.js';
import { shapeOf } from './values.js';
import type { DifferentialWorkload } from './workload.js';

/** The indexes that lead to a number in an argument. Of a list, the first item is used. */
type FieldPath = readonly number[];

/** Searches for an accepted request, with random steps before each. */
const SEARCHES_MAX = 5;
/** Longer than all ordinary durations, so that what a command has scheduled takes effect. */
const SETTLE_MS = 7_200_000;

export function sendBoundaries(declared: DeclaredOperation, pair: ReplicaPair, workload: DifferentialWorkload): void {
  for (const [path, value] of boundariesOf(declared.operation.argument, []))
    for (let i = 0; i < SEARCHES_MAX; i++) {
      workload.step();
      if (workload.findAcceptedRequest(declared, 6, (argument) => replaceAt(argument, path, value)) === undefined)
        continue;
      pair.restart(true);
      workload.proposeHousekeeping(i % 2 === 0 ? 'plan' : 'wallPlan');
      pair.time += SETTLE_MS;
      workload.proposeHousekeeping('tick');
      pair.restart(true);
      break;
    }
  pair.compare();
}

/** The maximum of the wire type, and the lowest value above the declared range. */
function* boundariesOf(field: Field<unknown>, path: FieldPath): Generator<readonly [FieldPath, number]> {
  const shape = shapeOf(field);
  if (shape.kind === 'orNull') yield* boundariesOf(shape.field, path);
  if (shape.kind === 'list') yield* boundariesOf(shape.item, [...path, 0]);
  if (shape.kind === 'either') for (const item of shape.items) yield* boundariesOf(item, path);
  if (shape.kind === 'tuple') for (const [i, item] of shape.items.entries()) yield* boundariesOf(item, [...path, i]);
  if (shape.kind !== 'integer') return;
  yield [path, shape.max];
  if (field.bound?.kind === 'range' && field.bound.max < shape.max) yield [path, field.bound.max + 1];
}

/** Returns the argument unchanged if it has no such path, because a list is empty or a part is null. */
function replaceAt(argument: unknown, [index, ...rest]: FieldPath, value: number): unknown {
  if (index === undefined) return value;
  if (!Array.isArray(argument) || index >= argument.length) return argument;
  return argument.with(index, replaceAt(argument[index], rest, value));
}

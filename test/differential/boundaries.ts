/**
 * Sends a command with each numeric field of its argument at each boundary value. Random sequences alone miss most of
 * these cases.
 */
import type { Field } from '../../protocol/encoding/fields.js';
import type { DeclaredOperation } from '../../protocol/schema/operations.js';
import type { ReplicaPair } from './replica-pair.js';
import { shapeOf } from './value-generator.js';
import type { DifferentialWorkload } from './workload.js';

/** The indexes that lead to a number in a nested argument. In a list, the path uses the first item. */
type FieldPath = readonly number[];

/**
 * Maximum number of searches, per boundary value, for a request that the state machine accepts. A random step precedes
 * each search.
 */
const SEARCHES_PER_BOUNDARY_MAX = 5;
/** A clock advance longer than all ordinary durations, so that anything a command has scheduled takes effect. */
const SETTLING_CLOCK_STEP_MS = 7_200_000;

export function sendBoundaryValues(
  declared: DeclaredOperation,
  pair: ReplicaPair,
  workload: DifferentialWorkload,
): void {
  for (const [path, value] of boundaryValuesOf(declared.operation.argument, []))
    for (let i = 0; i < SEARCHES_PER_BOUNDARY_MAX; i++) {
      workload.step();
      if (workload.findAcceptedRequest(declared, 6, (argument) => replaceAt(argument, path, value)) === undefined)
        continue;
      pair.restartRebuiltReplica(true);
      workload.proposeHousekeeping(i % 2 === 0 ? 'plan' : 'wallPlan');
      pair.time += SETTLING_CLOCK_STEP_MS;
      workload.proposeHousekeeping('tick');
      pair.restartRebuiltReplica(true);
      break;
    }
  pair.compare();
}

/**
 * Yields each integer field's boundary values: its wire type's maximum, and the first value above its declared range.
 */
function* boundaryValuesOf(field: Field<unknown>, path: FieldPath): Generator<readonly [FieldPath, number]> {
  const shape = shapeOf(field);
  if (shape.kind === 'orNull') yield* boundaryValuesOf(shape.field, path);
  if (shape.kind === 'list') yield* boundaryValuesOf(shape.item, [...path, 0]);
  if (shape.kind === 'either') for (const item of shape.items) yield* boundaryValuesOf(item, path);
  if (shape.kind === 'tuple')
    for (const [i, item] of shape.items.entries()) yield* boundaryValuesOf(item, [...path, i]);
  if (shape.kind !== 'integer') return;
  yield [path, shape.max];
  if (field.bound?.kind === 'range' && field.bound.max < shape.max) yield [path, field.bound.max + 1];
}

/** Replaces the number at a path. Returns the argument unchanged if an empty list or a null interrupts the path. */
function replaceAt(argument: unknown, [index, ...rest]: FieldPath, value: number): unknown {
  if (index === undefined) return value;
  if (!Array.isArray(argument) || index >= argument.length) return argument;
  return argument.with(index, replaceAt(argument[index], rest, value));
}

/** Derives every duration from the declarations of the commands. `testing-advance.full.test.ts` runs the cases. */
import { expect } from 'chai';
import type { Field } from '../../../protocol/encoding/fields.js';
import { OPERATIONS } from '../../../protocol/schema/operations.js';
import {
  EQUIVALENT_DURATIONS,
  SKIPPED_DURATIONS,
  UNSKIPPED_DURATIONS,
} from '../../support/client/skipped-durations.js';

/** These commands copy the remaining time of durations that other commands have started. */
const RESTORING_COMMANDS = ['queue.restore', 'queue.merge'];

function* namesIn({ bound, shape }: Field<unknown>): Iterable<string> {
  if (bound !== undefined) yield bound.name;
  if (shape === undefined) return;
  if ('choices' in shape) yield* shape.choices;
  if ('field' in shape) yield* namesIn(shape.field);
  if ('item' in shape) yield* namesIn(shape.item);
  if ('items' in shape) for (const item of shape.items) yield* namesIn(item);
}

function* declaredDurations(): Iterable<string> {
  for (const [operation, { kind, argument }] of Object.entries(OPERATIONS)) {
    if (kind !== 'command' || RESTORING_COMMANDS.includes(operation)) continue;
    const keys = 'params' in argument ? (argument.params as readonly { key: string }[]).map(({ key }) => key) : [];
    for (const name of [...keys, ...namesIn(argument)])
      if (name.endsWith('_ms')) yield `${operation.split('.')[0]}.${name}`;
  }
}

describe('the durations that advance() skips', () => {
  it('has a case for each duration of a command, or a reason why the duration is not skipped', () => {
    const cases = new Set(Object.keys(SKIPPED_DURATIONS).map((name) => name.split(' ')[0]));
    const listed = [...cases, ...Object.keys(EQUIVALENT_DURATIONS), ...Object.values(UNSKIPPED_DURATIONS).flat()];
    expect(listed.sort()).to.deep.equal([...new Set(declaredDurations())].sort());
    expect([...cases]).to.include.members(Object.values(EQUIVALENT_DURATIONS));
  });
});

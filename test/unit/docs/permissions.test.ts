/** Tries every form of every operation's argument with each verb. UPDATE=1 regenerates the manual's tables. */
import { expect } from 'chai';
import { findMissingPermission } from '../../../node/engine/permissions.js';
import { encode } from '../../../protocol/encoding/codec.js';
import { findBatchKind } from '../../../protocol/schema/batch-kinds.js';
import { isRetired, OPERATIONS } from '../../../protocol/schema/operations.js';
import { type Permission, parsePermissions } from '../../../protocol/schema/primitives/permissions.js';
import type { Operation } from '../../../protocol/schema/services/service.js';
import { listForms } from '../../operations/field-forms.js';
import {
  expectPermissionTable,
  type Outcome,
  VERBS,
  widestPermissionOf,
} from '../../support/docs/permission-tables.js';

const NAME = '{bull}mail';
const RIGHTS = new Map(VERBS.map((verb) => [verb, parsePermissions(widestPermissionOf(verb).split(' '))]));

/** An example has empty texts, which stand for any name, and the lowest numbers, which often turn a feature off. */
function vary(value: unknown, step: number): unknown {
  if (Array.isArray(value)) return value.map((item) => vary(item, step));
  return typeof value === 'number' ? value + step : value === '' ? NAME : value;
}

function tryOperation(name: string, { argument, needs }: Operation<unknown, unknown>): Outcome[] {
  const values = listForms(argument, name).flatMap(({ example }) => [vary(example, 0), vary(example, 1)]);
  const outcomes = values.flatMap((value): Outcome[] => {
    let fields: { action?: string };
    try {
      fields = Object(argument.toFields(argument.check(value) as never));
    } catch {
      return [];
    }
    const required = needs(encode(value), NAME);
    const verbs = VERBS.filter(
      (verb) => !findMissingPermission(RIGHTS.get(verb) as Permission[], required, () => true),
    );
    return [[typeof fields.action === 'string' ? `${name} ${fields.action}` : name, verbs]];
  });
  expect(outcomes, `a valid example of ${name}`).to.not.have.lengthOf(0);
  // An empty list names nothing, and so needs nothing.
  const restricted = outcomes.filter(([, verbs]) => verbs.length < VERBS.length);
  return restricted.length > 0 ? restricted : outcomes;
}

describe('the permissions of the operations', () => {
  let outcomes: Outcome[];

  before(() => {
    outcomes = Object.entries(OPERATIONS as Record<string, Operation<unknown, unknown>>)
      // A batch needs the permissions of its commands.
      .filter(([, operation]) => !isRetired(operation) && findBatchKind(operation.number) === undefined)
      .flatMap(([name, operation]) => tryOperation(name, operation));
  });

  it('match the table in the manual', () => {
    expectPermissionTable('operations', 'Operations', outcomes);
  });

  it('let `produce` only add jobs and set up a BullMQ queue', () => {
    const own = outcomes.filter(([, verbs]) => verbs.includes('produce') && verbs.length < VERBS.length);
    const others = own.map(([label]) => label).filter((label) => !Object(OPERATIONS)[label]?.addsJobs);
    expect([...new Set(others)]).to.have.members([
      'queue.settings',
      'queue.commit',
      'queue.upload',
      'queue.release_value',
      'bullmq.stage',
      'bullmq.manage open',
      'bullmq.manage record_events',
      'transaction.commit',
    ]);
  });
});

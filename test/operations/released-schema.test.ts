/** Tests which changes of a declaration the comparison with a release reports. */
import { expect } from 'chai';
import { type Field, flag, list, oneOf, orNull, text, tuple, u32 } from '../../protocol/encoding/fields.js';
import { clamped, decodableBytes, opaqueBytes, ranged } from '../../protocol/schema/primitives/bounds.js';
import { namedFields } from '../../protocol/schema/primitives/named-values.js';
import { param, params, soleParam } from '../../protocol/schema/primitives/params.js';
import { NO_PERMISSION } from '../../protocol/schema/primitives/permissions.js';
import { QUEUE_NAMING } from '../../protocol/schema/services/queues/queue-model.js';
import { command, type Operation } from '../../protocol/schema/services/service.js';
import { describeOperation } from './log-schema.js';
import { findChanges, schemaAt } from './released-schema.js';

type Traits = Partial<Operation<unknown, unknown>>;
type ArgumentChanges = Record<string, [before: Field<unknown>, after: Field<unknown>]>;

const RELEASED = 7;
const [A, B] = [param('a', u32, 'help'), param('b', u32, 'help')];
const added = (since: number) => param('b', u32, 'help', { default: 0, since });

function declare(argument: Field<unknown>, traits: Traits = {}) {
  const spec = { since: 2, needs: NO_PERMISSION, result: flag, description: '', text: () => '' };
  return describeOperation(
    'test',
    { ...command(999, { ...spec, argument: soleParam('value', argument) }), ...traits },
    'shard',
  );
}

const BREAKING_ARGUMENTS: ArgumentChanges = {
  'a parameter with the released version': [params(A), params(A, added(RELEASED))],
  'a parameter with an earlier version': [params(A), params(A, added(1))],
  'a parameter without a version': [params(A), params(A, B)],
  'a newer parameter that is not the last': [params(A), params(added(RELEASED + 1), A)],
  'a newer position of a plain tuple': [tuple(A), tuple(A, added(RELEASED + 1))],
  'a nested parameter with the released version': [list(params(A), 9), list(params(A, added(RELEASED)), 9)],
  'a changed version of a parameter': [params(A, added(RELEASED)), params(A, added(RELEASED - 1))],
  'a removed parameter': [params(A, added(RELEASED)), params(A)],
  'swapped parameters of one type': [params(A, B), params(B, A)],
  'a changed default': [params(A, added(3)), params(A, { ...added(3), default: 1 })],
  'a named field without a version': [namedFields({ a: u32 }), namedFields({ a: u32, b: u32 })],
  'a new choice': [oneOf('a'), oneOf('a', 'b')],
  'a value that can now be nil': [u32, orNull(u32)],
  'a wider range': [ranged('a', u32, 1, 9), ranged('a', u32, 1, 10)],
  'a narrower range': [ranged('a', u32, 1, 9), ranged('a', u32, 2, 9)],
  'a count that is clamped differently': [clamped('a', u32, 9), clamped('a', u32, 10)],
  'a longer text': [text(9), text(10)],
  'a longer list': [list(u32, 9), list(u32, 10)],
  'a larger binary value': [opaqueBytes('a', 9), opaqueBytes('a', 10)],
  'a binary value that must now be decodable': [opaqueBytes('a', 9), decodableBytes('a', 9, 9)],
};

const COMPATIBLE_ARGUMENTS: ArgumentChanges = {
  'a parameter with a newer version': [params(A), params(A, added(RELEASED + 1))],
  'a nested parameter with a newer version': [
    list(orNull(params(A)), 9),
    list(orNull(params(A, added(RELEASED + 1))), 9),
  ],
  'a named field with a newer version': [namedFields({ a: u32 }), namedFields({ b: added(RELEASED + 1), a: u32 })],
  'reordered named fields': [namedFields({ a: u32, b: flag }), namedFields({ b: flag, a: u32 })],
  'names for the positions of a plain tuple': [tuple(u32, u32), params(A, B)],
  'another help text': [params(A), params({ ...A, help: 'other' })],
};

const BREAKING_TRAITS: Traits = {
  number: 998,
  kind: 'read',
  since: 1,
  isUnlogged: true,
  unsequenced: true,
  ignoresArgument: true,
  nameRule: QUEUE_NAMING,
};

describe('the comparison with the operations of a release', () => {
  for (const [change, [before, after]] of Object.entries(BREAKING_ARGUMENTS))
    it(`reports ${change}`, () => {
      expect(findChanges(schemaAt(RELEASED, declare(before)), declare(after))).not.to.be.empty;
    });

  for (const [change, [before, after]] of Object.entries(COMPATIBLE_ARGUMENTS))
    it(`accepts ${change}`, () => {
      expect(findChanges(schemaAt(RELEASED, declare(before)), declare(after))).to.deep.equal([]);
    });

  for (const [trait, value] of Object.entries(BREAKING_TRAITS))
    it(`reports a change of an operation's \`${trait}\``, () => {
      expect(findChanges(schemaAt(RELEASED, declare(u32)), declare(u32, { [trait]: value }))).not.to.be.empty;
    });

  it('accepts a new choice for which the leader requires a newer version', () => {
    const changed = declare(oneOf('a', 'b'), { argumentSince: (choice) => (choice === 'b' ? RELEASED + 1 : 0) });
    expect(findChanges(schemaAt(RELEASED, declare(oneOf('a'))), changed)).to.deep.equal([]);
  });

  it('accepts changes of traits on which no log entry depends', () => {
    const changed = declare(u32, { description: 'other', supersededBy: 'other', lasting: ['wait'] });
    expect(findChanges(schemaAt(RELEASED, declare(u32)), changed)).to.deep.equal([]);
  });

  it('accepts a new operation only if it has a newer version or is never logged', () => {
    const isAccepted = (traits: Traits) => findChanges(schemaAt(RELEASED, []), declare(u32, traits)).length === 0;
    expect(isAccepted({ since: RELEASED })).to.equal(false);
    expect(isAccepted({ since: RELEASED, kind: 'read' })).to.equal(false);
    expect(isAccepted({ since: RELEASED + 1 })).to.equal(true);
    expect(isAccepted({ since: RELEASED, kind: 'read', isUnlogged: true })).to.equal(true);
  });
});

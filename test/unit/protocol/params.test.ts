import { expect } from 'chai';
import { encoderOf } from '../../../protocol/client/session/params.js';
import { flag, orNull, text, tuple, u32 } from '../../../protocol/encoding/fields.js';
import { ranged } from '../../../protocol/schema/primitives/bounds.js';
import { param, params } from '../../../protocol/schema/primitives/params.js';
import { command } from '../../../protocol/schema/services/service.js';
import { flagsOf, toOptions } from '../../../tui/commands/definitions/param-flags.js';
import { schemaOf } from '../../../tui/gateway/route.js';

const PARAMS = params(
  param('name', text(8), 'the name'),
  param('delay_ms', orNull(ranged('delay_ms', u32, 0, 100)), 'the delay', { default: null }),
  param('force', flag, 'ignore the holder', { default: false, since: 9 }),
);

describe('declared parameters', () => {
  it('accepts a tuple with or without an appended position, and reads a missing one as its default', () => {
    expect(PARAMS.toFields(PARAMS.check(['a', 5]))).to.eql({ name: 'a', delay_ms: 5, force: false });
    expect(PARAMS.toFields(PARAMS.check(['a', 5, true]))).to.eql({ name: 'a', delay_ms: 5, force: true });
    expect(() => PARAMS.check(['a'])).to.throw('expected');
  });

  it('rejects an operation whose argument is a bare tuple', () => {
    const spec = { since: 2, needs: [], argument: tuple(u32), result: flag, description: '', text: String };
    // @ts-expect-error: a tuple has no named fields.
    expect(() => command(1, spec).explain([1], '', 0)).to.throw(TypeError);
  });

  it('needs the newer entry version only if an appended parameter differs from its default', () => {
    const operation = command(1, {
      since: 2,
      needs: [],
      argument: PARAMS,
      result: flag,
      description: '',
      text: String,
    });
    const sent = [false, true].map((force) => PARAMS.toTuple({ name: 'a', force }));
    expect(sent).to.eql([
      ['a', null],
      ['a', null, true],
    ]);
    expect(sent.map((argument) => operation.argumentSince?.(argument))).to.eql([0, 9]);
  });

  it('validates the options of the library against their bounds', () => {
    expect(encoderOf(PARAMS)({ name: 'a', delay_ms: 0.5 })).to.eql(['a', 1]);
    expect(() => encoderOf(PARAMS)({ name: 'a', delay_ms: 101 })).to.throw(
      '`delay_ms` must be a number of milliseconds from 0 to 100',
    );
  });

  it('derives a CLI flag for each option', () => {
    expect(flagsOf(PARAMS).map(({ name, kind }) => `${name} ${kind}`)).to.eql(['delay span', 'force switch']);
    expect(toOptions(PARAMS, { delay: 7, force: true, other: 1 })).to.eql({ delay_ms: 7, force: true });
  });

  it('derives an HTTP field for each option, with its bound and default', () => {
    const { delay_ms, force } = schemaOf(PARAMS.options);
    expect([100, 101].map((ms) => delay_ms.safeParse(ms).success)).to.eql([true, false]);
    expect(force.parse(undefined)).to.equal(false);
  });
});

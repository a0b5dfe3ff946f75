import { expect } from 'chai';
import { findComparisons, listComparisons } from './rules-comparisons.js';

describe('the search for rules comparisons', () => {
  it('finds each comparison with its line, and skips other uses of a rules version', () => {
    const source = [
      'const isNew = this.#rules.version >= RULES_V9 && this.#rulesVersion() < RULES_V10;',
      'const since = rowsVersionOf(RULES_V10), rules = () => RULES_V3;',
      'if (context.at.work === undefined) return;',
    ].join('\n');
    expect(findComparisons('a.ts', source).map(({ line, text }) => [line, text])).to.deep.equal([
      [1, 'this.#rules.version >= RULES_V9'],
      [1, 'this.#rulesVersion() < RULES_V10'],
      [3, 'context.at.work === undefined'],
    ]);
  });

  for (const text of [
    'at.rulesVersion > RULES_V9',
    'at.rulesVersion === RULES_V9',
    'RULES_V9 <= at.rulesVersion',
    'at.rulesVersion >= 9',
    'positionOf(entry).rulesVersion >= RULES_V9',
  ])
    it(`rejects \`${text}\`, which it could not observe`, () => {
      expect(() => findComparisons('a.ts', `\nif (${text}) return;`)).to.throw('a.ts:2: write the rules comparison');
    });

  it('can observe every rules comparison in the state machines', () => {
    expect(listComparisons()).not.to.be.empty;
  });
});

/** Compares the relations between glob patterns with the names that a node's matcher accepts. */
import { expect } from 'chai';
import { compileGlob } from '../../../../node/engine/glob.js';
import { canMatchPrefix, hasCommonName, isPatternWithin } from '../../../../protocol/util/glob-sets.js';

function allStrings(alphabet: string, length_max: number): string[] {
  if (length_max === 0) return [''];
  return ['', ...allStrings(alphabet, length_max - 1).flatMap((rest) => [...alphabet].map((first) => first + rest))];
}

describe('relations between glob patterns', () => {
  const names = allStrings('ab', 6);
  const patterns = [...allStrings('ab*?', 3), '*a*b*', '*ab*', 'a*?*b', 'abab', '?a?b'];
  const namesByPattern = new Map(patterns.map((pattern) => [pattern, new Set(names.filter(compileGlob(pattern)))]));
  const pairs = [...namesByPattern].flatMap((a) => [...namesByPattern].map((b) => [...a, ...b] as const));

  it('finds a common name exactly if one exists', () => {
    const wrong = pairs.filter(([a, ofA, b, ofB]) => hasCommonName(a, b) === ofA.isDisjointFrom(ofB));
    expect(wrong.map(([a, , b]) => `${a} ${b}`)).to.deep.equal([]);
  });

  it('finds a name under a prefix exactly if one exists', () => {
    for (const [pattern, matched] of namesByPattern)
      for (const prefix of allStrings('ab', 3))
        expect(canMatchPrefix(pattern, prefix), `${pattern} ${prefix}`).to.equal(
          matched.values().some((name) => name.startsWith(prefix)),
        );
  });

  it('takes wildcards in a prefix literally', () => {
    expect(['*', '?', 'a*'].map((prefix) => canMatchPrefix('a*', prefix))).to.deep.equal([false, false, true]);
  });

  it('never places a pattern within one that misses any of its names', () => {
    const wrong = pairs.filter(([a, ofA, b, ofB]) => isPatternWithin(a, b) && !ofA.isSubsetOf(ofB));
    expect(wrong.map(([a, , b]) => `${a} ${b}`)).to.deep.equal([]);
  });

  it('places every pattern within itself', () => {
    expect(patterns.filter((pattern) => !isPatternWithin(pattern, pattern))).to.deep.equal([]);
  });

  it('decides patterns that would make a backtracking matcher hang', () => {
    const [stars, name] = [`${'*a'.repeat(120)}*b*`, 'a'.repeat(255)];
    expect([hasCommonName(stars, name), isPatternWithin(name, stars)]).to.deep.equal([false, false]);
  });
});

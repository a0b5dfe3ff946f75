/**
 * Runs Keyv's published compliance suite under Mocha. The suite receives its test runner as an argument, and never
 * imports three of its dependencies: vitest, its coverage plugin, and sqlite3, whose install script downloads a binary.
 * `overrides` in package.json therefore replaces them with a small package that is installed anyway.
 */
import type keyvTestSuite from '@keyv/test-suite';
import { expect } from 'chai';
import { Keyv } from 'keyv';

/** The vitest matchers that the suite uses. A call of any other matcher fails its test. */
function matchersFor(actual: unknown) {
  return {
    toBe: (expected: unknown) => expect(actual).to.equal(expected),
    toEqual: (expected: unknown) => expect(actual).to.deep.equal(expected),
    toBeTruthy: () => expect(Boolean(actual)).to.equal(true),
    toBeFalsy: () => expect(Boolean(actual)).to.equal(false),
    toBeNull: () => expect(actual).to.equal(null),
    toBeUndefined: () => expect(actual).to.equal(undefined),
    toBeDefined: () => expect(actual).to.not.equal(undefined),
  };
}

function defineTest(title: string, body: (context: unknown) => unknown): void {
  it(title, async () => {
    let count = 0;
    let expectedCount: number | undefined;
    const check = (actual: unknown) => {
      count++;
      return matchersFor(actual);
    };
    check.assertions = (expected: number) => {
      expectedCount = expected;
    };
    await body({ expect: check });
    if (expectedCount !== undefined) expect(count, 'number of assertions').to.equal(expectedCount);
  });
}

/** Defines the tests of one part of the suite in the current `describe` block. */
export function defineKeyvTests(suite: typeof keyvTestSuite, createStore: () => unknown): void {
  suite({ it: defineTest, beforeEach, afterEach }, Keyv, createStore);
}

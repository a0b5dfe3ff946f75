/** Compares the table that the tests of arguments and async contexts run with the library's type declarations. */
import { expect } from 'chai';
import { PUBLIC_CALLS } from '../../../support/client/public-calls.js';
import { readPublicMethods } from '../../../support/client/public-methods.js';

describe('the table in test/support/client/public-calls.ts', () => {
  it('lists every method of the library that takes an object or a callback', () => {
    expect([...new Set(PUBLIC_CALLS.map(([method]) => method))]).to.have.members([...readPublicMethods().keys()]);
  });
});

/** Checks the number of mutations in test/mutations/README.md. */
import { readFileSync } from 'node:fs';
import { expect } from 'chai';
import { MUTATIONS } from '../../mutations/all-mutations.js';

describe('test/mutations/README.md', () => {
  it('states the current number of mutations', () => {
    expect(readFileSync('test/mutations/README.md', 'utf8')).to.include(`injects ${MUTATIONS.length} known bugs`);
  });
});

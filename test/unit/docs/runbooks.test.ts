/** Tests that no code block of the operating guides escapes the runbook tests in test/integration. */
import { expect } from 'chai';
import { readCodeBlocks } from '../../machines/runbooks/code-blocks.js';
import { listBlocksToRun, RUNBOOKS } from '../../machines/runbooks/runbooks.js';

describe('the code blocks of the operating guides', () => {
  for (const runbook of RUNBOOKS) {
    const { page, procedures, notRun = [] } = runbook;

    it(`each have a procedure, or a reason not to be run, in ${page}.md`, () => {
      const headings = new Set(listBlocksToRun(runbook).map(({ heading }) => heading));
      expect([...headings], `update test/machines/runbooks/${page}.ts`).to.deep.equal(Object.keys(procedures));
      expect(readCodeBlocks(page).map(({ text }) => text)).to.include.members(notRun.map(({ text }) => text));
    });
  }
});

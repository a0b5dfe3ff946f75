import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect } from 'chai';
import { compiledPathOf, projectRoot } from '../mutations/project-files.js';

describe('the golden replay', () => {
  // A process of its own, because mocha's process has already loaded the state machines without the observer.
  it('takes the old side of every rules comparison in the state machines', async function () {
    this.timeout(600_000);
    const program = join(projectRoot(), compiledPathOf('test/replay/old-rules.ts'));
    const { stdout } = await promisify(execFile)(process.execPath, ['--max-semi-space-size=64', program]);
    expect(stdout).to.match(/the old side of (\d+) of \1 comparisons/);
  });
});

/** Tests which temporary clusters count as abandoned, and so are deleted. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { lockDirectory } from '../../../../protocol/platform/directory-lock.js';
import { hasDeadSupervisor } from '../../../../tui/supervisor/supervisor-lock.js';

describe('a cluster with an incomplete supervisor record', () => {
  it('is abandoned only if no process holds its directory lock', async () => {
    const directory = mkdtempSync(join(tmpdir(), 'concord-record-'));
    try {
      writeFileSync(join(directory, 'keeper.1.lock'), '');
      expect(await hasDeadSupervisor(directory)).to.equal(true);
      await lockDirectory(directory, 'cluster');
      expect(await hasDeadSupervisor(directory)).to.equal(false);
    } finally {
      rmSync(directory, { recursive: true });
    }
  });
});
